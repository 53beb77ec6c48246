"""What automatic repair moves, and when it holds back."""

import pytest

from respkv.replication.cluster.health import Health, HealthReport
from respkv.replication.cluster.planner import Facts, NodeReport, plan_moves
from respkv.replication.cluster.repair.plan import RepairPlan
from respkv.replication.cluster.topology import ACTIVE, DRAINED, METADATA
from tests.replication.cluster.membership.topologies import member, move_all, topology_of

AFTER_MS = 600_000


def placed(nodes, **options):
    topology = topology_of(nodes, **options)
    topology.upgrade_placement()
    topology.rebalance()
    move_all(topology)
    return topology


def reports_of(topology, *down, room=(1000, 1000), down_ms=AFTER_MS):
    def sizes(number):
        held = [at for at in range(topology.partitions) if number in topology.placements[at].voters]
        return {partition: [10, 10] for partition in held}

    return {
        number: NodeReport(dict.fromkeys(down, down_ms), sizes(number), list(room))
        for number in topology.members
        if number not in down
    }


def facts_of(reports, failed=()):
    return Facts(Health(dict.fromkeys(reports, HealthReport())), failed, reports)


def plan(topology, *down, returned=(), **options):
    facts = facts_of(reports_of(topology, *down, **options))
    return RepairPlan(topology, facts, AFTER_MS, list(returned))


def repaired(nodes):
    topology = plan(placed(nodes), 1).topology
    move_all(topology)
    return topology


def targets(topology):
    return {number for each in topology.placements.values() for number in each.target()}


def destinations(topology):
    return {
        at for each in topology.moving().values() for at in each.wanted if at not in each.voters
    }


@pytest.mark.parametrize(("nodes", "zones"), [(4, 0), (5, 0), (6, 3), (9, 3), (8, 4), (12, 0)])
def test_only_the_lost_replicas_move_and_zones_stay_apart(nodes, zones):
    before = placed(nodes, zones=zones)
    for lost in before.members:
        assert not plan(before, lost, down_ms=AFTER_MS - 1).topology.moving()
        after = plan(before, lost).topology
        for group, each in after.placements.items():
            assert set(each.voters) - set(each.target()) == {lost} & set(each.voters)
            assert len(each.target()) == 3 or group == METADATA
        assert after.count_zone_violations() == 0


@pytest.mark.parametrize(
    ("topology", "down", "room", "reason"),
    [
        ({"nodes": 3}, [1], (1000, 1000), "too few nodes"),
        ({"nodes": 5}, [1], (19, 1000), "maxmemory"),  # each has room for one replica
        ({"nodes": 5}, [1], (1000, 19), "disk space"),
        ({"nodes": 5, "replicas": 2}, [1], (1000, 1000), "no quorum"),
        ({"nodes": 6}, [1, 4], (1000, 1000), "2 of 6 nodes"),
        ({"nodes": 9, "zones": 3}, [1, 4, 8], (1000, 1000), "3 of 9 nodes"),
    ],
)
def test_repair_is_held_back(topology, down, room, reason):
    held = plan(placed(**topology), *down, room=room)
    assert not held.topology.moving()
    assert all(reason in held.reasons[number] for number in down)


@pytest.mark.parametrize(("nodes", "zones"), [(8, 4), (9, 3), (5, 3)])
def test_a_whole_zone_is_repaired_node_by_node(nodes, zones):
    topology = placed(nodes, zones=zones)
    lost = [at for at, each in topology.members.items() if each.member.zone == "z2"]
    for _ in lost:
        topology = plan(topology, *lost).topology
        move_all(topology)
    assert targets(topology).isdisjoint(lost)
    assert not topology.under_replicated(targets(topology))
    assert topology.count_zone_violations() == 0


def test_until_a_repair_is_due_the_advice_is_to_start_the_node():
    assert plan(placed(3), 1, down_ms=5_000).reasons[1].endswith("; start the node")
    assert plan(placed(3), 1).reasons[1].endswith("start the node, or add a node")


@pytest.mark.parametrize("nodes", [4, 5])
def test_a_replica_beyond_the_replication_factor_needs_no_spare_node(nodes):
    topology = placed(nodes, replicas=nodes)
    topology.set_replication_factor(3)
    topology.cancel()
    for lost in range(nodes, 3, -1):
        topology = plan(topology, *range(lost, nodes + 1)).topology
        assert targets(topology) == set(range(1, lost))
        move_all(topology)
    assert "too few nodes" in plan(topology, *range(3, nodes + 1)).reasons[3]


def test_one_node_that_reaches_it_prevents_repair_and_one_that_restarted_does_not():
    topology = placed(5)
    reports = reports_of(topology, 1)
    reports[2].down_ms[1] = 0
    assert RepairPlan(topology, facts_of(reports), AFTER_MS, []).topology.repaired
    del reports[2].down_ms[1]
    assert not RepairPlan(topology, facts_of(reports), AFTER_MS, []).topology.repaired


def test_a_second_failure_is_avoided_as_a_destination_and_repaired_afterwards():
    topology = plan(placed(12, zones=3), 1).topology
    second = min(destinations(topology) & {4, 7, 10})
    during = plan(topology, 1, second)
    assert list(during.topology.repaired) == [1]
    down = [1, second]
    plan_moves(during.topology, facts_of(reports_of(topology, *down), down))
    assert second not in destinations(during.topology)
    move_all(during.topology)
    assert targets(plan(during.topology, 1, second).topology).isdisjoint([1, second])


def test_a_node_that_is_back_takes_over_if_no_other_can():
    assert targets(plan(repaired(4), 2, returned=[1]).topology) == {1, 3, 4}


def test_the_unfinished_repair_of_a_node_that_is_back_gives_way_to_a_lost_node():
    topology = plan(placed(4), 1).topology  # it needs all three other nodes
    after = plan(topology, 2, returned=[1]).topology
    assert (list(after.repaired), targets(after)) == ([2], {1, 3, 4})


def test_a_share_waits_while_another_node_is_down():
    assert not plan(repaired(5), 2, returned=[1], down_ms=1).topology.moving()


def test_an_operators_drain_is_never_undone():
    topology = repaired(5)
    assert 1 in targets(plan(topology, returned=[1]).topology)
    topology.drain(1)
    assert 1 not in targets(plan(topology, returned=[1]).topology)


def test_cancel_stops_a_running_repair_and_keeps_a_finished_one():
    running, finished = plan(placed(5), 1).topology, repaired(5)
    running.cancel()
    finished.cancel()
    assert (running.members[1].state, running.repaired, running.moving()) == (ACTIVE, {}, {})
    assert (finished.members[1].state, list(finished.repaired)) == (DRAINED, [1])


def test_the_replacement_of_a_repaired_node_gets_a_share():
    topology = repaired(5)
    topology.replace(1, member(9))
    assert topology.number_of(member(9).node_id) in targets(topology)
    assert not topology.repaired
