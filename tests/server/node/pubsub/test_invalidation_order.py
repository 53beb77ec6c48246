"""Invalidations and keyspace events are prompt, and have their place among the replies."""

from collections.abc import Iterator
from typing import Any

import pytest

from respkv.data.keyspace.slots import slot_of
from respkv.server.node.routing.reply_order import SEARCHED_MAX
from tests.harness.client import Client
from tests.harness.simulated import (
    SimulatedCluster,
    SimulatedNode,
    SimulatedReplicatedCluster,
    SimulatedServer,
)
from tests.server.node.pubsub.listener import Listener

DEBUG = "--enable-debug-command", "yes"
A, B = b"{k}a", b"{k}b"
SET_A = ["EVAL", "return redis.call('SET', KEYS[1], 2)", "1", A]
Place = tuple[SimulatedCluster, SimulatedNode]


def invalidation(key: bytes) -> list[Any]:
    return [b"invalidate", [key]]


@pytest.fixture(params=["standalone", "cluster", "leader", "lease", "follower"])
def place(request: pytest.FixtureRequest) -> Iterator[Place]:
    if request.param == "standalone":
        with SimulatedServer(*DEBUG) as server:
            yield server, server.leader()
    elif request.param == "cluster":
        with SimulatedCluster(*DEBUG, "--cluster-partitions", "1") as cluster:
            yield cluster, cluster.leader_of(A)
    else:
        lease = ("--read-consistency", "lease") * (request.param == "lease")
        with SimulatedReplicatedCluster(*DEBUG, *lease) as group:
            yield group, group.followers()[0] if request.param == "follower" else group.leader()


def tracking_client(node: SimulatedNode) -> Client:
    client = node.raw_client(resp=3)
    client.call("CLIENT", "TRACKING", "ON")
    return client


def test_the_invalidation_of_an_expired_key_follows_the_read(place: Place) -> None:
    cluster, node = place
    for each in cluster.nodes:
        each.call("DEBUG", "SET-ACTIVE-EXPIRE", "0")
    client = tracking_client(node)
    for log_time_moves in (False, True):
        client.pipeline(["SET", A, "1", "PX", "100"], ["GET", A])
        cluster.advance(0.2)
        if log_time_moves:
            node.call("INCR", B)
        node.call("GET", B)  # renews a lease
        assert client.call("GET", A) is None
        assert [client.call("EXISTS", "{k}none"), client.reply()] == [invalidation(A), 0]


def test_each_invalidation_follows_the_reply_to_its_write(place: Place) -> None:
    client = tracking_client(place[1])
    pipelines: list[tuple[list[Any], list[Any]]] = [
        ([SET_A, ["GET", A]], [b"OK", invalidation(A), b"2"]),
        ([SET_A, ["SET", B, "2"]], [b"OK", invalidation(A), b"OK", invalidation(B)]),
        ([["SET", A, "3"], ["SET", B, "3"]], [b"OK", invalidation(A), b"OK", invalidation(B)]),
    ]
    for commands, expected in pipelines:
        client.call("MGET", A, B)
        client.send_all(*commands, "PING")
        assert client.replies(len(expected) + 1) == [*expected, b"PONG"]


@pytest.mark.parametrize("pings", [0, SEARCHED_MAX])
@pytest.mark.parametrize("timeout", ["", "0"])
def test_an_invalidation_does_not_overtake_a_read_that_waits_for_another_partition(
    pings: int,
    timeout: str,
) -> None:
    with SimulatedCluster("--cluster-partitions", "6") as cluster:
        node = cluster.nodes[0]
        by_partition = {
            node.machine.member.view.partition_of_slot[slot_of(key)]: key
            for key in cluster.keys_led_by(node, 20)
        }
        slow, key, *_ = by_partition.values()
        client = tracking_client(node)
        client.send_all(["EVAL", "while true do end", "1", slow], *["PING"] * pings, ["GET", key])
        if timeout:
            client.send("BLPOP", b"{%b}empty" % key, timeout)
        cluster.advance(0.1)
        assert node.call("SET", key, "new") == b"OK"
        assert node.call("SCRIPT", "KILL") == b"OK"
        assert client.replies(pings + 3)[-2:] == [None, invalidation(key)]


@pytest.mark.parametrize("command", ["CLIENT TRACKING ON BCAST", "PSUBSCRIBE __key*__:set"])
def test_a_follower_does_not_wait_for_a_heartbeat(command: str) -> None:
    with SimulatedReplicatedCluster("--notify-keyspace-events", "E$") as group:
        listener = Listener(group.followers()[0], command)
        for count in range(1, 10):
            if count == 5:
                group.leader().call("SENTINEL", "FAILOVER", "mymaster")
                group.advance(0.5)
            group.nodes[count % 3].call("SET", "key", "value")
            group.advance(0.01)
            assert len(listener.poll()) == count
