"""Lag is a time: a node that keeps pace has caught up, and one that falls behind is not ready."""

from itertools import groupby

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.replication.cluster.failover.test_health import leader_first, readiness, verdict
from tests.replication.cluster.health.faults import holds_within, slow_disk, write_steadily
from tests.replication.cluster.membership.test_adverse_moves import order
from tests.replication.cluster.repair.test_repair import id_of, members

both_modes = pytest.mark.parametrize("kind", [SimulatedCluster, SimulatedReplicatedCluster])


@pytest.fixture(autouse=True)
def large_segments(monkeypatch):
    """Each new segment would pause the writes, and let a slow node catch up."""
    monkeypatch.setattr("respkv.testing.simulation.machine.SEGMENT_BYTES", 1 << 20)
    monkeypatch.setattr("respkv.testing.simulation.machine.LOG_CACHE_BYTES", 1 << 20)


def readiness_changes(cluster, node, seconds):
    samples = [cluster.advance(0.1) or readiness(node) == "ready" for _ in range(10 * seconds)]
    return [is_ready for is_ready, _ in groupby(samples)]


@pytest.mark.slow
def test_a_distant_node_is_added_under_steady_writes():
    with SimulatedReplicatedCluster() as cluster:
        leader, new_id = cluster.leader(), cluster.start_joining_node()
        *old, new = cluster.nodes
        for node in old:
            slow_disk(node, 1)
            cluster.delay(node, new, 0.1)
            cluster.delay(new, node, 0.1)
        cluster.advance(2)
        write_steadily(cluster, [leader], 400)
        order(leader, "ADD", new_id)
        assert holds_within(cluster, 5, lambda: new_id in members(leader)["replicas"][0])


def test_a_preferred_leader_with_a_slower_disk_leads_again():
    with SimulatedCluster("--cluster-partitions", "1") as cluster:
        preferred = cluster.leader_of(b"k")
        for node in cluster.nodes:
            slow_disk(node, 30 if node is preferred else 1)
        preferred.kill()
        cluster.wait_ready()
        write_steadily(cluster, [cluster.leader_of(b"k")], 100)
        preferred.launch()
        assert holds_within(cluster, 5, lambda: preferred.machine.led)


@pytest.mark.slow
@both_modes
def test_a_node_that_falls_behind_is_not_ready_until_it_keeps_pace(kind, monkeypatch):
    monkeypatch.setattr("respkv.replication.consensus.progress.IN_FLIGHT_BYTES_MAX", 1000)
    monkeypatch.setattr("respkv.replication.consensus.raft.APPEND_BYTES_MAX", 1000)
    with kind() as cluster:
        leader, slow, healthy = leader_first(cluster)
        slow_disk(slow, 400)
        write_steadily(cluster, [leader], 10, size=1000)
        assert readiness_changes(cluster, slow, 11) == [True, False]
        problems, tolerated = verdict(cluster.nodes)
        assert f"{slow.port} raised alarm lagging" in str(problems)
        assert tolerated == 0
        assert int(slow.info("respkv")["replication_lag_ms"]) > 5000
        assert not slow.machine.led
        if kind is SimulatedReplicatedCluster:
            assert "is lagging" in order(leader, "REMOVE", id_of(healthy))
        slow_disk(slow, 1)
        assert readiness_changes(cluster, slow, 8) == [False, True]
        assert verdict(cluster.nodes) == ([], 1)


@pytest.mark.slow
@pytest.mark.parametrize(("sync_ms", "is_ready"), [(400, True), (1500, False)])
def test_readiness_is_steady_with_a_slow_disk(sync_ms, is_ready):
    with SimulatedReplicatedCluster() as cluster:
        leader, slow, _ = leader_first(cluster)
        slow_disk(slow, sync_ms)
        write_steadily(cluster, [leader], 10)
        cluster.advance(4)
        assert readiness_changes(cluster, slow, 8) == [is_ready]


@both_modes
def test_a_stall_of_all_nodes_leaves_one_ready(kind):
    with kind() as cluster:
        cluster.advance(1)
        for node in cluster.nodes:
            node.pause()
            for peer in cluster.nodes:
                cluster.delay(node, peer, 0.1)
        cluster.advance(3)
        for node in cluster.nodes:
            node.resume()
        for _ in range(50):
            cluster.advance(0.02)
            assert "ready" in map(readiness, cluster.nodes)


@pytest.mark.slow
def test_a_long_script_makes_no_follower_lag():
    with SimulatedReplicatedCluster() as cluster:
        leader, follower, _ = leader_first(cluster)
        leader.connect().sendall(b"INCR n\r\nEVAL 'while true do end' 0\r\n")
        assert readiness_changes(cluster, follower, 5) == [True]


def test_a_lasting_delay_is_lag_and_not_a_difference_of_the_clocks():
    with SimulatedReplicatedCluster() as cluster:
        leader, slow, _ = leader_first(cluster)
        cluster.advance(2)
        cluster.delay(leader, slow, 0.4)
        cluster.advance(6)
        assert 350 < int(slow.info("respkv")["replication_lag_ms"]) < 600
