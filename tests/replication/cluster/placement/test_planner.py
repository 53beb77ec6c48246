"""After any operation, with any nodes down or full, the planner and its steps keep the rules."""

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.base.errors import CommandError
from respkv.replication.cluster.health import DISK_FULL, DISK_STALLED, LAGGING, Health, HealthReport
from respkv.replication.cluster.initial_cluster import COPYSET_PLACEMENT, RING_PLACEMENT
from respkv.replication.cluster.planner import Facts, NodeReport, _Planner, bad_plan, plan_moves
from respkv.replication.cluster.topology import ACTIVE, DRAINED, METADATA
from respkv.replication.consensus.configuration import Configuration
from respkv.replication.consensus.reconfiguration import next_configuration
from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.admin import node_id, replica_holders
from tests.replication.cluster.membership.topologies import member, move_all, topology_of

SIZE = 10
OPERATIONS = {
    "add": lambda topology, _, n: topology.add(member(20 + n, f"z{n % 3}")),
    "drain": lambda topology, node, _: topology.drain(node),
    "remove": lambda topology, node, n: topology.remove(node, is_lost=n % 2 == 0),
    "factor": lambda topology, _, n: topology.set_replication_factor(1 + n % 5),
    "move": lambda topology, node, n: topology.move(n % topology.partitions, node),
    "rebalance": lambda topology, *_: topology.rebalance(),
    "cancel": lambda topology, *_: topology.cancel(),
}
small = st.integers(0, 9)
rounds = st.tuples(
    st.sampled_from(sorted(OPERATIONS)),
    small,
    small,
    st.sets(small, max_size=2),  # the nodes that are down
    st.dictionaries(small, st.integers(0, 3), max_size=4),  # those with room for few replicas
    st.sets(small),  # the groups whose moves finish
)


def facts_of(topology, down=(), room=None):
    reports = {}
    for number in topology.members.keys() - set(down):
        held = [at for at in range(topology.partitions) if number in topology.placements[at].voters]
        free = SIZE * (room or {}).get(number, 1000)
        limits = [free, 10**9] if number % 2 else [10**9, free]
        reports[number] = NodeReport({}, {at: [SIZE, SIZE] for at in held}, limits)
    return Facts(Health(dict.fromkeys(reports, HealthReport())), down, reports)


def margin(voters, up):
    return len(up.intersection(voters)) - len(voters) // 2 - 1


def walk(topology, placement, up):
    """Take a move's steps, check rule 1 at each, and return the voters."""
    now, wanted = Configuration(placement.voters, []), placement.target()
    least = min(margin(now.voters, up), margin(wanted, set(wanted)))
    is_up = up.__contains__
    while step := next_configuration(now, wanted, topology.members, is_up, bool, is_up):
        if up.intersection(now.voters) - set(step.voters):
            assert up.issuperset(step.voters)
        assert margin(step.voters, up) >= least
        now = step
    return now.voters


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(
    st.integers(3, 7),
    st.sampled_from([0, 0, 3, 4]),
    st.sampled_from([RING_PLACEMENT, COPYSET_PLACEMENT]),
    st.lists(rounds, min_size=1, max_size=4),
)
def test_the_rules_hold(nodes, zones, version, history):
    topology = topology_of(nodes, zones, partitions=6, version=version)
    for name, node, argument, down, room, finished in history:
        numbers = sorted(topology.members)
        down = {numbers[at % len(numbers)] for at in down}
        room = {numbers[at % len(numbers)]: count for at, count in room.items()}
        with suppress(CommandError):
            changed = topology.copy()
            OPERATIONS[name](changed, numbers[node % len(numbers)], argument)
            topology = changed
        up, facts = topology.members.keys() - down, facts_of(topology, down, room)
        if any(margin(each.voters, up) < 0 for each in topology.placements.values()):
            continue
        obstacles = plan_moves(topology, facts)
        assert not bad_plan(obstacles)
        again = topology.copy()
        plan_moves(again, facts)
        assert again.plan() == topology.plan()
        for number in topology.members:
            coming = [
                group
                for group, each in topology.moving().items()
                if number in set(each.wanted) - set(each.voters) and group != METADATA
            ]
            assert len(coming) <= (room.get(number, 1000) if number in up else 0)
        for group, placement in topology.placements.items():
            assert (group in obstacles) == topology.is_misplaced(group) or group == METADATA
            voters = walk(topology, placement, up)
            kept = min(len(up.intersection(placement.voters)), topology.replication_factor)
            assert len(up.intersection(voters)) >= kept or group == METADATA
            assert set(voters) == set(placement.target())
            if group % 10 in finished:
                placement.apply_report(placement.config_epoch + 1, voters, list(topology.members))
    topology.cancel()
    if all(
        margin(each.voters, set(topology.members)) >= 0 for each in topology.placements.values()
    ):
        assert not plan_moves(topology, facts_of(topology))
        move_all(topology)
        for partition in range(topology.partitions):
            voters = topology.placements[partition].voters
            assert len(voters) == topology.replicas_due()
            assert set(voters) <= set(topology.active())


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(
    st.integers(3, 7),
    st.sampled_from([0, 0, 3]),
    st.sampled_from(sorted(OPERATIONS)),
    st.tuples(small, small),
    st.dictionaries(st.integers(1, 7), st.sampled_from([DISK_STALLED, DISK_FULL, LAGGING])),
)
def test_no_voter_goes_while_a_less_healthy_one_stays(nodes, zones, name, arguments, conditions):
    topology = topology_of(nodes, zones, partitions=6, version=COPYSET_PLACEMENT)
    with suppress(CommandError):
        OPERATIONS[name](topology, 1 + arguments[0] % nodes, arguments[1])
    health = Health({at: HealthReport([conditions.get(at, "healthy")]) for at in topology.members})
    assert not bad_plan(plan_moves(topology, Facts(health, conditions, {})))
    for placement in topology.placements.values():
        if margin(placement.voters, health.up()) >= 0:
            target = set(placement.target())
            assert (target - set(placement.voters)).isdisjoint(conditions)
            for dropped in set(placement.voters) - target:
                assert all(health.of(dropped).rank <= health.of(at).rank for at in target)


def plant_plan(monkeypatch, choose):
    """Plant a bug in the passes, which then give partition 0 the voters `choose(desired)`."""
    fill = _Planner._fill

    def faulty_fill(planner, group, chosen):
        if group:
            return fill(planner, group, chosen)
        chosen[:] = choose(chosen)
        return None

    monkeypatch.setattr(_Planner, "_fill", faulty_fill)


@pytest.mark.parametrize(
    ("planted", "down", "room", "rule"),
    [
        ([2, 3, 4], [4], {}, "a node that is down"),
        ([2, 3, 4], [], {4: 0}, "a node without room"),
        ([2, 3, 4], [2], {}, "keep one that is down"),
        ([2, 3], [], {}, "too few live replicas"),
        ([1, 2, 4], [], {}, "without a reason"),
    ],
)
def test_a_bad_plan_stops_only_its_own_partition(monkeypatch, planted, down, room, rule):
    topology = topology_of(6)
    topology.placements[0].voters, topology.placements[0].leader = [1, 2, 3], 2
    topology.drain(1)
    plant_plan(monkeypatch, lambda _: planted)
    assert rule in bad_plan(plan_moves(topology, facts_of(topology, down, room)))
    assert topology.placements[0].target() == [1, 2, 3]
    assert topology.plan()["moves"]


@pytest.mark.slow
def test_the_operator_sees_a_bad_plan(monkeypatch):
    with SimulatedCluster("--cluster-partitions", "1", count=4) as cluster:
        cluster.advance(2)
        holders = replica_holders(cluster.nodes[0])[0]
        asked, _, lost = [node for node in cluster.nodes if node_id(node) in holders]
        lost_id = node_id(lost)
        lost.kill()
        cluster.advance(3)
        reason = "the plan for partition 0 would leave too few live replicas; this is a bug"
        with monkeypatch.context() as planted:
            plant_plan(planted, lambda desired: desired[:1])
            assert isinstance(asked.call("RESPKV.MEMBERS", "REMOVE", lost_id), bytes)
            cluster.advance(4)
            assert reason in str(asked.call("RESPKV.MEMBERS", "COPIES", "3"))
            assert replica_holders(asked)[0] == holders - {lost_id}
        for node in cluster.running():
            assert f"move_obstacle:{reason}" in node.call("INFO", "everything").decode()
            assert node.log_text().count(reason) == 1
        monkeypatch.setattr("respkv.server.member.coordination.planning.BAD_PLAN_MS", 0)
        for node in cluster.running():
            wait_until(lambda node=node: reason not in node.call("INFO", "everything").decode())
        wait_until(lambda: len(replica_holders(asked)[0]) == 3)


def test_cancel_keeps_a_finished_drain():
    topology = topology_of(5)
    topology.drain(1)
    move_all(topology)
    topology.drain(2)
    topology.cancel()
    assert [topology.members[number].state for number in (1, 2)] == [DRAINED, ACTIVE]


def test_a_released_placement_stays_as_it_is():
    topology = topology_of(6, zones=2)
    before = topology.encode()
    assert not plan_moves(topology, facts_of(topology, down=[1], room={2: 0}))
    assert topology.encode() == before


def test_a_drain_waits_rather_than_crowd_a_zone():
    topology = topology_of(6, zones=3, version=COPYSET_PLACEMENT)
    topology.drain(1)
    assert "disk space" in str(plan_moves(topology, facts_of(topology, room={4: 0})))
    assert topology.count_zone_violations() == 0
    assert 1 in topology.replica_counts()


def test_a_node_that_was_passed_over_gets_its_share_later():
    topology = topology_of(5, replicas=5, version=COPYSET_PLACEMENT)
    topology.set_replication_factor(3)
    plan_moves(topology, facts_of(topology, down=[5]))
    move_all(topology)
    assert not topology.replica_counts()[5]
    topology.rebalance_if_due()
    assert topology.replica_counts()[5]


def test_only_a_cluster_that_has_lost_nodes_is_under_replicated():
    assert topology_of(2).under_replicated([1, 2]) == 0
    topology = topology_of(3)
    topology.remove(3, is_lost=True)
    move_all(topology)
    assert topology.under_replicated([1, 2]) == topology.partitions


def test_a_drain_keeps_its_replicas_once_too_few_nodes_remain():
    topology = topology_of(4)
    held = topology.replica_counts()[4]
    topology.drain(4)
    topology.remove(3, is_lost=True)
    assert "too few nodes" in str(plan_moves(topology, facts_of(topology)))
    assert topology.replica_counts()[4] == held
