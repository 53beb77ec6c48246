"""Leadership transfer at shutdown: the leader stops appending, and the target may decline."""

import pytest

from respkv.base.errors import NotReady
from respkv.replication.consensus.election_timer import ELECTION_TIMEOUT_TICKS
from respkv.replication.consensus.messages import APPEND, TIMEOUT_NOW
from respkv.replication.consensus.raft import CANDIDATE, LEADER
from respkv.replication.consensus.restrictions import STOPPING
from tests.replication.consensus.group import Group


def group_of_three() -> Group:
    group = Group(3)
    group.elect(1)
    group.settle()
    return group


def test_a_target_that_gets_timeout_now_early_waits_for_the_rest_of_the_log() -> None:
    """With a short log the target would lose, and the group would be leaderless for a while."""
    group = group_of_three()
    group.propose(1)
    group[1].transfer(3)
    group.collect()
    appends = group.drop(APPEND)
    group.settle()
    assert (group.leaders(), group[3].term) == ([1], 1)  # TIMEOUT_NOW overtook the last entry
    group.post(appends)
    group.settle()
    assert (group.leaders(), group[3].elections_started) == ([3], 1)


def test_one_sync_of_the_target_covers_the_last_entries_and_its_vote() -> None:
    """The leader does not wait for an acknowledgement first, which would lengthen the pause."""
    group = group_of_three()
    group.propose(1)
    group[1].transfer(3)
    group.deliver()
    assert [(ready.hard_state, len(ready.entries)) for ready in group.members[3].unsynced] == [
        ((2, 3), 1)
    ]


def test_the_timeout_now_of_an_aborted_transfer_is_ignored() -> None:
    """The leader has appended since, so the target's log is longer than TIMEOUT_NOW states."""
    group = group_of_three()
    group[1].transfer(3)
    group.collect()
    late = group.drop(TIMEOUT_NOW)
    group.settle_with_ticks(1, ELECTION_TIMEOUT_TICKS)
    group.propose(1)
    group.settle()
    group.post(late)
    group.settle()
    assert (group.leaders(), group[3].term) == ([1], 1)


def test_a_voter_in_a_transfer_knows_the_next_leader() -> None:
    """Clients can then be redirected before the new leader's first message arrives."""
    group = group_of_three()
    group[1].transfer(3)
    while group[1].role == LEADER:
        group.sync()
        group.deliver()
    assert (group[1].leader_id, group[3].role) == (3, CANDIDATE)


def test_a_new_leader_sends_its_commit_index_at_once() -> None:
    """Clients of the old leader wait for those entries, and the next heartbeat is a tick away."""
    group = group_of_three()
    group.propose(1)
    group[1].transfer(3)
    group.settle()
    assert group[3].role == LEADER
    assert [member.commit_index for member in (group[1], group[2])] == [group[3].last_index] * 2


def test_nothing_is_appended_during_a_transfer() -> None:
    """Thesis 3.10: the voters would find the follower's log too short."""
    group = group_of_three()
    group[1].transfer(3)
    group.collect()
    assert len(group.drop(TIMEOUT_NOW)) == 1
    with pytest.raises(NotReady):
        group[1].propose(0, b"")
    group.settle_with_ticks(1, ELECTION_TIMEOUT_TICKS)
    group.propose(1)  # TIMEOUT_NOW was lost, so the leader resumes


def test_a_stopping_voter_declines_and_the_leader_resumes() -> None:
    group = group_of_three()
    group[3].restrict(STOPPING)
    group[1].transfer(3)
    group.settle()
    assert group.leaders() == [1]
    assert group[1].leader_transfer.declined == [3]
    group.propose(1)
