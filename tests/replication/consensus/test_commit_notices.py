"""A follower whose clients wait learns of a commit early: from a notice, or by the leader's vouching."""

import pytest

from respkv.replication.consensus.configuration import Configuration
from respkv.replication.consensus.messages import (
    APPEND,
    APPEND_REPLY,
    COMMITTED,
    HEARTBEAT,
    HEARTBEAT_REPLY,
    READ,
)
from respkv.replication.consensus.progress import IN_FLIGHT_BYTES_MAX, STALLED_AFTER_TICKS
from tests.replication.consensus.group import Group


def led(size: int = 3, spares: int = 0) -> Group:
    group = Group(size, spares=spares)
    group.elect(1)
    group.settle_with_ticks(1, 1)
    return group


def sync_on_leader_and_follower(group: Group) -> int:
    """Store an entry of member 2 there and on the leader, which gets no acknowledgement."""
    index = group.propose(1, for_follower=2).index
    group.deliver(APPEND, recipient=2)
    group.sync(1, 2)
    group.deliver(COMMITTED)
    return index


@pytest.mark.parametrize(("first", "second"), [(1, 2), (2, 1)])
def test_a_follower_commits_once_it_and_the_leader_have_synced(first, second) -> None:
    group = led()
    index = group.propose(1, for_follower=2).index
    group.deliver(APPEND, recipient=2)
    group.sync(first)
    group.deliver(COMMITTED)
    assert group[2].commit_index < index
    group.sync(second)
    group.deliver(COMMITTED)
    assert group[1].commit_index < index == group[2].commit_index


def test_read_indexes_cover_what_a_follower_has_committed() -> None:
    group = led()
    index = sync_on_leader_and_follower(group)
    group[1].read_index()
    group[3].ask_read_index()
    for kind in (READ, HEARTBEAT, HEARTBEAT_REPLY, COMMITTED):
        group.deliver(kind)
    assert group[1].commit_index < index
    assert [group.members[each].reads[-1][1] for each in (1, 3)] == [index, index]


@pytest.mark.parametrize("case", ["five voters", "new voter", "learner"])
def test_the_leader_does_not_vouch(case) -> None:
    group = led(5 if case == "five voters" else 3, spares=1)
    if case == "new voter":
        group[1].propose_configuration(Configuration([1, 2], []))
    elif case == "learner":
        group[1].propose_configuration(Configuration([1, 3], [2]))
        group.settle()
    index = sync_on_leader_and_follower(group)
    assert max(group[2].commit_index, group[1].commit_bound) < index
    group.settle()
    assert group[2].commit_index == index


def test_a_new_leader_does_not_inherit_the_vouching_of_the_last() -> None:
    group = led()
    index = [group.propose(1, for_follower=2).index for _ in range(2)][-1]
    group.drop(APPEND)
    group.sync(1)
    group.deliver(COMMITTED)
    group.cut(1)
    group.elect(3)
    assert group.propose(3).index == index
    group.deliver(APPEND)
    group.sync(2)
    assert group[2].commit_index < index


def test_each_awaited_commit_is_reported_without_the_followers_disk() -> None:
    group = led()
    first = group.propose(1, for_follower=2).index
    group.deliver(APPEND)
    group.sync(1, 3)
    group.propose(1, for_follower=2)
    group.deliver(APPEND)
    group.deliver(APPEND_REPLY)
    group.deliver(COMMITTED)
    assert group[2].persisted_index < first == group[2].commit_index


def test_the_notices_for_a_follower_that_is_down_do_not_pile_up() -> None:
    group = led()
    group.cut(3)
    group.propose(1, bytes(IN_FLIGHT_BYTES_MAX))
    group.settle()
    for _ in range(10):
        group.propose(1)
        group.settle()
        group[1].broadcast_commit()
    assert group[1]._followers.progress[3].awaited == [group[1].commit_index]


def test_a_follower_whose_disk_stalls_keeps_getting_entries() -> None:
    group = led()
    for _ in range(3 * STALLED_AFTER_TICKS):
        index = group.propose(1).index
        group[1].tick()
        for _ in range(3):
            group.sync(1, 3)
            group.deliver()
        assert group[2].last_index == index
