"""Leadership transfer to an up-to-date follower, without waiting for an election timeout."""

import pytest

from respkv.base.errors import InvariantViolation
from respkv.replication.consensus.election_timer import ELECTION_TIMEOUT_TICKS
from respkv.replication.consensus.messages import HEARTBEAT, TIMEOUT_NOW, VOTE, Message
from respkv.replication.consensus.raft import FOLLOWER
from tests.replication.consensus.group import Group


def test_leadership_moves_at_once_although_the_leader_is_live() -> None:
    """Thesis 3.10: a vote request for a transfer overrides leader stickiness (4.2.3)."""
    group = Group(3)
    group.elect(1)
    group.propose(1)
    group.settle()
    group[1].transfer(3)
    group.settle()
    assert group.leaders() == [3]
    assert group[1].role == FOLLOWER
    assert group[3].commit_index == group[1].log.last_index


def test_the_target_gets_the_whole_log_first() -> None:
    """Thesis 3.10: entries proposed before the transfer are never lost by it."""
    group = Group(3)
    group.elect(1)
    group.settle()
    group.cut(3)
    for _ in range(3):
        group.propose(1)
    group.settle()
    group.heal()
    group[1].transfer(3)
    group.settle_with_ticks(1, 3)
    assert group.leaders() == [3]
    assert group[3].log.last_index >= 4


def test_a_transfer_to_an_unreachable_target_is_aborted() -> None:
    """Thesis 3.10: after an election timeout the leader aborts the transfer and resumes."""
    group = Group(3)
    group.elect(1)
    group.settle()
    group.cut(3)
    group.propose(1)
    group[1].transfer(3)
    group.settle_with_ticks(1, 2 * ELECTION_TIMEOUT_TICKS)
    group.heal()
    group.settle_with_ticks(1, 3)
    assert group.leaders() == [1]


def test_a_follower_may_request_a_transfer() -> None:
    """CLUSTER FAILOVER is sent to the node that should become leader."""
    group = Group(3)
    group.elect(1)
    group.settle()
    group[2].ask_for_transfer()
    group.settle()
    assert group.leaders() == [2]


def test_a_stale_timeout_now_is_ignored() -> None:
    """A TIMEOUT_NOW from an earlier term deposes no leader."""
    group = Group(3)
    group.elect(1)
    group.settle()
    group[1].transfer(3)
    group.collect()
    late = group.drop(TIMEOUT_NOW)
    assert [message.recipient for message in late] == [3]
    group.cut(1)
    for node_id in (2, 3, 2, 3):  # the first pre-vote fails: the voter has not timed out yet
        group.wait_for_timeouts(node_id)
        group.settle()
    group.heal()
    group.settle()
    term = group[2].term
    assert term > late[0].term
    group.post(late)
    group.settle()
    assert (group[2].term, group[3].term) == (term, term)


def test_a_voter_follows_the_winner_when_the_target_that_it_voted_for_loses() -> None:
    group = Group(5)
    group.elect(1)
    term = group[1].term + 1
    group[3].step(Message(VOTE, 2, 3, term, index=1, log_term=term - 1, context=1))
    assert group[3].leader_id == 2
    group[3].step(Message(HEARTBEAT, 4, 3, term))
    assert group[3].leader_id == 4


def test_a_follower_that_sees_two_leaders_in_one_term_stops() -> None:
    group = Group(5)
    group.elect(1)
    with pytest.raises(InvariantViolation, match="nodes 1 and 4 both lead"):
        group[3].step(Message(HEARTBEAT, 4, 3, group[1].term))
