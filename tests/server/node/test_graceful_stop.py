"""A stopping node answers every command that takes effect."""

import socket
from functools import partial
from pathlib import Path

import pytest

from tests.harness.client import Client, InlineClient
from tests.harness.process import ServerProcess
from tests.harness.simulated import (
    SimulatedCluster,
    SimulatedNode,
    SimulatedReplicatedCluster,
    SimulatedServer,
)
from tests.harness.wait import wait_until

INCREMENTS = (
    ["INCR {k}0"],
    ["INCR {k}1"] * 3,
    ["MULTI", "INCR {k}2", "EXEC"],
    ["EVAL \"return redis.call('INCR', KEYS[1])\" 1 {k}3"],
)


def last_count(node: SimulatedNode, commands: list[str]) -> int:
    """Increment until the node closes or redirects, and return the last count that it sent."""
    client, count = InlineClient(node), 0
    while True:
        for reply in client.pipeline(*commands):
            if isinstance(reply, str):
                return count
            if not isinstance(reply, bytes):
                count = reply[0] if isinstance(reply, list) else reply


def stop(cluster: SimulatedCluster, node: SimulatedNode) -> None:
    node.machine.handle(node.machine.shut_down)
    cluster.advance(0.8)
    assert not node.is_running


@pytest.mark.parametrize("role", ["standalone", "leader", "follower", "cluster"])
def test_every_write_that_takes_effect_is_answered(role: str) -> None:
    kinds = {
        "standalone": SimulatedServer,
        "cluster": partial(SimulatedCluster, "--cluster-partitions", "3"),
    }
    with kinds.get(role, SimulatedReplicatedCluster)() as cluster:
        leader = partial(cluster.leader_of, b"k") if role == "cluster" else cluster.leader
        node = cluster.followers()[0] if role == "follower" else leader()
        if role == "follower":
            cluster.delay(leader(), node, 0.02)
        writers = [cluster.spawn(partial(last_count, node, each)) for each in INCREMENTS]
        cluster.advance(0.1)
        stop(cluster, node)
        if role == "standalone":
            cluster.start(node)
        stored = leader().call("MGET", *[f"{{k}}{number}" for number in range(len(writers))])
        assert [writer.result() for writer in writers] == list(map(int, stored))


def test_a_blocked_client_gets_its_element_or_pops_none() -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        served, unserved = InlineClient(follower), InlineClient(follower)
        served.send_all("BLPOP early 0")
        unserved.send_all("BLPOP late 0")
        wait_until(lambda: follower.blocked_clients() == 2)
        cluster.delay(leader, follower, 0.1)
        leader.call("RPUSH", "early", "job")
        follower.machine.handle(follower.machine.shut_down)
        assert served.reply() == [b"early", b"job"]
        assert unserved.reply() == "closed"
        assert leader.pipeline("RPUSH late job", "LLEN late") == [1, 1]


def test_a_client_that_goes_on_sending_gets_its_replies_and_no_reset(tmp_path: Path) -> None:
    value = b"v" * (1 << 20)
    with (
        ServerProcess(tmp_path) as server,
        Client(server.port) as slow,
        Client(server.port) as other,
    ):
        slow.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        other.call("SET", "key", value)
        slow.send("GETDEL", "key")
        wait_until(lambda: other.call("EXISTS", "key") == 0)
        assert other.call("SHUTDOWN") == "closed"
        slow.send_bytes(b"INCR late\r\n" * 100_000)
        assert slow.replies(2) == [value, "closed"]
