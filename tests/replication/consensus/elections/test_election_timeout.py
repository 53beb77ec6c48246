"""Election timeouts other than the default, also when the members of a group disagree on them."""

import itertools

import pytest

from respkv.replication.consensus.election_timer import (
    ELECTION_TIMEOUT_TICKS,
    PROMISE_TICKS,
    TICK_MS,
)
from respkv.replication.consensus.messages import PRE_VOTE, TIMEOUT_NOW
from respkv.replication.consensus.raft import FOLLOWER, LEADER
from respkv.replication.consensus.restrictions import STOPPING
from tests.replication.consensus.group import Group

LONG = 50


def group_with(*timeouts: int) -> Group:
    """Return a group that member 1 leads, with these election timeouts in ticks."""
    group = Group(len(timeouts))
    group.elect(1)
    for number, ticks in enumerate(timeouts, 1):
        group[number].set_election_timeout(ticks)
    return group


def ticks_until_another_leads(group: Group) -> int:
    for ticks in range(1, 10 * LONG):
        group[2].tick()
        group[3].tick()
        group.settle()
        if LEADER in (group[2].role, group[3].role):
            return ticks
    raise AssertionError("no election")


def test_followers_wait_the_whole_timeout_for_a_silent_leader() -> None:
    group = group_with(LONG, LONG, LONG)
    group.cut(1)
    group[3].restrict(STOPPING)
    assert LONG <= ticks_until_another_leads(group) <= 2 * LONG


def test_one_follower_with_a_short_timeout_cannot_depose_the_leader_early() -> None:
    group = group_with(LONG, ELECTION_TIMEOUT_TICKS, LONG)
    group.cut(1)
    assert LONG <= ticks_until_another_leads(group) <= LONG + 2 * ELECTION_TIMEOUT_TICKS


def test_a_leader_without_a_quorum_steps_down_by_its_own_timeout() -> None:
    group = group_with(LONG, LONG, LONG)
    group.cut(1)
    group.settle_with_ticks(1, LONG - 1)
    assert group[1].role == LEADER
    group.settle_with_ticks(1, LONG + 1)
    assert group[1].role == FOLLOWER


def test_a_refused_connection_starts_an_election_at_once() -> None:
    group = group_with(LONG, LONG, LONG)
    group.cut(1)
    group[2].leader_lost()
    group[3].leader_lost()
    assert ticks_until_another_leads(group) == 1


def test_a_voter_without_a_leader_repeats_its_pre_vote_at_the_minimum_timeout() -> None:
    group = group_with(LONG, LONG, LONG)
    group[2].start_pre_vote()
    group.drop(PRE_VOTE)
    for _ in range(2 * ELECTION_TIMEOUT_TICKS):
        group[2].tick()
    assert group.drop(PRE_VOTE, sender=2)


def test_a_leadership_transfer_may_take_the_whole_timeout() -> None:
    group = group_with(LONG, LONG, LONG)
    group[1].transfer(2)
    assert group.drop(TIMEOUT_NOW)
    group.settle_with_ticks(1, LONG - 1)
    assert group[1].is_transferring
    group.settle_with_ticks(1, 1)
    assert not group[1].is_transferring


@pytest.mark.parametrize("timeouts", [*itertools.product((ELECTION_TIMEOUT_TICKS, LONG), repeat=3)])
def test_no_mix_of_timeouts_elects_a_leader_within_a_lease(timeouts: tuple[int, ...]) -> None:
    group = group_with(*timeouts)
    group[1].use_lease()
    group[1].read_index(5000)
    group.settle()
    assert group[1].read_rounds.lease_from_ms == 5000
    group.cut(1)
    group[2].leader_lost()
    group[3].leader_lost()
    group[3].restrict(STOPPING)
    ticks = ticks_until_another_leads(group)
    assert ticks == PROMISE_TICKS
    assert (ticks - 1) * TICK_MS > group[1].lease_ms  # the first tick may come at once
