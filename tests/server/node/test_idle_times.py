"""OBJECT IDLETIME never makes a key in use look idle, whichever node serves its reads."""

import pytest

from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer

pytestmark = pytest.mark.slow


def idle(node, key):
    return node.call("OBJECT", "IDLETIME", key)


def test_one_read_at_another_node_counts_however_many_there_are():
    with SimulatedReplicatedCluster() as cluster:
        job, application = cluster.followers()
        keys = [f"session:{number}".ljust(500) for number in range(400)]
        application.call("MSET", "unused", "1", *[word for key in keys for word in (key, "1")])
        cluster.advance(3)
        assert idle(job, "unused") == 0
        cluster.advance(3)
        application.call("MGET", *keys)
        cluster.advance(0.3)
        assert set(job.pipeline(*[["OBJECT", "IDLETIME", key] for key in keys])) == {0}
        assert {idle(node, "unused") for node in cluster.nodes} == {3}


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_a_node_that_has_restarted_reports_its_reads_and_forgets_no_others(policy):
    with SimulatedReplicatedCluster("--maxmemory-policy", policy) as cluster:
        job, application = cluster.followers()
        application.call("MSET", "a", "1", "b", "1")
        idle(job, "a")
        cluster.advance(10)
        job.call("GET", "b")
        application.kill()
        cluster.start(application)
        cluster.advance(0.3)
        application.call("GET", "a")
        cluster.advance(0.3)
        assert idle(job, "a") == 0
        assert idle(application, "b") <= idle(job, "b") < 5


def test_an_undone_script_makes_no_key_look_idle(monkeypatch):
    monkeypatch.setattr("tests.simulation.model.limits.SCRIPT_CALLS", 2)
    with SimulatedServer() as server:
        node = server.leader()
        node.call("SET", "a", "1")
        idle(node, "a")
        server.advance(10)
        node.call("GET", "a")
        assert "undone" in str(node.call("EVAL", "for i = 1, 3 do redis.call('DEL', i) end", "0"))
        assert idle(node, "a") == 0
        server.advance(2)
        assert idle(node, "a") == 2
