"""A leader whose turns are slow keeps its office, and a frozen node disturbs no other."""

from collections.abc import Iterator

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster

STEP_SECONDS = 0.49  # less than the election timeout, but two of them are more
ENDLESS = "while true do end"
LIBRARY = f"#!lua name=slow\nredis.register_function('spin', function() {ENDLESS} end)"
LONG_WORK = {
    "script": ["EVAL", ENDLESS, "1", "k"],
    "read-only script": ["EVAL_RO", ENDLESS, "1", "k"],
    "function": ["FCALL", "spin", "1", "k"],
    "work outside the log": ["PING"],
}


@pytest.fixture(
    params=[SimulatedReplicatedCluster, pytest.param(SimulatedCluster, marks=pytest.mark.slow)]
)
def cluster(request: pytest.FixtureRequest) -> Iterator[SimulatedCluster]:
    with request.param() as cluster:
        cluster.advance(1)
        yield cluster


def take_slow_turns(cluster: SimulatedCluster, node: SimulatedNode, count: int) -> None:
    """Let the node handle only the events that were due before each turn began."""
    for _ in range(count):
        node.pause()
        cluster.advance(STEP_SECONDS)
        node.resume()


def terms(cluster: SimulatedCluster) -> list[str]:
    return [node.info("respkv")["term"] for node in cluster.nodes]


@pytest.mark.parametrize("work", LONG_WORK)
def test_a_leader_sends_heartbeats_between_slow_steps(cluster, work) -> None:
    leader, before = cluster.leader_of(b"k"), terms(cluster)
    assert leader.call("FUNCTION", "LOAD", LIBRARY) == b"slow"
    client = leader.raw_client()
    client.send(LONG_WORK[work])
    cluster.advance(0.2)
    take_slow_turns(cluster, leader, 15)
    leader.pipeline("SCRIPT KILL", "FUNCTION KILL")
    (reply,) = client.replies(1)
    assert reply == b"PONG" or "killed" in str(reply)
    assert leader.call("SET", "k", "1") == b"OK"
    assert terms(cluster) == before


def test_a_frozen_leader_is_replaced_and_follows_when_it_resumes() -> None:
    with SimulatedReplicatedCluster() as group:
        frozen, other = group.leader(), group.followers()[0]
        frozen.pause()
        group.advance(3)
        assert other.call("SET", "k", "1") == b"OK"
        term = other.info("respkv")["term"]
        group.resume(frozen)
        assert frozen.call("GET", "k") == b"1"
        assert terms(group) == [term] * 3
