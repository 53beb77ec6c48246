"""Leader leases: no other leader is elected while a lease is valid (thesis 6.4.1)."""

import pytest

from respkv.replication.consensus.election_timer import ELECTION_TIMEOUT_TICKS
from respkv.replication.consensus.messages import (
    HEARTBEAT,
    HEARTBEAT_REPLY,
    PRE_VOTE_REPLY,
    READ,
    TIMEOUT_NOW,
    VOTE,
    Message,
)
from respkv.replication.consensus.raft import FOLLOWER, LEADER
from tests.replication.consensus.group import Group

BEGAN_MS = 5000


def leased() -> Group:
    """Return a group in which member 1 leads and holds a lease."""
    group = Group(3)
    group.elect(1)
    group[1].use_lease()
    group[1].read_index(BEGAN_MS)
    group.settle()
    assert group[1].read_rounds.lease_from_ms == BEGAN_MS
    return group


def test_a_lease_starts_when_its_heartbeat_round_began() -> None:
    group = Group(3)
    group.elect(1)
    group[1].use_lease()
    group[1].read_index(BEGAN_MS)
    group[1].read_index(BEGAN_MS + 50)
    group.deliver(HEARTBEAT)
    assert group[1].read_rounds.lease_from_ms == 0
    group.deliver(HEARTBEAT_REPLY, sender=3)
    assert group[1].read_rounds.lease_from_ms == BEGAN_MS + 50


def test_a_follower_that_acknowledged_grants_no_vote_for_an_election_timeout() -> None:
    group = leased()
    group.cut(1)
    for _ in range(ELECTION_TIMEOUT_TICKS - 1):
        group[2].tick()
        group[3].tick()
    group[2].campaign()
    group.settle()
    assert group[2].role != LEADER
    assert group[3].vote != 2
    group[3].tick()
    group[2].campaign()
    group.settle()
    assert group[2].role == LEADER


def test_a_restarted_follower_grants_no_vote_during_a_lease() -> None:
    """The voter has forgotten its acknowledgement, but the lease still relies on it."""
    group = leased()
    group.cut(1)
    group.restart(3)
    group.wait_for_timeouts(2)
    group[2].start_pre_vote()
    group[2].campaign()
    group.settle()
    assert group[2].role != LEADER
    for _ in range(ELECTION_TIMEOUT_TICKS):
        group[3].tick()
    group[2].campaign()
    group.settle()
    assert group[2].role == LEADER


def test_a_restarted_follower_does_not_campaign_during_a_lease() -> None:
    """The other follower has timed out, and would elect the restarted voter."""
    group = leased()
    group.cut(1)
    group.wait_for_timeouts(2)
    group.restart(3)
    group[3].campaign_first()
    for _ in range(ELECTION_TIMEOUT_TICKS):
        group.settle()
        assert group[3].role == FOLLOWER
        group[3].tick()
    group.settle()
    assert group[3].role == LEADER


def test_a_follower_that_learns_a_later_term_grants_no_vote_during_a_lease() -> None:
    """A late rejection carries a term without a leader, whose candidate then campaigns again."""
    group = leased()
    group.wait_for_timeouts(2)
    group[2].campaign()
    group.cut(1)
    group.settle()
    late = group[2].term
    group.heal()
    group.cut(1)
    group[3].step(Message(PRE_VOTE_REPLY, 2, 3, late, reject=True))
    assert (group[3].term, group[3].role) == (late, FOLLOWER)
    group[2].campaign()
    group.settle()
    assert group[2].role != LEADER


@pytest.mark.parametrize("arrives", [True, False])
def test_a_transfer_revokes_the_lease_for_the_rest_of_the_term(arrives: bool) -> None:
    """TIMEOUT_NOW may arrive at any time."""
    group = leased()
    group[1].transfer(2)
    group.collect()
    assert group[1].read_rounds.lease_from_ms == 0
    if arrives:
        group.settle()
        assert group[2].role == LEADER
        return
    group.drop(TIMEOUT_NOW)
    group[1].read_index(BEGAN_MS + 100)
    group.settle()
    assert group[1].role == LEADER
    assert group.members[1].reads[-1][0] == 2  # the round still confirms its own reads
    assert group[1].read_rounds.lease_from_ms == 0


def test_a_forced_election_requests_a_transfer_from_a_live_leader() -> None:
    """CLUSTER FAILOVER FORCE: the lease also relies on the candidate not voting for itself."""
    group = leased()
    group[2].force_election()
    group.collect()
    assert not group.drop(VOTE)
    group.settle()
    assert group[2].role == LEADER  # by transfer


def test_a_lease_ignores_followers_without_a_durable_entry_of_the_term() -> None:
    """After a restart, such a follower would not know that it had seen the term."""
    group = Group(3)
    group.campaign(1)
    group.deliver()
    group.sync(2, 3)
    group.deliver()  # member 1 leads: its first entry goes out
    group.sync(1)
    group.deliver(recipient=2)
    group.deliver(recipient=3)
    group.sync(2)
    group.deliver(recipient=1)
    group[1].read_index(BEGAN_MS)
    group.drop(recipient=2)
    group.deliver(HEARTBEAT, recipient=3)
    group.deliver(HEARTBEAT_REPLY, sender=3)
    assert group.members[1].reads  # confirmed by 1 and 3
    assert group[1].read_rounds.lease_from_ms == 0


def test_a_followers_read_index_request_does_not_renew_the_lease() -> None:
    """A follower's ReadIndex request carries no promise not to vote."""
    group = leased()
    group[1].read_index(BEGAN_MS + 100)
    group.drop(HEARTBEAT)
    group[2].ask_read_index()
    group.deliver(READ)
    assert group[1].read_rounds.lease_from_ms == BEGAN_MS
