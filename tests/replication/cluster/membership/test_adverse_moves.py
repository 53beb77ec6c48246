"""Operations on a cluster in which a node is down, full, slow to fill, or keeps failing."""

import json

import pytest

from respkv.tools.admin.health import cluster_problems
from respkv.tools.admin.operations import operation_lines
from respkv.tools.admin.partition_loads import partition_loads
from respkv.tools.admin.shard import _breakage
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.repair.test_repair import (
    copies,
    id_of,
    members,
    repairing,
    wait_for_states,
)
from tests.replication.cluster.split.splits import partitions_at, request_shard, request_split

FOUR = "--cluster-partitions", "4"


def order(node, *words):
    reply = node.call("RESPKV.MEMBERS", *words)
    return json.loads(reply) if isinstance(reply, bytes) else str(reply)


def fill(cluster, keys=40, size=10_000):
    for number in range(keys):
        assert cluster.at_leader(b"SET", b"key%d" % number, bytes(size)) == b"OK"


def wait(cluster, condition):
    wait_until(lambda: cluster.advance(0.3) or condition())


def infos(cluster):
    return {id_of(node): node.info("respkv", "partitions") for node in cluster.running()}


def problems(cluster):
    found = infos(cluster)
    return [each["what"] for each in cluster_problems(found, {at: at for at in found})]


def limit_moves(cluster, rate):
    for node in cluster.running():
        node.call("CONFIG", "SET", "cluster-move-bytes-per-second", str(rate))


@pytest.mark.slow
def test_a_removed_voter_is_reported_and_replaced_although_its_move_is_cancelled():
    with SimulatedCluster(*FOUR, count=4) as cluster:
        asked, *_, lost = cluster.nodes
        fill(cluster, size=100_000)
        limit_moves(cluster, 1)
        lost.kill()
        cluster.wait_ready()
        assert order(asked, "REMOVE", id_of(lost))["moves"]
        order(asked, "CANCEL")
        cluster.advance(2)
        assert "under-replicated" in str(problems(cluster))
        limit_moves(cluster, 0)
        wait(cluster, lambda: not (problems(cluster) or members(asked)["moving"]))
        assert [each["copies"] for each in members(asked)["members"]] == [4] * 3


@pytest.mark.slow
def test_an_operation_that_has_no_room_or_no_destination_is_refused():
    with SimulatedCluster(*FOUR, "--maxmemory-policy", "allkeys-lru", count=4) as cluster:
        asked, drained, other, _ = cluster.nodes
        fill(cluster)
        used = max(int(node.info("memory")["used_memory"]) for node in cluster.nodes)
        asked.call("CONFIG", "SET", "maxmemory", str(used + 50_000))
        for words in (["DRAIN", id_of(drained)], ["REMOVE", id_of(drained)], ["COPIES", "4"]):
            assert "maxmemory" in order(asked, *words)
        asked.call("CONFIG", "SET", "maxmemory", "0")
        other.kill()
        cluster.advance(3)
        assert f"{id_of(other)} is unreachable" in order(asked, "DRAIN", id_of(drained))
        assert copies(cluster) == [3] * 4


@pytest.mark.slow
def test_a_drain_is_held_while_its_destination_is_full_and_says_so():
    with SimulatedCluster(*FOUR, count=4) as cluster:
        asked, drained, *_ = cluster.nodes
        fill(cluster, keys=100, size=100_000)
        limit_moves(cluster, 1)
        assert order(asked, "DRAIN", id_of(drained))["moves"]
        asked.call("CONFIG", "SET", "maxmemory", "1")
        wait(cluster, lambda: "maxmemory" in str(operation_lines(infos(cluster).values(), {})))
        assert members(asked)["moving"]
        limit_moves(cluster, 0)
        asked.call("CONFIG", "SET", "maxmemory", "0")
        wait(cluster, lambda: copies(cluster) == [4, 0, 4, 4])


@pytest.mark.slow
def test_sharding_with_two_of_five_nodes_down_keeps_every_quorum():
    with SimulatedReplicatedCluster(count=5) as cluster:
        leader = cluster.leader()
        first, second, *_ = cluster.followers()
        first.kill()
        cluster.advance(1)
        request_shard(leader)
        second.kill()
        wait(cluster, lambda: not (members(leader)["split"] or members(leader)["moving"]))
        assert not members(leader)["without_majority"]
        assert leader.info("respkv")["under_replicated_partitions"] == "0"


@pytest.mark.slow
def test_a_live_replicated_node_stays_while_another_is_down():
    with SimulatedReplicatedCluster(count=5) as cluster:
        down, live, *_ = cluster.followers()
        down.kill()
        cluster.advance(2)
        assert "is unreachable" in order(cluster.leader(), "REMOVE", id_of(live))


@pytest.mark.slow
def test_a_repair_turns_from_a_destination_whose_disk_fills():
    with repairing(5) as cluster:
        fill(cluster, keys=100, size=100_000)
        limit_moves(cluster, 1)
        *others, lost = cluster.nodes
        lost.kill()
        wait_for_states(cluster, "rebuilding")
        coming = [each["id"] for each in members(others[0])["members"] if each["coming"]]
        at = [id_of(node) for node in others].index(coming[0])
        disk, held = others[at].machine.disk, copies(cluster)[at]
        disk.capacity = disk.used + 2_000_000  # too little for another replica
        cluster.advance(3)
        limit_moves(cluster, 0)
        wait_for_states(cluster, "repaired")
        assert copies(cluster)[at] == held


@pytest.mark.slow
def test_the_rate_limit_covers_log_entries():
    with SimulatedCluster("--cluster-partitions", "1", count=4) as cluster:
        fill(cluster, keys=40, size=100_000)
        limit_moves(cluster, 1_000_000)
        asked = cluster.nodes[0]
        empty = next(each["id"] for each in members(asked)["members"] if not each["copies"])
        order(asked, "MOVE", "0", empty)
        cluster.advance(1.5)
        assert members(asked)["moving"]
        cluster.advance(5)
        assert not members(asked)["moving"]


@pytest.mark.slow
def test_a_split_under_writes_refuses_none_and_finishes():
    options = "--log-bytes-max", "64mb", "--snapshot-log-bytes", "8mb"
    with SimulatedCluster("--cluster-partitions", "1", *options, count=1) as cluster:
        (node,) = cluster.nodes
        node.pipeline(*[("SET", f"{number}", "v") for number in range(8_000)])
        request_split(cluster, 2)
        while not int(node.info("respkv")["split_keys"]):
            cluster.advance(0.001)
        value = bytes(20 << 20)
        for _ in range(5):
            assert node.call("SET", "hot", value) == b"OK"
        wait(cluster, lambda: partitions_at(node) == 2)


@pytest.mark.slow
def test_a_zone_that_is_set_at_a_restart_takes_effect():
    with SimulatedCluster() as cluster:
        for node, zone in zip(cluster.nodes, "aab", strict=True):
            node.kill()
            node.machine.options["cluster-zone"] = zone
            cluster.start(node)
        wait(cluster, lambda: members(cluster.nodes[0])["critical_zones"] == ["a"])


@pytest.mark.slow
def test_a_node_that_keeps_failing_gets_nothing_until_it_is_stable():
    with SimulatedCluster(*FOUR, count=4) as cluster:
        asked, *_, flapping = cluster.nodes
        for _ in range(3):
            flapping.kill()
            cluster.advance(1)
            flapping.launch()
            cluster.advance(1)
        cluster.advance(3)
        assert "keeps failing" in str(operation_lines(infos(cluster).values(), {}))
        assert flapping.port not in cluster.leaders()
        assert "keeps failing" in order(asked, "COPIES", "4")
        wait(cluster, lambda: flapping.port in cluster.leaders())
        assert order(asked, "COPIES", "4")["moves"]


def test_a_node_without_replicas_serves_functions():
    with SimulatedCluster("--cluster-partitions", "1", count=4) as cluster:
        empty = cluster.nodes[copies(cluster).index(0)]
        for result in (1, 2):
            code = f"#!lua name=demo\nredis.register_function('f', function() return {result} end)"
            calls = ("FUNCTION", "LOAD", "REPLACE", code), "FCALL f 0", "FCALL f 0", "FUNCTION LIST"
            *replies, listed = empty.pipeline(*calls)
            assert (replies, listed[0][1]) == ([b"demo", result, result], b"demo")
        assert empty.pipeline("MULTI", "FCALL f 0", "EXEC", "PING")[2:] == [[2], b"PONG"]
        assert "not found" in str(empty.pipeline("FUNCTION FLUSH", "FCALL f 0")[1])


def test_the_dry_run_of_shard_counts_the_subscribers_to_notifications():
    with SimulatedReplicatedCluster("--notify-keyspace-events", "KEA") as cluster:
        lines = "PSUBSCRIBE *", "SUBSCRIBE __keyevent@0__:del", "PSUBSCRIBE news*", "SUBSCRIBE _"
        clients = [cluster.nodes[at % 3].raw_client() for at in range(len(lines))]
        for client, line in zip(clients, lines, strict=True):
            client.pipeline(line)
        report = order(cluster.nodes[0], "SHARD", "CHECK")
        assert "2 subscribers to keyspace notifications" in str(_breakage(report))


def test_each_partition_has_its_keys_bytes_and_request_rate():
    with SimulatedCluster("--cluster-partitions", "2") as cluster:
        before = infos(cluster)
        for _ in range(6):
            cluster.at_leader(b"APPEND", b"a", bytes(100_000))
        idle, hot = [load for _, load in sorted(partition_loads(before, infos(cluster), 2).items())]
        assert (idle.keys, idle.calls_per_second, hot.keys, hot.calls_per_second) == (0, 0, 1, 3)
        assert hot.leader == id_of(cluster.leader_of(b"a"))
        assert hot.bytes > idle.bytes + 600_000


def test_an_option_for_new_clusters_is_not_ignored_silently():
    with SimulatedCluster() as cluster:
        node = cluster.nodes[0]
        node.kill()
        node.machine.options["cluster-replication-factor"] = "2"
        cluster.start(node)
        assert "run respkv cluster replication-factor" in node.log_text()


@pytest.mark.slow
def test_add_says_why_a_node_gets_nothing():
    with SimulatedCluster(*FOUR, count=4) as cluster:
        asked, *_, full = cluster.nodes
        fill(cluster, size=100_000)
        order(asked, "DRAIN", id_of(full))
        wait(cluster, lambda: not members(asked)["moving"])
        cluster.advance(3)
        full.machine.disk.capacity = full.machine.disk.used + 500_000
        reply = order(asked, "ADD", id_of(full))
        assert "disk space" in reply["left_out"]
        assert id_of(full) not in str(reply["moves"])
        assert all(reply["moves"].values())


@pytest.mark.slow
def test_a_drained_node_frees_the_log_that_no_checkpoint_has_covered():
    with SimulatedCluster(*FOUR, "--snapshot-log-bytes", "100000", count=4) as cluster:
        asked, *_, drained = cluster.nodes

        def log_bytes():
            return int(drained.info("persistence")["aof_current_size"])

        drained.machine.node.mode.is_log_needed = lambda _: True  # delays its checkpoints
        fill(cluster, keys=100)
        assert log_bytes() > 500_000
        order(asked, "DRAIN", id_of(drained))
        wait(cluster, lambda: copies(cluster) == [4, 4, 4, 0])
        cluster.advance(2)
        assert log_bytes() < 100_000
