"""Every node counts a subscriber exactly from one confirmation to the other."""

import itertools
import time
from typing import Any

import pytest

from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster


def counts(node: SimulatedNode, prefix: str) -> set[int]:
    """Return the number of receivers of `news`, as each way to ask for it gives it."""
    publish = ["SPUBLISH" if prefix == "S" else "PUBLISH", "news", "x"]
    script = ["EVAL", "return redis.call(unpack(ARGV))", "0", *publish]
    asked = {"": "NUMSUB news", "P": "NUMPAT", "S": "SHARDNUMSUB news"}[prefix]
    commands: list[Any] = [publish, f"PUBSUB {asked}", script, "MULTI", "INCR n", publish, "EXEC"]
    plain, listed, scripted, *_, executed = node.pipeline(*commands)
    return {plain, listed if prefix == "P" else listed[1], scripted, executed[1]}


@pytest.mark.parametrize("prefix", ["", "P", "S"])
def test_a_confirmation_waits_until_all_nodes_count(
    group: SimulatedReplicatedCluster, prefix: str
) -> None:
    leader, (follower, other) = group.leader(), group.followers()
    for node, asked in [(follower, other), (follower, leader), (leader, other)]:
        group.delay(node, asked, 0.05)
        client = node.raw_client()
        client.call(f"{prefix}SUBSCRIBE", "news")
        assert counts(asked, prefix) == {1}
        assert [reply[-1] for reply in client.replies(3)] == [b"x"] * 3
        client.call(f"{prefix}UNSUBSCRIBE")
        assert counts(asked, prefix) == {0}
        group.advance(0.1)


def test_exec_and_reset_wait_too(group: SimulatedReplicatedCluster) -> None:
    follower, other = group.followers()
    group.delay(follower, other, 0.05)
    client = follower.raw_client()
    client.pipeline("MULTI", "INCR n", "SUBSCRIBE news", "EXEC")
    assert other.call("PUBSUB", "CHANNELS") == [b"news"]
    assert client.call("RESET") == b"RESET"
    assert other.call("PUBSUB", "CHANNELS") == []


def test_a_client_that_keeps_subscribing_gets_its_confirmations(
    group: SimulatedReplicatedCluster,
) -> None:
    follower, other = group.followers()
    group.delay(follower, other, 0.02)
    client = follower.raw_client()
    for number in range(10):
        client.send("SUBSCRIBE", str(number))
        group.advance(0.005)
    client.socket.settimeout(0)
    assert [reply[2] for reply in client.replies(4)] == [1, 2, 3, 4]


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_a_failed_node_delays_one_confirmation_at_most(
    group: SimulatedReplicatedCluster, fault: str
) -> None:
    follower, failing = group.followers()
    client, times = follower.raw_client(), [time.monotonic()]
    getattr(failing, fault)()
    for number in range(3):
        client.call("SUBSCRIBE", str(number))
        times.append(time.monotonic())
        group.advance(0.5)
    waits = [after - before for before, after in itertools.pairwise(times)]
    assert waits[0] < (1.1 if fault == "pause" else 0.2)
    assert max(waits[1:]) < 0.52
    failing.resume() if fault == "pause" else group.start(failing)
    assert len(failing.call("PUBSUB", "CHANNELS")) == 3
    group.advance(0.2)
    group.delay(follower, failing, 0.05)
    client.call("SUBSCRIBE", "news")
    assert failing.call("PUBLISH", "news", "x") == 1


def test_a_lost_report_is_repeated(group: SimulatedReplicatedCluster) -> None:
    follower, other = group.followers()
    client = follower.raw_client()
    group.cut(other)
    client.send("SUBSCRIBE", "first")
    group.advance(0.01)
    group.heal(settle=False)
    client.send("SUBSCRIBE", "second")
    client.replies(2)
    assert sorted(other.call("PUBSUB", "CHANNELS")) == [b"first", b"second"]
