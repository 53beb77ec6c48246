"""CLIENT TRACKING and CLIENT UNBLOCK on three nodes, where replies come from many partitions."""

import json

import pytest

from tests.harness.client import Client
from tests.harness.simulated import SimulatedCluster


@pytest.fixture
def pair(cluster: SimulatedCluster) -> tuple[Client, Client, bytes]:
    """Two RESP3 connections to a node, and a key that it leads."""
    node = cluster.nodes[0]
    return node.raw_client(resp=3), node.raw_client(resp=3), cluster.key_led_by(node)


def test_scripts_are_tracked_and_pushes_follow_replies(
    pair: tuple[Client, Client, bytes],
) -> None:
    reader, other, key = pair
    push = [b"invalidate", [key]]
    reader.call(b"CLIENT", b"TRACKING", b"ON")
    assert reader.call(b"EVAL", b"return redis.call('EXISTS', KEYS[1])", b"1", key) == 0
    other.call(b"SET", key, b"1")
    assert reader.reply() == push
    script = b"return redis.call('SET', KEYS[1], ARGV[1])"
    for call in ([b"SET", key, b"2"], [b"EVAL", script, b"1", key, b"3"]):
        assert reader.call(b"EXISTS", key) == 1
        assert [reader.call(*call), reader.reply()] == [b"OK", push]


@pytest.mark.slow
def test_client_unblock_works_on_a_call_that_has_just_blocked(
    pair: tuple[Client, Client, bytes],
) -> None:
    waiting, other, key = pair
    number = b"%d" % waiting.call(b"CLIENT", b"ID")
    for _ in range(20):
        waiting.call(b"PING")  # or CLIENT LIST would still show the previous BLPOP
        waiting.send(b"BLPOP", key, b"0")
        while b"cmd=blpop" not in other.call(b"CLIENT", b"LIST", b"ID", number):
            pass
        assert other.call(b"CLIENT", b"UNBLOCK", number) == 1
        assert waiting.reply() is None


@pytest.mark.slow
def test_a_partition_that_moves_to_a_node_reports_its_changes() -> None:
    options = ("--notify-keyspace-events", "E$", "--cluster-partitions", "4")
    with SimulatedCluster(*options, count=4) as cluster:
        node = cluster.nodes[0]
        reader = node.raw_client(resp=3)
        reader.call("CLIENT", "TRACKING", "ON")
        listener = node.raw_client()
        listener.call("SUBSCRIBE", "__keyevent@0__:set")
        address = f"127.0.0.1:{node.port}"
        for request in (["DRAIN", address], ["ADD", address]):
            assert json.loads(node.call("RESPKV.MEMBERS", *request))["moves"]
            cluster.advance(2)
            cluster.wait_settled()
        key = cluster.key_led_by(node)
        reader.send("GET", key)
        while reader.reply() == [b"invalidate", None]:  # from the moves
            pass
        assert node.call("SET", key, "new") == b"OK"
        assert listener.reply() == [b"message", b"__keyevent@0__:set", key]
        assert reader.reply() == [b"invalidate", [key]]


@pytest.mark.slow
def test_a_partition_that_leaves_a_node_invalidates_the_caches_of_its_clients() -> None:
    with SimulatedCluster("--cluster-partitions", "4", count=4) as cluster:
        node = cluster.nodes[0]
        reader, key = node.raw_client(resp=3), cluster.key_led_by(node)
        reader.call("CLIENT", "TRACKING", "ON")
        assert reader.call("GET", key) is None
        node.call("RESPKV.MEMBERS", "DRAIN", f"127.0.0.1:{node.port}")
        cluster.advance(2)
        cluster.wait_settled()
        assert cluster.at_leader(b"SET", key, b"new") == b"OK"
        assert reader.call("PING") == [b"invalidate", None]
