"""No operation counts on a node that is reachable but cannot store the log."""

import pytest

from respkv.replication.consensus.progress import IN_FLIGHT_BYTES_MAX
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.replication.cluster.failover.test_health import leader_first, verdict
from tests.replication.cluster.health.faults import (
    cut_link,
    fill_disk,
    hang,
    holds_within,
    write_all,
)
from tests.replication.cluster.membership.test_adverse_moves import order
from tests.replication.cluster.repair.test_repair import id_of, members

FIVE = "--cluster-partitions", "5"


def row(asked, node):
    return next((each for each in members(asked)["members"] if each["id"] == id_of(node)), None)


@pytest.mark.slow
@pytest.mark.parametrize(("fault", "cause"), [(hang, "hung disk"), (fill_disk, "no disk space")])
def test_only_the_failed_node_of_three_can_be_removed(fault, cause):
    with SimulatedReplicatedCluster() as cluster:
        leader, failed, healthy = leader_first(cluster)
        fault(cluster, failed)
        assert "vote" not in row(leader, failed)["abilities"]
        assert verdict(cluster.nodes)[1] == 0
        assert cause in order(leader, "REMOVE", id_of(healthy))
        assert order(leader, "REMOVE", id_of(failed))["leaving"]
        assert holds_within(cluster, 15, lambda: len(members(leader)["members"]) == 2)
        assert leader.call("INCR", "n") == 1


def test_a_removal_does_not_leave_the_quorum_to_a_cut_link():
    with SimulatedReplicatedCluster() as cluster:
        leader, *followers = leader_first(cluster)
        cut_link(cluster, *followers)
        cluster.advance(6)
        assert verdict(cluster.nodes)[1] == 0
        assert {node.info("respkv")["failures_tolerated"] for node in cluster.nodes} == {"0"}
        assert "lost a link" in order(leader, "REMOVE", id_of(leader))


@pytest.mark.slow
@pytest.mark.parametrize("kind", [SimulatedCluster, SimulatedReplicatedCluster])
def test_the_node_that_reaches_both_ends_of_a_cut_link_leads(kind):
    with kind() as cluster:
        leader, cut, other = leader_first(cluster)
        cut_link(cluster, leader, cut)
        cluster.advance(8)
        assert leader.machine.led == cut.machine.led == []
        terms = list(other.machine.member.view.terms)
        cluster.advance(5)
        assert other.machine.member.view.terms == terms
        assert [node.info("respkv")["ready"] for node in cluster.nodes] == ["1"] * 3


@pytest.mark.slow
def test_a_lower_replication_factor_drops_hung_replicas_first():
    with SimulatedCluster(*FIVE, "--cluster-replication-factor", "5", count=5) as cluster:
        asked, hung = cluster.nodes[0], cluster.nodes[3:]
        for node in hung:
            hang(cluster, node)
        assert order(asked, "COPIES", "3")["moves"]
        assert holds_within(cluster, 5, lambda: not any(row(asked, at)["copies"] for at in hung))
        write_all(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("fault", [hang, fill_disk])
def test_replicas_that_cannot_store_the_log_are_rebuilt(fault):
    with SimulatedCluster(*FIVE, "--cluster-repair-after", "2", count=4) as cluster:
        asked, *_, failed = cluster.nodes
        fault(cluster, failed)
        assert holds_within(cluster, 15, lambda: not row(asked, failed)["copies"])
        cluster.advance(4)
        assert verdict(cluster.nodes)[1] == 1
        assert not row(asked, failed)["coming"]


@pytest.mark.slow
def test_a_drain_avoids_a_hung_disk():
    with SimulatedCluster(*FIVE, count=5) as cluster:
        asked, drained, *_, hung = cluster.nodes
        hang(cluster, hung)
        assert id_of(hung) not in str(order(asked, "DRAIN", id_of(drained))["moves"])
        assert holds_within(cluster, 5, lambda: not row(asked, drained)["copies"])
        write_all(cluster)


def test_sentinel_offers_no_hung_follower():
    with SimulatedReplicatedCluster() as cluster:
        leader, hung, healthy = leader_first(cluster)
        hang(cluster, hung)
        replicas = leader.call("SENTINEL", "REPLICAS", "mymaster")
        flags = {int(each[5]): each[9] for each in replicas}
        assert flags == {hung.port: b"slave,s_down,disconnected", healthy.port: b"slave"}
        healthy.kill()
        cluster.advance(0.5)
        assert "NOQUORUM" in str(leader.call("SENTINEL", "CKQUORUM", "mymaster"))
        assert "NOGOODSLAVE" in str(leader.call("SENTINEL", "FAILOVER", "mymaster"))


@pytest.mark.slow
def test_an_idle_node_notices_that_its_disk_hangs_and_that_it_works_again():
    with SimulatedReplicatedCluster() as cluster:
        leader, hung, _ = leader_first(cluster)
        cluster.advance(2)
        hung.hang_disk(8)
        assert holds_within(cluster, 7, lambda: row(leader, hung)["condition"] == "disk_stalled")
        assert holds_within(cluster, 7, lambda: row(leader, hung)["condition"] == "healthy")
        assert hung.call("INCR", "n") == 1


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["always", "everysec"])
def test_a_removal_does_not_leave_the_quorum_to_a_disk_that_hung_while_idle(policy):
    with SimulatedReplicatedCluster("--appendfsync", policy) as cluster:
        leader, hung, healthy = leader_first(cluster)
        cluster.advance(2)
        hung.hang_disk(3600)
        assert order(leader, "REMOVE", id_of(healthy))["leaving"]
        cluster.advance(3)
        assert leader.call("INCR", "n") == 1


@pytest.mark.parametrize(("fault", "cause"), [(hang, "hung disk"), (fill_disk, "no disk space")])
def test_a_node_that_cannot_lead_refuses_a_failover(fault, cause):
    with SimulatedCluster("--cluster-partitions", "1") as cluster:
        failed = next(node for node in cluster.nodes if not node.machine.led)
        fault(cluster, failed)
        assert cause in str(failed.call("CLUSTER", "FAILOVER"))


@pytest.mark.slow
def test_a_joining_node_whose_disk_fills_is_not_ready_until_it_has_caught_up():
    with SimulatedReplicatedCluster() as cluster:
        leader = cluster.leader()
        cluster.use_default_page_limits()
        write_all(cluster, 30_000)
        node_id = cluster.start_joining_node()
        cluster.advance(2)
        new, disk = cluster.nodes[-1], cluster.nodes[-1].machine.disk
        capacity, disk.capacity = disk.capacity, disk.used + 50_000
        order(leader, "ADD", node_id)
        cluster.advance(2)
        # Up to this much waits for the disk in the node's memory, from which it can serve.
        assert leader.call("SET", "large", bytes(IN_FLIGHT_BYTES_MAX)) == b"OK"
        write_all(cluster)
        cluster.advance(4)
        assert new.info("respkv")["ready"] == "0"
        disk.capacity = capacity
        assert holds_within(cluster, 15, lambda: row(leader, new)["copies"])
        assert new.info("respkv")["ready"] == "1"
