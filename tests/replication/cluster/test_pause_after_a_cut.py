"""Replicated mode: a node that was cut off learns of CLIENT PAUSE and UNPAUSE, and ends no pause."""

import pytest

from tests.harness.simulated import SimulatedReplicatedCluster

LONG_PAUSE = "CLIENT PAUSE 600000 WRITE"
SHORT_PAUSE = "CLIENT PAUSE 100 WRITE"


@pytest.fixture
def cluster():
    with SimulatedReplicatedCluster() as cluster:
        yield cluster


def paused_nodes(cluster):
    return [node for node in cluster.nodes if node.redis().info()["paused_actions"] != "none"]


def reconnect(cluster):
    cluster.heal()
    cluster.advance(3)


def test_an_expired_pause_of_a_cut_off_node_neither_ends_nor_hides_the_real_one(cluster):
    leader, lost = cluster.leader(), cluster.followers()[0]
    cluster.cut(lost)
    cluster.advance(5)
    assert leader.pipeline(LONG_PAUSE)[-1] == b"OK"
    assert str(lost.pipeline(SHORT_PAUSE)[-1]).startswith("TRYAGAIN")
    cluster.advance(1)
    reconnect(cluster)
    assert paused_nodes(cluster) == cluster.nodes


@pytest.mark.parametrize("earlier", [[SHORT_PAUSE], [LONG_PAUSE, "CLIENT UNPAUSE"]])
def test_a_node_whose_clock_is_ahead_does_not_end_a_later_pause(cluster, earlier):
    leader, lost = cluster.leader(), cluster.followers()[0]
    lost.machine.skew_ms += 3_600_000
    cluster.advance(5)
    assert leader.pipeline(*earlier)[-1] == b"OK"
    cluster.cut(lost)
    cluster.advance(5)
    assert leader.pipeline(LONG_PAUSE)[-1] == b"OK"
    reconnect(cluster)
    assert paused_nodes(cluster) == cluster.nodes


@pytest.mark.parametrize("later", [[], [SHORT_PAUSE]])
def test_a_node_that_has_missed_unpause_resumes_and_pauses_no_other(cluster, later):
    leader, lost = cluster.leader(), cluster.followers()[0]
    assert leader.pipeline(LONG_PAUSE)[-1] == b"OK"
    cluster.cut(lost)
    cluster.advance(5)
    assert leader.pipeline("CLIENT UNPAUSE", *later)[-1] == b"OK"
    cluster.advance(1)
    assert paused_nodes(cluster) == [lost]
    reconnect(cluster)
    assert paused_nodes(cluster) == []


def test_a_pause_inside_multi_stays_on_its_node(cluster):
    leader, other = cluster.leader(), cluster.followers()[0]
    assert leader.pipeline(SHORT_PAUSE)[-1] == b"OK"
    cluster.advance(0.2)
    assert other.pipeline("MULTI", LONG_PAUSE, "EXEC")[-1] == [b"OK"]
    cluster.advance(3)
    assert paused_nodes(cluster) == [other]
