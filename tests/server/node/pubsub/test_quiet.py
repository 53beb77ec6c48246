"""Subscribers outlive a leader that was not publishing, and no other."""

import random
from typing import Any

import pytest

from tests.harness.simulated import SimulatedReplicatedCluster
from tests.server.node.pubsub.listener import Listener, closed

SCRIPT = "redis.call('SET', KEYS[1], 'x') return redis.call('PUBLISH', 'news', 'x')"
WAYS: dict[str, list[Any]] = {
    "plain": ["PUBLISH news x"],
    "only message": ["MULTI", "PUBLISH news x", "EXEC"],
    "pipeline": ["SET key x", "PUBLISH news x"],
    "transaction": ["MULTI", "SET key x", "PUBLISH news x", "EXEC"],
    "script": [["EVAL", SCRIPT, "1", "key"]],
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "count"), [("kill", 3), ("pause", 3), ("cut", 3), ("restart", 3), ("kill", 5)]
)
def test_subscribers_stay_if_nobody_was_publishing(fault: str, count: int) -> None:
    with SimulatedReplicatedCluster(count=count) as group:
        leader, followers = group.leader(), group.followers()
        subscribers = [Listener(node) for node in followers]
        for node in (leader, followers[0]):
            node.pipeline(*WAYS["transaction"], *WAYS["script"])
        group.advance(0.4)
        assert leader.call("EVAL", "return redis.call('INCR', KEYS[1])", "1", "n") == 1
        if fault == "cut":
            group.cut(leader)
        else:
            leader.pause() if fault == "pause" else leader.kill()
        if fault == "restart":
            leader.launch()
        group.advance(1)
        followers[0].call("PUBLISH", "news", "later")
        group.advance(2)
        if fault == "pause":
            group.resume(leader)
        assert not any(closed(subscribers))
        assert all(each.received == [b"x"] * 4 + [b"later"] for each in subscribers)


@pytest.mark.slow
def test_a_message_that_only_the_other_follower_has_is_a_gap() -> None:
    with SimulatedReplicatedCluster() as group:
        leader, subscribers = group.leader(), [Listener(node) for node in group.followers()]
        group.advance(0.3)
        group.delay(leader, subscribers[0].node, 60)
        assert leader.call("PUBLISH", "news", "x") == 2
        group.advance(0.3)
        leader.kill()
        group.advance(3)
        assert closed(subscribers) == [True, False]


def test_the_first_message_is_not_answered_before_a_peer_knows() -> None:
    with SimulatedReplicatedCluster() as group:
        leader = group.leader()
        publisher = leader.raw_client()
        group.advance(0.3)
        group.cut(leader)
        publisher.send_all("PUBLISH news x")
        group.advance(0.5)
        leader.kill()
        assert publisher.reply() == "closed"


@pytest.mark.parametrize("seed", [0, *[pytest.param(n, marks=pytest.mark.slow) for n in (1, 2, 3)]])
@pytest.mark.parametrize("at_leader", [True, False])
@pytest.mark.parametrize("way", WAYS)
def test_a_leader_that_fails_during_its_first_message_loses_none_silently(
    way: str, at_leader: bool, seed: int
) -> None:
    """One follower hears nothing more of the leader, which fails at some step of the commit."""
    with SimulatedReplicatedCluster(seed=seed) as group:
        leader, (near, far) = group.leader(), group.followers()
        subscribers = [Listener(near), Listener(far)]
        publisher = (leader if at_leader else near).raw_client()
        group.advance(0.3)
        group.delay(leader, far, 60)
        group.delay(leader, near, 0.02)
        publisher.send_all(*WAYS[way])
        group.advance(random.Random(seed).uniform(0, 0.04) if seed else 0.01)
        leader.kill()
        group.advance(2.5)
        is_acknowledged = isinstance(publisher.replies(len(WAYS[way]))[-1], int | list)
        if is_acknowledged or near.call("GET", "key"):
            assert all(each.poll() == [b"x"] or each.is_closed for each in subscribers)
