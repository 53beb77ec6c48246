"""The register: what operators want, what leaders tell, and which copies may be deleted."""

import random
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.cluster.initial_cluster import Genesis, Member
from respkv.cluster.replacements import Replacement, Roster, newcomer_number
from respkv.cluster.ring import RingNode, partitions_for, place
from respkv.cluster.topology import METADATA, Place, Register, first_register, stamp_of
from respkv.errors import CommandError

PARTITIONS = 16


def member(number: int, zone: str = "") -> Member:
    return Member(f"{number:040x}", "", 7000 + number, 17000 + number, zone, f"h{number}")


def register_of(
    nodes: int, zones: int = 0, copies: int = 3, partitions: int = PARTITIONS
) -> Register:
    members = [member(number, f"z{number % zones}" if zones else "") for number in range(nodes)]
    genesis = Genesis("c", partitions, copies, members)
    return first_register(genesis, Roster(genesis, []), list(range(1, min(nodes, 3) + 1)))


def move_all(register: Register) -> None:
    """Everybody does at once what the register wants."""
    for each in register.places.values():
        each.take_told(each.stamp + 10, each.target(), list(register.members))
        for number, released in list(each.others.items()):
            each.take_deleted(number, released)
    register.settle()


def test_it_is_read_as_it_was_written() -> None:
    register = register_of(3)
    register.add(member(9))
    assert Register.decode(register.encode()).encode() == register.encode()
    for text in ("[]", "{}", '{"version":1}'):
        with pytest.raises(ValueError):
            Register.decode(text)


def test_a_cluster_begins_where_its_genesis_places_it() -> None:
    register = register_of(5)
    genesis = Genesis("c", PARTITIONS, 3, [member(number) for number in range(5)])
    assert register.placement() == genesis.placement()
    assert register.moving() == {}


def test_who_was_replaced_before_there_was_a_register_stays_replaced() -> None:
    genesis = Genesis("c", PARTITIONS, 3, [member(number) for number in range(3)])
    new = member(8)
    roster = Roster(genesis, [Replacement(member(1).node_id, new)])
    register = first_register(genesis, roster, [1])
    number = newcomer_number(new.node_id)
    assert set(register.members) == {1, 3, number}
    assert all(set(each.target()) == {1, 3, number} for at, each in register.places.items() if at != METADATA)  # fmt: skip
    assert register.gone == {member(1).node_id: new.node_id}


def test_a_newcomer_gets_its_share_and_the_leaver_keeps_nothing() -> None:
    register = register_of(3)
    register.add(member(9))
    nodes = [RingNode(each.ring_id) for each in register.members.values()]
    placed = place(nodes, PARTITIONS, 3).voters
    wanted = [register.places[partition].target() for partition in range(PARTITIONS)]
    ids = {number: each.ring_id for number, each in register.members.items()}
    assert [{ids[number] for number in by} for by in wanted] == [set(by) for by in placed]
    move_all(register)
    register.remove(1, is_lost=False)
    assert 1 in register.members  # until others have its copies
    move_all(register)
    assert 1 not in register.members
    assert not any(1 in each.voters for each in register.places.values())
    with pytest.raises(CommandError, match="was removed"):
        register.add(member(0))


def test_a_join_moves_little_more_than_the_newcomers_share() -> None:
    chance = random.Random(1)
    ratios = []
    for _ in range(100):
        count = chance.randint(3, 60)
        members = [member(chance.getrandbits(160)) for _ in range(count + 1)]
        genesis = Genesis("c", partitions_for(count), 3, members[:-1])
        register = first_register(genesis, Roster(genesis, []), [1, 2, 3])
        register.add(members[-1])
        moved = sum(map(len, register.plan()["moves"].values()))
        ratios.append(moved / (genesis.partitions * 3 / len(members)))
    assert 0.9 <= sum(ratios) / len(ratios) <= 1.1
    assert max(ratios) <= 2.1


def test_a_newcomer_leads_its_share_and_other_leaders_stay() -> None:
    register = register_of(20, partitions=256)
    register.choose_leaders()
    before = register.placement()[1]
    register.add(member(99))
    register.choose_leaders()
    after = register.placement()[1]
    number = register.number_of(member(99).node_id)
    led = Counter(after)
    assert led[number] >= 256 // 21 - 1
    assert max(led.values()) - min(led.values()) <= 3
    assert all(leader in register.places[at].target() for at, leader in enumerate(after))
    changed = [at for at in range(256) if before[at] != after[at]]
    others = [at for at in changed if number not in register.places[at].target()]
    assert others == []


def test_zones_are_kept_apart_after_growing() -> None:
    register = register_of(3, zones=3)
    for number in range(3, 7):
        register.add(member(number, f"z{number % 3}"))
        move_all(register)
    assert register.crowded() == 0


def test_what_would_leave_too_few_copies_is_refused() -> None:
    register = register_of(3)
    for leave in (lambda: register.remove(1, is_lost=False), lambda: register.drain(1)):
        with pytest.raises(CommandError, match="there would be 2 nodes for 3 copies"):
            leave()
    with pytest.raises(CommandError, match="do not fit on 3 nodes"):
        register.set_copies(4)
    register.set_copies(2)
    register.remove(1, is_lost=False)


def test_moves_that_are_cancelled_leave_everything_where_it_is() -> None:
    register = register_of(4)
    register.drain(2)
    assert register.moving()
    register.cancel()
    assert register.moving() == {}
    assert register.members[2].duty == "holding"


def test_a_cancelled_move_is_not_over_until_its_leader_has_told_how_far_it_got() -> None:
    register = register_of(4)
    place = register.places[0]
    register.move(0, next(number for number in register.members if number not in place.voters))
    register.cancel()
    assert place.may_move
    place.take_told(place.stamp + 1, place.voters, list(register.members))
    assert not place.may_move


def test_one_copy_moves_within_its_zone() -> None:
    register = register_of(6, zones=3)
    target = register.places[0].target()
    to = next(number for number in register.members if number not in target)
    left = register.move(0, to)
    assert register.members[left].member.zone == register.members[to].member.zone
    assert register.move(0, to) == 0  # it is on its way
    move_all(register)
    with pytest.raises(CommandError, match="has, or will have, a copy"):
        register.move(0, to)


def test_an_old_leader_says_nothing_new() -> None:
    there = Place([1, 2, 3], 50, [1, 2, 4], {4: 0})
    there.take_told(40, [1, 2, 5], [1, 2, 3, 4, 5])
    assert (there.voters, there.wanted) == ([1, 2, 3], [1, 2, 4])


def test_who_is_removed_at_once_leaves_although_some_partitions_have_taken_it_in() -> None:
    register = register_of(3)
    register.add(member(9))
    (newcomer,) = set(register.members) - {1, 2, 3}
    taken_in = [each.target() for each in register.places.values()]
    register.remove(newcomer, is_lost=False)
    for each, voters in zip(register.places.values(), taken_in, strict=True):
        each.take_told(each.stamp + 10, voters, list(register.members))  # of before the order
    for _ in range(2):
        move_all(register)
    assert sorted(register.members) == [1, 2, 3]
    assert register.moving() == {}


def test_a_copy_is_deleted_only_after_the_leader_has_let_it_go() -> None:
    there = Place([1, 2, 3], 10)
    there.want([1, 2, 4])
    there.want([1, 2, 3])  # 4 may be a learner by now, or even a voter
    assert there.others == {4: 0}
    there.take_told(30, [1, 2, 3], [1, 2, 3, 4])
    assert there.others == {4: 30}
    there.want([1, 2, 4])  # it comes back, but not with what it is about to delete
    assert not there.holds(4)
    there.take_deleted(4, 20)  # an old message
    assert not there.holds(4)
    there.take_deleted(4, 30)
    assert there.holds(4)


def test_a_released_replica_that_is_wanted_again_counts_only_after_its_deletion() -> None:
    partition = register_of(3).places[0]
    partition.others[4] = released = stamp_of(1, 7)
    partition.want([1, 2, 4])
    assert not partition.holds(4)
    partition.take_deleted(4, released)
    assert partition.holds(4)


def test_who_learns_is_not_released_and_who_has_learnt_again_is_released_anew() -> None:
    members = [1, 2, 3, 4]
    there = Place([1, 2, 3], stamp_of(1, 10), others={4: 0})
    there.take_told(stamp_of(1, 20), [1, 2, 3], members, learners=[4])
    assert there.others == {4: 0}
    there.take_told(stamp_of(1, 21), [1, 2, 3], members)
    there.take_told(stamp_of(2, 30), [1, 2, 3], members, learners=[4])  # by an older register
    assert there.others == {4: stamp_of(1, 21)}
    there.take_told(stamp_of(2, 31), [1, 2, 3], members)
    assert there.others == {4: stamp_of(2, 31)}


@settings(max_examples=40, deadline=None)
@given(st.lists(st.tuples(st.integers(0, 5), st.integers(0, 9)), max_size=12))
def test_after_any_orders_each_partition_has_its_copies(orders: list[tuple[int, int]]) -> None:
    register = register_of(4)
    for kind, number in orders:
        chosen = sorted(register.members)[number % len(register.members)]
        calls = (
            lambda number=number: register.add(member(20 + number)),
            lambda chosen=chosen: register.remove(chosen, is_lost=False),
            lambda chosen=chosen: register.remove(chosen, is_lost=True),
            lambda chosen=chosen: register.drain(chosen),
            lambda number=number, chosen=chosen: register.move(number, chosen),
            register.cancel,
        )
        try:
            calls[kind]()
        except CommandError:
            continue
        if number % 2:
            move_all(register)
        register.choose_leaders()
        leaders = register.placement()[1]
        assert all(leader in register.places[at].target() for at, leader in enumerate(leaders))
    register.cancel()
    register.rebalance()
    move_all(register)
    for partition in range(PARTITIONS):
        voters = register.places[partition].voters
        assert len(set(voters)) == min(3, len(register.members))
        assert set(voters) <= set(register.members)
