"""Partitions split while clients use them, and whichever nodes crash meanwhile."""

import pytest

from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import (
    partitions_at,
    request_split,
    split,
    wait_for_split,
)

LOWER, UPPER = b"{b}", b"{a}"  # the slots 3300 and 15495
KEYS = [b"%b%d" % (tag, number) for tag in (LOWER, UPPER) for number in range(450)]


def one_partition(*options, **keywords):
    return SimulatedCluster("--cluster-partitions", "1", *options, **keywords)


def fill(cluster):
    cluster.leader_of(LOWER).pipeline(*[("SET", key, key) for key in KEYS])


def assert_filled(cluster, others=0):
    for keys in (KEYS[:450], KEYS[450:]):
        assert cluster.at_leader(b"MGET", *keys) == keys
    assert sum(node.call("DBSIZE") for node in cluster.running()) == len(KEYS) + others


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 3])
def test_a_writer_sees_no_error_and_no_long_pause(count):
    with one_partition(count=count) as cluster:
        fill(cluster)
        leader = cluster.leader_of(UPPER)
        request_split(cluster, 2)
        with leader.raw_client() as client:
            written = after = 0
            while after < 3:
                written, began = written + 1, cluster.world.now
                assert client.call("INCR", UPPER) == client.call("RPUSH", LOWER, "x") == written
                assert cluster.world.now - began < 50_000  # virtual µs: it has waited for no tick
                after += partitions_at(leader) == 2
        split(cluster, 8)
        assert_filled(cluster, others=2)
        assert cluster.at_leader(b"INCR", UPPER) == written + 1


@pytest.mark.slow
@pytest.mark.parametrize("victims", ["leader", "all"])
@pytest.mark.parametrize("delay_ms", [0, 10, 16, 22, 120])
def test_a_split_resumes_after_a_crash(victims, delay_ms):
    with one_partition() as cluster:
        fill(cluster)
        leader = cluster.leader_of(UPPER)
        leader.raw_client().send("RESPKV.MEMBERS", "PARTITIONS", "2")
        while not leader.machine.member.splits.progress()[1]:
            cluster.advance(0.001)
        cluster.advance(delay_ms / 1000)
        killed = [leader] if victims == "leader" else cluster.nodes
        for node in killed:
            node.machine.crash(power_loss=True)
        cluster.advance(2)
        cluster.start(*killed)
        wait_for_split(cluster, 2)
        assert_filled(cluster)


@pytest.mark.slow
def test_a_write_to_an_unsaved_child_survives_a_power_loss_of_all_nodes():
    with one_partition() as cluster:
        fill(cluster)
        leader = cluster.leader_of(UPPER)
        request_split(cluster, 2)
        while partitions_at(leader) == 1:
            cluster.advance(0.001)
        assert leader.call("INCR", UPPER) == 1
        for node in cluster.nodes:
            node.machine.crash(power_loss=True)
        cluster.start(*cluster.nodes)
        assert cluster.at_leader(b"INCR", UPPER) == 2
        assert_filled(cluster, others=1)


@pytest.mark.slow
def test_a_node_that_has_missed_the_splits_gets_all_partitions():
    with one_partition() as cluster:
        fill(cluster)
        absent, *others = cluster.nodes
        absent.kill()
        cluster.advance(3)
        split(cluster, 4)
        cluster.start(absent)
        others[0].kill()
        cluster.wait_settled()
        assert_filled(cluster)


def test_watch_and_blocked_calls_continue():
    with one_partition(count=1) as cluster:
        (node,) = cluster.nodes
        staying, moving, changed, unchanged = [node.raw_client() for _ in range(4)]
        staying.send("BLPOP", LOWER, "0")
        moving.send("BLPOP", UPPER, "0")
        changed.call("WATCH", UPPER + b"1")
        unchanged.call("WATCH", UPPER + b"2")
        node.call("SET", UPPER + b"1", "x")
        wait_until(lambda: node.blocked_clients() == 2)
        split(cluster, 2)
        assert "MOVED 15495" in str(moving.reply())
        assert node.call("RPUSH", LOWER, "x") == node.call("RPUSH", UPPER, "y") == 1
        assert staying.reply() == [LOWER, b"x"]
        for client, result in ((changed, None), (unchanged, [b"y"])):
            client.call("MULTI")
            client.call("LPOP", UPPER)
            assert client.call("EXEC") == result
