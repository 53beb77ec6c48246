"""Effect replication: the leader runs a script once, and followers apply its writes."""

import re
from collections.abc import Iterator

import pytest

from tests.harness.client import Client
from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.wait import wait_until

FOR_EVER = "while true do end"
PROGRESS = re.compile(r"last=(\d+),commit=(\d+)")


@pytest.fixture
def cluster() -> Iterator[SimulatedCluster]:
    with SimulatedCluster("--busy-reply-threshold", "100") as three:
        yield three


def begin(node: SimulatedNode, *argv: bytes | str) -> Client:
    """Send a command without waiting for the reply."""
    client = node.raw_client()
    client.send(*argv)
    return client


def read_everywhere(cluster: SimulatedCluster, key: bytes) -> list[object]:
    """Return each node's local value of a key, followers included."""
    return [node.pipeline("READONLY", ["GET", key])[1] for node in cluster.nodes]


@pytest.mark.slow
def test_a_nondeterministic_script_has_the_same_effect_on_every_node(
    cluster: SimulatedCluster,
) -> None:
    key = cluster.key_led_by(cluster.nodes[0])
    script = (
        "local t = redis.call('TIME') math.randomseed(t[2]) "
        "redis.call('SET', KEYS[1], tostring({}) .. math.random() .. t[2]) "
        "return redis.call('GET', KEYS[1])"
    )
    value = cluster.nodes[0].call("EVAL", script, "1", key)
    wait_until(lambda: read_everywhere(cluster, key) == [value] * 3)


def test_an_endless_script_blocks_only_its_own_partition(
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


@pytest.mark.slow
def test_a_script_that_dies_with_its_leader_does_not_affect_followers(
    cluster: SimulatedCluster,
) -> None:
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
    """Return the number of uncommitted entries in the node's log."""
    info = node.call("INFO", "partitions").decode()
    return sum(int(last) - int(commit) for last, commit in PROGRESS.findall(info))


@pytest.mark.slow
def test_uncommitted_speculative_state_is_rebuilt(cluster: SimulatedCluster) -> None:
    """A leader that is cut off runs a script whose entry never reaches another node."""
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
