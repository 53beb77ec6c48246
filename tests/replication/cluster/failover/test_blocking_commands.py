"""Blocking commands in a cluster whose nodes are killed, paused and replaced."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from respkv.data.keyspace.slots import slot_of
from tests.harness.client import Client
from tests.harness.cluster import Node
from tests.harness.local_cluster import LocalCluster
from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import wait_until
from tests.processes.load.queue_workers import Workers
from tests.replication.cluster.membership.admin import wait_for_save


def block(node: Node, *argv: bytes) -> Client:
    """Send a command on a new connection, and return the connection once the command blocks."""
    before = node.blocked_clients()
    client = node.raw_client()
    client.send(*argv)
    wait_until(lambda: node.blocked_clients() > before)
    return client


def test_a_push_redirected_by_another_node_serves_the_blocked_client(
    cluster: SimulatedCluster,
) -> None:
    leader, other, _ = cluster.nodes
    key = cluster.key_led_by(leader)
    redirected = other.call(b"BLPOP", key, b"0")
    assert str(redirected).startswith("MOVED "), redirected
    assert str(redirected).endswith(f":{leader.port}")
    waiting = block(leader, b"BLPOP", key, b"0")
    redirected = other.call(b"RPUSH", key, b"x", b"y")
    assert str(redirected).endswith(f":{leader.port}")
    assert leader.call(b"RPUSH", key, b"x", b"y") == 2
    assert waiting.reply() == [key, b"x"]
    assert leader.call(b"LRANGE", key, b"0", b"-1") == [b"y"]


def test_blocking_commands_need_keys_of_one_slot(cluster: SimulatedCluster) -> None:
    leader = cluster.nodes[0]
    tag = b"{" + cluster.key_led_by(leader) + b"}"
    first, second = [cluster.keys_led_by(leader, 2)[at] for at in (0, 1)]
    for argv in (
        [b"BLPOP", first, second, b"0"],
        [b"BLMOVE", first, second, b"LEFT", b"LEFT", b"0"],
        [b"BLMPOP", b"0", b"2", first, second, b"LEFT"],
    ):
        assert str(leader.call(*argv)).startswith("CROSSSLOT ")
    waits = [
        block(leader, b"BLMPOP", b"0", b"2", tag + b"1", tag + b"2", b"LEFT"),
        block(leader, b"BLMOVE", tag + b"2", tag + b"3", b"LEFT", b"LEFT", b"0"),
        block(leader, b"BRPOP", tag + b"3", tag + b"4", b"0"),
    ]
    connection = leader.raw_client()
    pushes = [[b"RPUSH", tag + b"2", b"a", b"b"], [b"RPUSH", tag + b"4", b"c"]]
    replies = connection.pipeline([b"MULTI"], *pushes, [b"EXEC"])
    assert replies[-1] == [2, 1]
    assert [each.reply() for each in waits] == [
        [tag + b"2", [b"a"]],
        b"b",
        [tag + b"3", b"b"],  # the first of its keys that has data
    ]
    assert connection.pipeline([b"LRANGE", tag + b"4", b"0", b"-1"]) == [[b"c"]]
    connection.close()


def test_blocked_clients_are_redirected_to_the_new_leader(cluster: SimulatedCluster) -> None:
    leader, other, _ = cluster.nodes
    key = cluster.key_led_by(leader)
    waits = [
        block(leader, b"BLPOP", key, b"0"),
        block(leader, b"BLMOVE", key, key, b"LEFT", b"LEFT", b"0"),
    ]
    assert other.call(b"CLUSTER", b"FAILOVER") == b"OK"
    moved = f"MOVED {slot_of(key)} 127.0.0.1:{other.port}"
    assert [str(each.reply()) for each in waits] == [moved] * 2
    assert leader.blocked_clients() == 0
    assert cluster.at_leader(b"RPUSH", key, b"x") == 1
    assert cluster.at_leader(b"BLPOP", key, b"0") == [key, b"x"]


def test_client_unblock_does_not_redirect(cluster: SimulatedCluster) -> None:
    leader = cluster.nodes[0]
    key = cluster.key_led_by(leader)
    for reason, reply in (
        (b"ERROR", "UNBLOCKED client unblocked via CLIENT UNBLOCK"),
        (b"TIMEOUT", "None"),
    ):
        waiting = block(leader, b"BLPOP", key, b"0")
        clients = str(leader.call(b"CLIENT", b"LIST")).split("id=")
        (client_id,) = [each.split()[0] for each in clients if "cmd=blpop" in each]
        assert leader.call(b"CLIENT", b"UNBLOCK", client_id.encode(), reason) == 1
        assert str(waiting.reply()) == reply
        waiting.close()


def test_clients_blocked_at_a_killed_leader_pop_nothing(cluster: SimulatedCluster) -> None:
    leader = cluster.nodes[0]
    key = cluster.key_led_by(leader)
    waits = [block(leader, b"BLPOP", key, b"0") for _ in range(3)]
    leader.kill()
    assert [each.reply() for each in waits] == ["closed"] * 3
    assert cluster.at_leader(b"RPUSH", key, b"x", b"y") == 2
    assert cluster.at_leader(b"LRANGE", key, b"0", b"-1") == [b"x", b"y"]
    cluster.start(leader)
    assert cluster.at_leader(b"LRANGE", key, b"0", b"-1") == [b"x", b"y"]


def test_a_leader_without_a_quorum_releases_blocked_clients(cluster: SimulatedCluster) -> None:
    leader, *others = cluster.nodes
    key = cluster.key_led_by(leader)
    waits = [
        block(leader, b"BLPOP", key, b"0"),
        # Without a quorum, this call's timeout cannot be committed either.
        block(leader, b"BRPOP", key, b"0.2"),
    ]
    for node in others:
        node.pause()
    replies = [str(each.reply()) for each in waits]
    cluster.resume(*others)
    assert all(reply.startswith(("closed", "MOVED ", "None")) for reply in replies), replies
    assert replies[0] != "None"
    assert cluster.at_leader(b"RPUSH", key, b"x") == 1


# --- real processes -------------------------------------------------------------------------------


@pytest.mark.system
def test_a_follower_restored_from_a_snapshot_serves_the_same_blocked_calls(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-partitions", "1") as local_cluster:
        leader = local_cluster.leader_of(b"k")
        lagging, other = [node for node in local_cluster.nodes if node is not leader]
        lagging.kill()
        connection = leader.raw_client()
        for _ in range(20):
            sets = [[b"SET", b"{k}:%d" % number, b"v" * 1000] for number in range(100)]
            assert connection.pipeline(*sets) == [b"OK"] * 100
        connection.close()
        waits = [
            block(leader, b"BLPOP", b"k", b"0"),
            block(leader, b"BLMOVE", b"k", b"{k}:to", b"LEFT", b"LEFT", b"0"),
            block(leader, b"BLMPOP", b"0", b"1", b"k", b"RIGHT", b"COUNT", b"2"),
        ]
        for node in (leader, other):
            node.call(b"BGSAVE")
            wait_for_save(node)
        lagging.start()
        # The node installs the leader's snapshot, which contains all three blocked calls.
        wait_until(lambda: b"snapshot_index:0\r\n" not in lagging.call("INFO", "respkv"))
        assert leader.call(b"RPUSH", b"k", b"a", b"b", b"c", b"d", b"e") == 5
        assert [each.reply() for each in waits] == [[b"k", b"a"], b"b", [b"k", [b"e", b"d"]]]
        leader.kill()
        lagging.call(b"CLUSTER", b"FAILOVER", b"FORCE")
        local_cluster.wait_ready()

        def leads() -> bool:
            lagging.call("CLUSTER", "FAILOVER")
            return local_cluster.leader_of(b"k") is lagging

        wait_until(leads)
        assert local_cluster.at_leader(b"LRANGE", b"k", b"0", b"-1") == [b"c"]
        assert local_cluster.at_leader(b"LRANGE", b"{k}:to", b"0", b"-1") == [b"b"]
        assert local_cluster.errors_logged() == []


@pytest.fixture
def local_cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with LocalCluster(
        tmp_path, default_timeout=True
    ) as three:  # a paused leader has to be replaced
        yield three
        assert three.errors_logged() == []


@pytest.mark.system
async def test_queues_neither_lose_nor_duplicate_elements_under_faults(
    local_cluster: LocalCluster,
) -> None:
    workers = Workers([node.port for node in local_cluster.nodes], seed=1)
    workers.start()
    try:
        for node in local_cluster.nodes:
            await workers.wait_for_elements(200)
            await asyncio.to_thread(node.kill)
            await workers.wait_for_elements(200)
            await asyncio.to_thread(node.start)
            await asyncio.to_thread(local_cluster.wait_ready)
            await asyncio.to_thread(node.call, b"CLUSTER", b"FAILOVER")
            await workers.wait_for_elements(200)
            node.pause()
            await workers.wait_for_elements(200)
            node.resume()
            await asyncio.to_thread(local_cluster.wait_ready)
    finally:
        await workers.stop()
    await workers.check()
