"""`cluster shard` turns a replicated deployment into a cluster while clients use it."""

import json

import pytest

from tests.harness.client import NOT_RUN
from tests.harness.simulated import SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import (
    partitions_at,
    request_shard,
    shard,
    wait_for_shard,
)

KEYS = [b"key:%d" % number for number in range(20)]


def fill(cluster):
    cluster.nodes[0].pipeline(*[("SET", key, key) for key in KEYS])


def assert_filled(cluster):
    assert [cluster.at_leader(b"GET", key) for key in KEYS] == KEYS


def check(node):
    return json.loads(node.call("RESPKV.MEMBERS", "SHARD", "CHECK"))


def restart_with_first_options(*nodes):
    for node in nodes:
        node.kill()
        node.machine.config.set("cluster-enabled", "no", "the test")
        node.launch()


def outcome(client):
    try:
        return client.reply()
    except OSError:
        return "closed"


def test_the_check_reports_what_would_break_and_a_refusal_changes_nothing():
    with SimulatedReplicatedCluster() as cluster:
        leader, (one, other) = cluster.leader(), cluster.followers()
        for node in cluster.nodes:
            node.pipeline("MSET a 1 b 2", "MSET {t}a 1 {t}b 2", "DEL a", "MULTI", "GET a", "EXEC")
        one.pipeline("MGET a b", "WATCH a", "MULTI", "INCR b", "EXEC", "SENTINEL MASTERS")
        assert one.call("RESPKV.ONCE", "id", "1", "DEL", "c", "d") == 0
        for keys in (["b"], ["a"], ["b", "a"], []):
            assert (
                other.call("EVAL", "return redis.call('GET', 'b')", str(len(keys)), *keys) == b"3"
            )
        with other.raw_client() as client:
            client.pipeline("SELECT 3", "SET a 1")
            report = check(one)
            assert report["cross_slot"] == {"mset": 3, "eval": 3, "mget": 1, "multi": 1, "del": 1}
            assert report["databases"] == {"3": 1}
            assert report["sentinel_requests"] == report["clients_in_other_databases"] == 1
            assert report["obstacle"] in str(one.call("RESPKV.MEMBERS", "SHARD"))
            assert client.call("GETDEL", "a") == b"1"
        cluster.cut(leader)
        assert "quorum" in str(leader.call("RESPKV.MEMBERS", "SHARD"))
        cluster.heal()
        assert {node.info("cluster")["cluster_enabled"] for node in cluster.nodes} == {"0"}


def test_a_write_to_another_database_either_prevents_it_or_does_not_run():
    with SimulatedReplicatedCluster() as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        with leader.raw_client() as operator, follower.raw_client() as client:
            client.call("SELECT", "1")
            for delay_ms in range(20):
                operator.send("RESPKV.MEMBERS", "SHARD")
                cluster.advance(delay_ms / 1000)
                client.send("SET", "a", "1")
                if outcome(client) != b"OK":
                    break
                assert "keys in database 1" in str(operator.reply())
                assert client.call("GETDEL", "a") == b"1"
            assert delay_ms
            assert operator.reply() == b"{}"
            assert outcome(client) == "closed"
        cluster.advance(0.05)
        assert leader.call("GET", "a") is None
        assert [len(node.machine.partitions[0].keyspace.databases) for node in cluster.nodes] == [
            1
        ] * 3


def test_replicated_mode_shows_cluster_clients_one_shard():
    with SimulatedReplicatedCluster("--report-cluster", "slots") as cluster:
        node = cluster.followers()[0]
        ((first, last, master, *replicas),) = node.call("CLUSTER", "SLOTS")
        assert (first, last, master[1], len(replicas)) == (0, 16383, cluster.leader().port, 2)
        assert len(node.call("CLUSTER", "SHARDS")) == 1
        node.call("CONFIG", "SET", "report-cluster", "nodes")
        assert node.call("CLUSTER", "NODES").count(b"slave " + master[2]) == 2
        node.call("CONFIG", "SET", "report-cluster", "no")
        assert "cluster support disabled" in str(node.call("CLUSTER", "SLOTS"))


def test_connected_clients_get_right_answers_or_are_redirected():
    with SimulatedReplicatedCluster() as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        watcher, queued, crossing = [leader.raw_client() for _ in range(3)]
        blocked, subscriber = follower.raw_client(), follower.raw_client()
        watcher.call("WATCH", "a")
        queued.pipeline("WATCH a", "MULTI", "INCR a")
        crossing.pipeline("MULTI", "MSET a 5 b 5")
        blocked.send("BLPOP", "list", "0")
        subscriber.call("SUBSCRIBE", "news")

        def write(node, key):
            replies = []
            with node.raw_client() as client:
                for _ in range(12):
                    replies += client.pipeline(("INCR", key), ("GET", key))
            return replies

        at_leader = cluster.spawn(lambda: write(leader, "x"))
        at_follower = cluster.spawn(lambda: write(follower, "y"))
        cluster.advance(0.01)
        request_shard(follower)
        assert queued.call("EXEC") == [1]
        assert watcher.pipeline("MULTI", "INCR a", "EXEC")[-1] is None
        assert str(crossing.call("EXEC")).startswith("EXECABORT")
        assert str(blocked.reply()) == f"MOVED 12291 127.0.0.1:{leader.port}"
        assert str(blocked.call("DBSIZE")).startswith("CLUSTERDOWN")
        assert at_leader.result()[::2] == list(range(1, 13))
        done = [each for each in at_follower.result()[::2] if not str(each).startswith("MOVED")]
        assert 0 < len(done) < 12
        assert int(leader.call("GET", "y")) == len(done)
        leader.call("PUBLISH", "news", "sharded")
        assert subscriber.reply() == [b"message", b"news", b"sharded"]
        assert b"cluster" in follower.call("HELLO")


@pytest.mark.slow
def test_a_node_that_missed_it_serves_nothing_from_the_old_partition():
    with SimulatedReplicatedCluster(count=4) as cluster:
        fill(cluster)
        leader, late = cluster.leader(), cluster.followers()[0]
        reader, writer = late.raw_client(), late.raw_client()
        late.pause()
        request_shard(leader)
        wait_until(lambda: partitions_at(leader) > 2)
        reader.send("MGET", *KEYS)
        writer.send("DEL", *KEYS)
        late.resume()
        for client in (reader, writer):
            assert str(outcome(client)).startswith(("CROSSSLOT", "closed", *NOT_RUN))
        shard(cluster)
        assert_filled(cluster)
        assert (partitions_at(late), len(cluster.leaders())) == (8, 4)
        wait_until(lambda: sum(len(node.machine.partitions) for node in cluster.nodes) == 3 * 8)


@pytest.mark.parametrize("seconds", [0, 0.3])
def test_it_resumes_after_a_crash_and_replays_the_other_databases(seconds):
    with SimulatedReplicatedCluster(count=1) as cluster:
        (node,) = cluster.nodes
        fill(cluster)
        node.pipeline("SET gone 1", "MOVE gone 7", "SELECT 7", "FLUSHDB")
        request_shard(node)
        cluster.advance(seconds)
        restart_with_first_options(node)
        cluster.advance(0.1)
        wait_for_shard(cluster)
        assert_filled(cluster)
        assert cluster.at_leader(b"GET", b"gone") is None


@pytest.mark.slow
def test_the_sentinel_commands_of_an_operator_do_not_count_as_clients():
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.leader()
        node.pipeline("SENTINEL HELP", "SENTINEL CKQUORUM mymaster", "SENTINEL FAILOVER mymaster")
        cluster.advance(3)
        assert check(node)["sentinel_requests"] == 0
