"""Membership changes (thesis, chapter 4): learners, replacement and joint consensus."""

import pytest

from respkv.base.errors import InvariantViolation, NotReady
from respkv.replication.consensus.configuration import Configuration, decode_configuration
from respkv.replication.consensus.election_timer import ELECTION_TIMEOUT_TICKS
from respkv.replication.consensus.messages import PRE_VOTE, TIMEOUT_NOW, VOTE, Message
from respkv.replication.consensus.raft import FOLLOWER, LEADER
from tests.replication.consensus.group import Group

DEAD, NEW = 3, 4


def change(group: Group, leader: int, voters: list[int], learners: list[int]) -> None:
    group[leader].propose_configuration(Configuration(voters, learners))
    group.settle_with_ticks(leader, 2)


@pytest.fixture(name="group")
def three_and_a_spare() -> Group:
    group = Group(3, spares=1)
    group.elect(1)
    group.propose(1)
    group.settle()
    return group


def test_a_dead_member_is_replaced(group: Group) -> None:
    group.cut(DEAD)
    change(group, 1, [1, 2, DEAD], [NEW])
    assert group[1].has_caught_up(NEW)
    change(group, 1, [1, 2], [NEW])
    change(group, 1, [1, 2, NEW], [])
    assert [group[number].voters for number in (1, 2, NEW)] == [[1, 2, NEW]] * 3
    group.cut(2)  # the quorum now needs the new voter
    entry = group.propose(1, b"kept")
    group.settle_with_ticks(1, 2)
    assert group[1].commit_index == entry.index
    assert group.members[NEW].applied[-1].payload == b"kept"


def test_a_new_member_can_lead_once_it_is_a_voter(group: Group) -> None:
    group.cut(DEAD)
    change(group, 1, [1, 2, DEAD], [NEW])
    change(group, 1, [1, 2], [NEW])
    change(group, 1, [1, 2, NEW], [])
    group[1].transfer(NEW)
    group.settle()
    assert group.leaders() == [NEW]


def test_a_learner_neither_counts_nor_campaigns_nor_leads(group: Group) -> None:
    change(group, 1, [1, 2, DEAD], [NEW])
    group.cut(2, DEAD)
    entry = group.propose(1)
    group.settle()
    assert group[NEW].last_index == entry.index
    assert group[1].commit_index < entry.index
    number = group[1].read_index()
    group.settle()
    assert number not in [confirmed for confirmed, _ in group.members[1].reads]
    group[1].transfer(NEW)
    group.settle()
    assert group.leaders() == [1]
    for _ in range(4 * ELECTION_TIMEOUT_TICKS):
        group[NEW].tick()
    group.collect()
    assert not group.drop(PRE_VOTE, sender=NEW)
    assert not group.drop(VOTE, sender=NEW)
    group[NEW].step(Message(TIMEOUT_NOW, 1, NEW, group[1].term))
    assert group[NEW].role == FOLLOWER


def test_a_learner_does_not_count_for_check_quorum(group: Group) -> None:
    change(group, 1, [1, 2, DEAD], [NEW])
    group.cut(2, DEAD)
    for _ in range(3 * ELECTION_TIMEOUT_TICKS):
        group[1].tick()
        group.settle()
    assert group.leaders() == []


def test_a_learner_far_behind_gets_a_snapshot_with_the_configuration(group: Group) -> None:
    group.members[1].compact(group[1].commit_index)
    group[1].propose_configuration(Configuration([1, 2, DEAD], [NEW]))
    group.settle_with_ticks(1, 2)
    assert not group[1].has_caught_up(NEW)
    assert group.members[1].snapshot_peers == [NEW]
    index, term = group.members[1].snapshot
    assert group.members[NEW].install(index, term, group.members[1].configuration)
    group[1].snapshot_sent(NEW, index, True)
    group.settle_with_ticks(1, 2)
    assert group[1].has_caught_up(NEW)
    assert group[NEW].learners == [NEW]


def test_a_configuration_survives_a_snapshot_and_a_restart(group: Group) -> None:
    change(group, 1, [1, 2, DEAD], [NEW])
    change(group, 1, [1, 2], [NEW])
    group.members[2].compact(group[2].commit_index)
    group.sync()
    group.restart(2)
    assert (group[2].voters, group[2].learners) == ([1, 2], [NEW])


def test_an_uncommitted_configuration_is_rolled_back(group: Group) -> None:
    group.cut(1)
    group[1].propose_configuration(Configuration([1, 2, DEAD], [NEW]))
    group.sync()
    assert group[1].learners == [NEW]
    group.elect(2)
    group.heal()
    group.settle_with_ticks(2, 5)
    assert (group[1].voters, group[1].learners) == ([1, 2, 3], [])
    assert group[1].role == FOLLOWER


def test_a_removed_leader_steps_down_when_that_is_committed(group: Group) -> None:
    group[1].propose_configuration(Configuration([2, 3], []))
    assert group[1].role == LEADER
    group.settle()
    assert group[1].role == FOLLOWER
    for _ in range(4 * ELECTION_TIMEOUT_TICKS):
        group[1].tick()
    group.settle()
    assert group.leaders() == []  # the removed leader does not campaign again
    group.elect(2)
    assert group[2].voters == [2, 3]


def test_two_changes_do_not_overlap(group: Group) -> None:
    group[1].propose_configuration(Configuration([1, 2, DEAD], [NEW]))
    with pytest.raises(NotReady):
        group[1].propose_configuration(Configuration([1, 2], [NEW]))
    group.settle()
    group[1].propose_configuration(Configuration([1, 2], [NEW]))


def test_a_leader_changes_nothing_before_it_has_committed_in_its_term() -> None:
    """The erratum to the thesis' single-server changes (Ongaro, 2015)."""
    group = Group(3, spares=1)
    group.campaign(1)
    group.deliver(VOTE)
    group.sync()
    group.deliver()
    assert group[1].role == LEADER
    with pytest.raises(NotReady):
        group[1].propose_configuration(Configuration([1, 2, 3], [NEW]))


@pytest.mark.parametrize("cut", [(4, 5), (2, 3)])
def test_several_voters_change_once_the_old_and_the_new_ones_agree(cut: tuple[int, int]) -> None:
    group = Group(3, spares=2)
    group.elect(1)
    group.settle()
    change(group, 1, [1, 2, 3], [4, 5])
    group[1].propose_configuration(Configuration([1, 4, 5], [], outgoing=[1, 2, 3]))
    group.cut(*cut)  # one voter set is complete, the other has no quorum
    group.settle_with_ticks(1, 2)
    assert not group[1].configuration_is_committed
    group.heal()
    group.settle_with_ticks(1, 5)
    assert group[1].configuration_is_committed
    with pytest.raises(InvariantViolation):
        group[1].propose_configuration(Configuration([1, 4], []))
    change(group, 1, [1, 4, 5], [])
    assert group[4].voters == [1, 4, 5]
    group.cut(2, 3)
    entry = group.propose(1)
    group.settle_with_ticks(1, 2)
    assert group[1].commit_index == entry.index


def test_an_election_in_joint_consensus_needs_both_quorums() -> None:
    group = Group(3, spares=2)
    group.elect(1)
    group.settle()
    change(group, 1, [1, 2, 3], [4, 5])
    group[1].propose_configuration(Configuration([3, 4, 5], [], outgoing=[1, 2, 3]))
    group.settle()
    group.cut(1, 2)
    group.campaign(4)
    group.settle()
    assert 4 not in group.leaders()  # 3, 4 and 5 are all of the new voters
    group.heal()
    group.cut(1)
    group.elect(5)


def test_a_removed_member_without_its_log_votes_by_its_last_position() -> None:
    """Voter 2 missed the change; with 3's vote it would lead the old configuration."""
    group = Group(3, spares=1)
    group.elect(1)
    group.settle()
    group.cut(2)
    change(group, 1, [1, 2, 3], [4])
    group[1].propose_configuration(Configuration([1, 2, 4], [], outgoing=[1, 2, 3]))
    group.settle_with_ticks(1, 2)
    change(group, 1, [1, 2, 4], [])
    left_at = group[3].log.last_term, group[3].last_index
    member = group.members[3]
    member.entries, member.snapshot, member.configuration = [], (0, 0), Configuration([], [])
    group.restart(3)
    group.cut(1, 4)
    group.heal()
    group.cut(1, 4)
    group[3].promised_end = left_at
    group.campaign(2)
    group.settle()
    assert group.leaders() == [1]


def test_two_voters_at_once_are_refused(group: Group) -> None:
    with pytest.raises(InvariantViolation):
        group[1].propose_configuration(Configuration([1, 2, NEW], []))


def test_a_malformed_configuration_is_refused() -> None:
    for payload in (b"", b"[]", b"{}", b'{"voters":["x"],"learners":[],"replacements":""}'):
        with pytest.raises(ValueError):
            decode_configuration(payload)
