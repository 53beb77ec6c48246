"""Scripts on three nodes: one runs them, the others hear what they changed."""

import re
from collections.abc import Iterator

import pytest

from tests.harness.client import RawClient
from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.wait import wait_until

FOR_EVER = "while true do end"
PROGRESS = re.compile(r"last=(\d+),commit=(\d+)")


@pytest.fixture
def cluster() -> Iterator[SimulatedCluster]:
    with SimulatedCluster("--busy-reply-threshold", "100") as three:
        yield three


def begin(node: SimulatedNode, *argv: bytes | str) -> RawClient:
    """Send a command whose reply nobody waits for."""
    client = node.raw_client()
    client.send(*argv)
    return client


def read_everywhere(cluster: SimulatedCluster, key: bytes) -> list[object]:
    """Return what each node has for a key, followers too."""
    return [node.pipeline("READONLY", ["GET", key])[1] for node in cluster.nodes]


def test_what_a_script_found_by_chance_is_the_same_everywhere(cluster: SimulatedCluster) -> None:
    key = cluster.key_led_by(cluster.nodes[0])
    script = (
        "local t = redis.call('TIME') math.randomseed(t[2]) "
        "redis.call('SET', KEYS[1], tostring({}) .. math.random() .. t[2]) "
        "return redis.call('GET', KEYS[1])"
    )
    value = cluster.nodes[0].call("EVAL", script, "1", key)
    wait_until(lambda: read_everywhere(cluster, key) == [value] * 3)


def test_a_script_that_never_ends_keeps_one_partition_waiting_and_no_other(
    cluster: SimulatedCluster,
) -> None:
    leader = cluster.nodes[1]
    key, *others = cluster.keys_led_by(leader, 9)
    assert leader.call("SET", key, "before") == b"OK"
    with begin(leader, "EVAL", FOR_EVER, "1", key):
        wait_until(lambda: str(leader.call("GET", key)).startswith("BUSY "))
        assert b"OK" in [leader.call("SET", other, "1") for other in others]
        assert cluster.leader_of(key, cluster.nodes[0]) is leader
        assert leader.call("SCRIPT", "KILL") == b"OK"
    wait_until(lambda: leader.call("GET", key) == b"before")


def test_a_leader_that_dies_with_a_script_takes_nobody_along(cluster: SimulatedCluster) -> None:
    leader = cluster.nodes[2]
    key = cluster.key_led_by(leader)
    assert leader.call("SET", key, "before") == b"OK"
    with begin(leader, "EVAL", f"redis.call('SET', KEYS[1], 'half') {FOR_EVER}", "1", key):
        wait_until(lambda: str(leader.call("GET", key)).startswith("BUSY "))
        leader.kill()
    assert cluster.at_leader(b"GET", key, asked=cluster.nodes[0]) == b"before"
    cluster.start(leader)
    assert cluster.at_leader(b"GET", key) == b"before"


def entries_ahead(node: SimulatedNode) -> int:
    """Return how many entries a node has in its log that are not committed."""
    info = node.call("INFO", "partitions").decode()
    return sum(int(last) - int(commit) for last, commit in PROGRESS.findall(info))


def test_a_state_that_was_never_committed_is_made_anew(cluster: SimulatedCluster) -> None:
    """A leader that is cut off runs a script, whose entry no other node ever takes."""
    leader, other, _ = cluster.nodes
    key = cluster.key_led_by(leader)
    assert leader.call("SET", key, "before") == b"OK"
    cluster.cut(leader)
    with begin(leader, "EVAL", "return redis.call('SET', KEYS[1], 'lost')", "1", key):
        wait_until(lambda: entries_ahead(leader) > 0)
        wait_until(lambda: cluster.leader_of(key, other) is not leader)
        assert cluster.at_leader(b"APPEND", key, b" and after", asked=other) == 16
        cluster.heal()
        assert read_everywhere(cluster, key) == [b"before and after"] * 3
