"""Pipelined replication: appends precede their acknowledgements, and disks sync independently."""

import pytest

from respkv.replication.consensus.entry_log import ENTRY_OVERHEAD_BYTES
from respkv.replication.consensus.messages import (
    APPEND,
    APPEND_REPLY,
    HEARTBEAT,
    HEARTBEAT_REPLY,
    VOTE,
    VOTE_REPLY,
)
from respkv.replication.consensus.progress import IN_FLIGHT_BYTES_MAX, STALLED_AFTER_TICKS
from respkv.replication.consensus.raft import APPEND_BYTES_MAX, APPEND_ENTRIES_MAX
from tests.replication.consensus.group import Group


def led(size: int = 3) -> Group:
    """Return a quiescent group that member 1 leads."""
    group = Group(size)
    group.elect(1)
    return group


def append_at_a_time(group: Group, count: int) -> None:
    """Propose entries so that each is sent in its own append."""
    for number in range(count):
        group.propose(1, b"%d" % number)
        group.collect()


def test_appends_do_not_wait_for_answers() -> None:
    """Thesis 10.2.2: the leader sends the next append before the last is acknowledged."""
    group = led()
    append_at_a_time(group, 3)
    sent = group.drop(APPEND, recipient=2)
    assert [message.index for message in sent] == [1, 2, 3]


def test_one_acknowledgement_covers_all_earlier_entries() -> None:
    """Paper 5.3: a match at one index is a match at all before it."""
    group = led()
    append_at_a_time(group, 3)
    group.deliver(APPEND, recipient=2)
    group.sync()
    replies = group.drop(APPEND_REPLY)
    group[1].step(replies[-1])
    assert group[1].commit_index == 4


def test_reordered_appends_give_the_same_log() -> None:
    """Thesis 10.2.2: the consistency check rejects an early append, which is then resent."""
    group = led()
    append_at_a_time(group, 4)
    group.messages.reverse()
    group.settle()
    group.settle_with_ticks(1, STALLED_AFTER_TICKS + 1)
    assert group.members[2].entries == group.members[3].entries == group.members[1].entries
    assert len(group.members[2].applied) == 5


@pytest.mark.parametrize("is_probing", [False, True], ids=["pipelined", "probing"])
@pytest.mark.parametrize("size", [1, 4 * IN_FLIGHT_BYTES_MAX])
def test_an_entry_is_sent_once_however_long_it_takes_to_arrive(size: int, is_probing: bool) -> None:
    group = led()
    if is_probing:
        group[1].follower_restarted(2)
    entry = group.propose(1, bytes(size))
    for _ in range(10 * STALLED_AFTER_TICKS):
        group[1].tick()
        group.deliver(HEARTBEAT)
        group.deliver(HEARTBEAT_REPLY)
    sent = []
    while appends := group.deliver(APPEND, recipient=2):
        sent += [each for append in appends for each in append.entries]
        group.sync()
        group.deliver(APPEND_REPLY)
    assert sent == [entry]
    assert group[1].commit_index == entry.index


def test_a_lost_acknowledgement_is_replaced_without_sending_the_entry_again() -> None:
    group = led()
    append_at_a_time(group, 1)
    group.deliver(APPEND)
    group.sync()
    group.drop(APPEND_REPLY)
    for _ in range(STALLED_AFTER_TICKS):
        group[1].tick()
    assert [append.entries for append in group.deliver(APPEND)] == [[], []]
    group.settle()
    assert group[1].commit_index == 2


def test_a_lost_append_is_sent_again() -> None:
    """Paper 5.3: the leader retries until all followers store all entries."""
    group = led()
    append_at_a_time(group, 2)
    group.drop(APPEND)
    append_at_a_time(group, 1)
    group.settle()
    group.settle_with_ticks(1, STALLED_AFTER_TICKS + 1)
    assert len(group.members[2].applied) == len(group.members[3].applied) == 4


def test_a_lost_last_append_is_sent_again_when_time_passes() -> None:
    """Paper 5.3: the leader retries even if no later append is rejected."""
    group = led()
    append_at_a_time(group, 1)
    group.drop(APPEND)
    group.settle_with_ticks(1, STALLED_AFTER_TICKS + 1)
    assert group[1].commit_index == 2


def test_a_late_acknowledgement_does_not_end_probing_of_a_restarted_follower() -> None:
    """The probe is lost, and no later append follows that the follower could reject."""
    group = led()
    append_at_a_time(group, 3)
    first, *_ = group.drop(APPEND, recipient=2)
    group.settle()
    group[1].follower_restarted(2)
    group.collect()
    assert group.drop(APPEND, recipient=2)
    group.post([first])
    group.settle()
    group.settle_with_ticks(1, STALLED_AFTER_TICKS + 1)
    assert group.members[2].entries == group.members[1].entries


def test_appends_in_flight_are_bounded() -> None:
    """Thesis 10.2.2 leaves flow control to the implementation: here the follower's memory."""
    group = led()
    for _ in range(128):
        group.propose(1, bytes(IN_FLIGHT_BYTES_MAX // 64 - ENTRY_OVERHEAD_BYTES))
        group.collect()
    assert len(group._matching(APPEND, 1, 2)) == 64
    group.settle()
    assert group[1].commit_index == 1 + 128


def test_an_append_is_bounded_in_entries_and_bytes() -> None:
    """The bound prevents heartbeats from queueing behind a large append."""
    group = led()
    for _ in range(2 * APPEND_ENTRIES_MAX):
        group.propose(1, b"")
    for _ in range(3):
        group.propose(1, b"x" * (APPEND_BYTES_MAX // 2))
    group.collect()
    for message in group._matching(APPEND, 1, 2):
        assert len(message.entries) <= APPEND_ENTRIES_MAX
        assert sum(len(entry.payload) for entry in message.entries) <= APPEND_BYTES_MAX
    group.settle()
    group.settle_with_ticks(1, 1)
    assert len(group.members[2].applied) == 4 + 2 * APPEND_ENTRIES_MAX


def test_a_follower_acknowledges_only_what_is_on_its_disk() -> None:
    """Paper 5.3 and figure 2: entries are persistent before the answer."""
    group = led()
    append_at_a_time(group, 1)
    group.deliver(APPEND)
    assert group.drop(APPEND_REPLY) == []
    group.sync(2)
    assert [reply.index for reply in group.drop(APPEND_REPLY)] == [2]


def test_the_leader_counts_itself_only_once_its_disk_has_it() -> None:
    """Thesis 10.2.1: the leader sends before its own sync, and counts itself only after it."""
    group = led()
    append_at_a_time(group, 1)
    group.deliver(APPEND, recipient=2)
    group.sync(2)
    group.deliver(APPEND_REPLY)
    assert group[1].commit_index == 1
    group.sync(1)
    assert group[1].commit_index == 2


def test_followers_alone_may_commit_what_the_leaders_disk_does_not_have() -> None:
    """Thesis 10.2.1: a majority of followers is a majority."""
    group = led()
    append_at_a_time(group, 1)
    group.deliver(APPEND)
    group.sync(2, 3)
    group.deliver(APPEND_REPLY)
    assert group.members[1].unsynced
    assert group[1].commit_index == 2


@pytest.mark.parametrize("synced", [True, False], ids=["synced before", "synced late"])
def test_a_sync_of_entries_that_were_replaced_proves_nothing(synced: bool) -> None:
    """Thesis 10.2.1: a sync confirms a (term, index) pair, not an index alone."""
    group = led()
    group.cut(1)
    for _ in range(4):
        lost = group.propose(1, b"lost")
    if synced:
        group.sync(1)
    group.elect(2)
    group.heal()
    group.settle_with_ticks(2, STALLED_AFTER_TICKS + 1)
    assert group.members[1].terms() == [1, 2]
    group.cut(2)
    group.campaign(1)
    group.deliver(VOTE)
    group.sync(3)
    group.deliver(VOTE_REPLY)
    group[1].persisted(lost.term, lost.index)
    group.deliver(APPEND)
    group.sync(3)
    group.deliver(APPEND_REPLY)
    assert (group[1].last_index, group[1].commit_index) == (3, 2)
    group.sync(1)
    assert group[1].commit_index == 3


def test_followers_learn_of_a_commit_by_the_next_heartbeat() -> None:
    """Paper 5.3: the leader includes its commit index, as far as the follower matches."""
    group = led()
    append_at_a_time(group, 1)
    group.settle()
    assert group[2].commit_index == 1
    group.settle_with_ticks(1, 1)
    assert group[2].commit_index == group[3].commit_index == 2
