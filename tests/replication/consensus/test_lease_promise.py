"""A voter that has acknowledged a lease helps to elect nobody until the lease has ended."""

import pytest

from respkv.replication.consensus.election_timer import PROMISE_TICKS
from respkv.replication.consensus.messages import (
    APPEND_REPLY,
    PRE_VOTE_REPLY,
    VOTE,
    VOTE_REPLY,
    Message,
)
from respkv.replication.consensus.restrictions import STOPPING
from tests.replication.consensus.group import Group


@pytest.mark.parametrize("kind", [PRE_VOTE_REPLY, VOTE_REPLY, APPEND_REPLY])
def test_the_promise_outlasts_a_rejection_from_a_later_term(kind):
    group = Group(3)
    group.elect(1)
    group[1].use_lease()
    group[1].read_index(1000)
    group.settle()
    voter, term = group[3], group[1].term
    request = Message(VOTE, 2, 3, term + 1, index=voter.last_index, log_term=term)
    voter.restrict(STOPPING)
    voter.step(Message(kind, 2, 3, term + 1, reject=True))
    voter.step(request)
    assert (voter.term, voter.vote) == (term + 1, 0)
    for _ in range(PROMISE_TICKS):
        voter.tick()
    voter.step(request)
    assert voter.vote == 2
