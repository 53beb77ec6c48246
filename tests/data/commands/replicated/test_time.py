"""Commands that share a batch or a group do not share their time or their random numbers."""

from itertools import pairwise

import pytest

from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import state_digest
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster, SimulatedServer
from tests.replication.cluster.split.splits import split

TIME = ("EVAL", "redis.call('INCR', KEYS[1]) return redis.call('TIME')", "1", "n")
SLOW = ("EVAL", "for _ = 1, 300000 do end", "0")
LIBRARY = "#!lua name=l\nredis.register_function('now', function() return redis.call('TIME') end)"


def to_us(reply):
    seconds, microseconds = reply
    return int(seconds) * 1_000_000 + int(microseconds)


def is_rising(replies):
    return all(to_us(earlier) < to_us(later) for earlier, later in pairwise(replies))


@pytest.mark.parametrize("kind", [SimulatedServer, SimulatedReplicatedCluster, SimulatedCluster])
def test_time_rises_from_script_to_script(kind):
    with kind() as cluster:
        nodes = [cluster.leader_of(b"n")] if kind is SimulatedCluster else cluster.nodes
        assert nodes[0].call("FUNCTION", "LOAD", LIBRARY) == b"l"
        replies = []
        for node in nodes:
            replies += node.pipeline(*[TIME, ("FCALL", "now", "1", "n")] * 10)
            replies += node.pipeline("MULTI", TIME, TIME, "EXEC")[-1]
        assert is_rising(replies)


@pytest.mark.slow
def test_time_rises_across_a_failover_to_a_slower_clock_and_a_restart():
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        leader.machine.skew_ms += 900
        cluster.advance(12)
        replies = leader.pipeline(*[TIME] * 5)
        assert leader.call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
        cluster.advance(0.3)
        assert cluster.leader() is not leader
        replies += cluster.leader().pipeline(*[TIME] * 5)
        for node in cluster.nodes:
            node.kill()
        cluster.start(*cluster.nodes)
        assert is_rising(replies + cluster.leader().pipeline(*[TIME] * 5))


def test_time_rises_across_a_split():
    with SimulatedCluster("--cluster-partitions", "1") as cluster:
        calls = [(b"EVAL", b"return redis.call('TIME')", b"1", key) for key in (b"a", b"b")]
        before = [cluster.at_leader(*call, key_at=3) for call in calls]
        split(cluster, 2)
        for call in calls:
            assert is_rising([*before, cluster.at_leader(*call, key_at=3)])


def test_time_rises_in_a_new_term_although_the_clock_has_not_moved():
    old, new = Keyspace(), Keyspace()
    for keyspace in old, new:
        keyspace.begin_entry(1, 1, 1_000)
        keyspace.context.enter(WRITING)
    replies = [old.time_reply() for _ in range(5)]
    new.begin_entry(2, 2, 1_000)
    assert is_rising([*replies, new.time_reply()])


def test_time_is_constant_in_a_script_and_lies_between_two_plain_readings():
    source = "local t = redis.call('TIME') for _ = 1, 300000 do end return {t, redis.call('TIME')}"
    with SimulatedServer() as server:
        node = server.leader()
        for name in ("EVAL", "EVAL_RO"):
            server.advance(0.1)
            before, (first, second) = node.call("TIME"), node.call(name, source, "0")
            assert to_us(before) <= to_us(first) == to_us(second) <= to_us(node.call("TIME"))


@pytest.mark.parametrize("kind", [SimulatedServer, SimulatedReplicatedCluster])
def test_plain_time_keeps_its_place_in_a_pipeline(kind):
    with kind() as cluster:
        for node in cluster.nodes:
            assert is_rising(node.pipeline(*[TIME, "TIME"] * 3))
            first, time, second = node.pipeline("XADD s * f v", "TIME", "XADD s * f v")
            assert int(first[:13]) <= to_us(time) // 1000 <= int(second[:13])


def test_plain_time_follows_an_earlier_script_in_cluster_mode():
    with SimulatedCluster() as cluster:
        assert is_rising(cluster.leader_of(b"n").pipeline(TIME, TIME, "TIME"))


def test_time_in_a_transaction_is_that_of_its_stream_ids():
    with SimulatedReplicatedCluster() as cluster:
        for node in cluster.nodes:
            time, entry_id = node.pipeline("MULTI", "TIME", "XADD s * f v", "EXEC")[-1]
            assert to_us(time) // 1000 == int(entry_id.split(b"-")[0])


def test_time_passes_during_a_slow_script_on_all_replicas():
    with SimulatedReplicatedCluster() as cluster:
        for node in cluster.leader(), cluster.followers()[0]:
            node.call("SADD", "set", *[str(number) for number in range(50)])
            add = "XADD s * f v"
            _, first, early, _, late, second, _, is_new = node.pipeline(
                "SET lock v PX 5", add, TIME, SLOW, TIME, add, "SPOP set", "SETNX lock w"
            )
            assert to_us(late) - to_us(early) > 5_000
            assert int(second[:13]) - int(first[:13]) > 5
            assert is_new == 1
        cluster.advance(1)
        assert (
            len({state_digest(node.machine.node.replica.keyspace) for node in cluster.nodes}) == 1
        )


def test_time_of_a_stale_read_passes_without_writes():
    with SimulatedReplicatedCluster() as cluster, cluster.followers()[0].raw_client() as client:
        client.call("READONLY")
        cluster.advance(3)
        before = client.call("TIME")
        assert to_us(client.call("EVAL_RO", "return redis.call('TIME')", "0")) >= to_us(before)


def test_nodes_draw_different_random_numbers():
    with SimulatedReplicatedCluster() as cluster:
        cluster.leader().call("SADD", "set", *[str(number) for number in range(500)])
        for call in [("SRANDMEMBER", "set", "5"), ("EVAL_RO", "return {math.random(1e9)}", "0")]:
            assert len({tuple(node.call(*call)) for node in cluster.nodes}) == 3
