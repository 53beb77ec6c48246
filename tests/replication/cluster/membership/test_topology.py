"""The topology: target placement, leaders' reports, and when a replica may be deleted."""

import random
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.base.errors import CommandError
from respkv.replication.cluster.initial_cluster import InitialCluster
from respkv.replication.cluster.placement.partition import PartitionPlacement, config_epoch_of
from respkv.replication.cluster.placement.ring import RingNode, partitions_for, place
from respkv.replication.cluster.replacements import MemberList, Replacement, joined_node_number
from respkv.replication.cluster.topology import (
    METADATA,
    Topology,
    first_topology,
)
from tests.replication.cluster.membership.topologies import (
    PARTITIONS,
    member,
    move_all,
    topology_of,
)


def test_a_topology_round_trips_through_its_encoding() -> None:
    topology = topology_of(3)
    topology.add(member(9))
    assert Topology.decode(topology.encode()).encode() == topology.encode()
    for text in ("[]", "{}", '{"version":1}'):
        with pytest.raises(ValueError):
            Topology.decode(text)


def test_the_first_topology_has_the_initial_placement() -> None:
    topology = topology_of(5)
    initial = InitialCluster("c", PARTITIONS, 3, [member(number) for number in range(5)])
    assert topology.placement() == initial.placement()
    assert topology.moving() == {}


def test_the_first_topology_keeps_earlier_replacements() -> None:
    initial = InitialCluster("c", PARTITIONS, 3, [member(number) for number in range(3)])
    new = member(8)
    member_list = MemberList(initial, [Replacement(member(1).node_id, new)])
    topology = first_topology(initial, member_list, [1])
    number = joined_node_number(new.node_id)
    assert set(topology.members) == {1, 3, number}
    assert all(set(each.target()) == {1, 3, number} for at, each in topology.placements.items() if at != METADATA)  # fmt: skip
    assert topology.removed == {member(1).node_id: new.node_id}


def test_a_joining_node_gets_its_share_and_a_removed_node_holds_nothing() -> None:
    topology = topology_of(3)
    topology.add(member(9))
    nodes = [RingNode(each.ring_id) for each in topology.members.values()]
    placed = place(nodes, PARTITIONS, 3).voters
    wanted = [topology.placements[partition].target() for partition in range(PARTITIONS)]
    ids = {number: each.ring_id for number, each in topology.members.items()}
    assert [{ids[number] for number in by} for by in wanted] == [set(by) for by in placed]
    move_all(topology)
    topology.remove(1, is_lost=False)
    assert 1 in topology.members  # until its replicas have moved
    move_all(topology)
    assert 1 not in topology.members
    assert not any(1 in each.voters for each in topology.placements.values())
    with pytest.raises(CommandError, match="was removed"):
        topology.add(member(0))


@pytest.mark.slow
def test_a_join_moves_little_more_than_the_new_nodes_share() -> None:
    rng = random.Random(1)
    ratios = []
    for _ in range(100):
        count = rng.randint(3, 60)
        members = [member(rng.getrandbits(160)) for _ in range(count + 1)]
        initial = InitialCluster("c", partitions_for(count), 3, members[:-1])
        topology = first_topology(initial, MemberList(initial, []), [1, 2, 3])
        topology.add(members[-1])
        moved = sum(map(len, topology.plan()["moves"].values()))
        ratios.append(moved / (initial.partitions * 3 / len(members)))
    assert 0.9 <= sum(ratios) / len(ratios) <= 1.1
    assert max(ratios) <= 2.1


def test_a_joining_node_leads_its_share_and_other_leaders_stay() -> None:
    topology = topology_of(20, partitions=256)
    topology.choose_leaders()
    before = topology.placement()[1]
    topology.add(member(99))
    topology.choose_leaders()
    after = topology.placement()[1]
    number = topology.number_of(member(99).node_id)
    led = Counter(after)
    assert led[number] >= 256 // 21 - 1
    assert max(led.values()) - min(led.values()) <= 3
    assert all(leader in topology.placements[at].target() for at, leader in enumerate(after))
    changed = [at for at in range(256) if before[at] != after[at]]
    others = [at for at in changed if number not in topology.placements[at].target()]
    assert others == []


def test_replicas_stay_in_distinct_zones_after_scaling_out() -> None:
    topology = topology_of(3, zones=3)
    for number in range(3, 7):
        topology.add(member(number, f"z{number % 3}"))
        move_all(topology)
    assert topology.count_zone_violations() == 0


def test_fewer_nodes_than_the_replication_factor_are_refused() -> None:
    topology = topology_of(3)
    for leave in (lambda: topology.remove(1, is_lost=False), lambda: topology.drain(1)):
        with pytest.raises(
            CommandError, match="only 2 nodes would remain for a replication factor of 3"
        ):
            leave()
    with pytest.raises(CommandError, match="must be between 1 and 3,"):
        topology.set_replication_factor(4)
    topology.set_replication_factor(2)
    topology.remove(1, is_lost=False)


def test_cancelled_moves_leave_replicas_in_place() -> None:
    topology = topology_of(4)
    topology.drain(2)
    assert topology.moving()
    topology.cancel()
    assert topology.moving() == {}
    assert topology.members[2].state == "holding"


def test_a_cancelled_move_is_pending_until_the_leader_reports() -> None:
    topology = topology_of(4)
    place = topology.placements[0]
    topology.move(0, next(number for number in topology.members if number not in place.voters))
    topology.cancel()
    assert place.may_move
    place.apply_report(place.config_epoch + 1, place.voters, list(topology.members))
    assert not place.may_move


def test_a_replica_moves_within_its_zone() -> None:
    topology = topology_of(6, zones=3)
    target = topology.placements[0].target()
    to = next(number for number in topology.members if number not in target)
    left = topology.move(0, to)
    assert topology.members[left].member.zone == topology.members[to].member.zone
    assert topology.move(0, to) == 0  # the move is already in flight
    move_all(topology)
    with pytest.raises(CommandError, match="has, or will have, a replica"):
        topology.move(0, to)


def test_a_stale_report_is_ignored() -> None:
    placement = PartitionPlacement([1, 2, 3], 50, [1, 2, 4], {4: 0})
    placement.apply_report(40, [1, 2, 5], [1, 2, 3, 4, 5])
    assert (placement.voters, placement.wanted) == ([1, 2, 3], [1, 2, 4])


def test_a_node_removed_while_joining_leaves_although_it_already_votes() -> None:
    topology = topology_of(3)
    topology.add(member(9))
    (new_number,) = set(topology.members) - {1, 2, 3}
    new_voters = [each.target() for each in topology.placements.values()]
    topology.remove(new_number, is_lost=False)
    for each, voters in zip(topology.placements.values(), new_voters, strict=True):
        each.apply_report(
            each.config_epoch + 10, voters, list(topology.members)
        )  # sent before the removal
    for _ in range(2):
        move_all(topology)
    assert sorted(topology.members) == [1, 2, 3]
    assert topology.moving() == {}


def test_a_replica_is_deleted_only_after_the_leader_releases_it() -> None:
    placement = PartitionPlacement([1, 2, 3], 10)
    placement.set_target([1, 2, 4])
    placement.set_target([1, 2, 3])  # 4 may be a learner by now, or even a voter
    assert placement.others == {4: 0}
    placement.apply_report(30, [1, 2, 3], [1, 2, 3, 4])
    assert placement.others == {4: 30}
    placement.set_target(
        [1, 2, 4]
    )  # node 4 is wanted again, but must first delete its released replica
    assert not placement.holds(4)
    placement.apply_deletion(4, 20)  # a stale report
    assert not placement.holds(4)
    placement.apply_deletion(4, 30)
    assert placement.holds(4)


def test_a_released_replica_that_is_wanted_again_counts_only_after_its_deletion() -> None:
    partition = topology_of(3).placements[0]
    partition.others[4] = released = config_epoch_of(1, 7)
    partition.set_target([1, 2, 4])
    assert not partition.holds(4)
    partition.apply_deletion(4, released)
    assert partition.holds(4)


def test_a_learner_is_not_released_and_a_former_learner_is_released_again() -> None:
    members = [1, 2, 3, 4]
    placement = PartitionPlacement([1, 2, 3], config_epoch_of(1, 10), others={4: 0})
    placement.apply_report(config_epoch_of(1, 20), [1, 2, 3], members, learners=[4])
    assert placement.others == {4: 0}
    placement.apply_report(config_epoch_of(1, 21), [1, 2, 3], members)
    placement.apply_report(
        config_epoch_of(2, 30), [1, 2, 3], members, learners=[4]
    )  # from an older topology
    assert placement.others == {4: config_epoch_of(1, 21)}
    placement.apply_report(config_epoch_of(2, 31), [1, 2, 3], members)
    assert placement.others == {4: config_epoch_of(2, 31)}


@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(st.lists(st.tuples(st.integers(0, 5), st.integers(0, 9)), max_size=12))
def test_any_admin_requests_preserve_the_replication_factor(
    requests: list[tuple[int, int]],
) -> None:
    topology = topology_of(4)
    for kind, number in requests:
        chosen = sorted(topology.members)[number % len(topology.members)]
        calls = (
            lambda number=number: topology.add(member(20 + number)),
            lambda chosen=chosen: topology.remove(chosen, is_lost=False),
            lambda chosen=chosen: topology.remove(chosen, is_lost=True),
            lambda chosen=chosen: topology.drain(chosen),
            lambda number=number, chosen=chosen: topology.move(number, chosen),
            topology.cancel,
        )
        try:
            calls[kind]()
        except CommandError:
            continue
        if number % 2:
            move_all(topology)
        topology.choose_leaders()
        leaders = topology.placement()[1]
        assert all(leader in topology.placements[at].target() for at, leader in enumerate(leaders))
    topology.cancel()
    topology.rebalance()
    move_all(topology)
    for partition in range(PARTITIONS):
        voters = topology.placements[partition].voters
        assert len(set(voters)) == min(3, len(topology.active()))
        assert set(voters) <= set(topology.members)
