"""Chunked snapshot transfer to a lagging follower, while entries continue to commit."""

from respkv.replication.replica.protocol.snapshot_transfer import (
    CHUNK_BYTES,
    IN_FLIGHT_CHUNKS_MAX,
    OVERDUE_TICKS,
    SnapshotAck,
    SnapshotChunk,
    SnapshotSender,
)
from tests.replication.consensus.group import Group
from tests.replication.consensus.test_snapshots import behind


class Source:
    """A snapshot file in memory."""

    def __init__(self, index: int, term: int, content: bytes) -> None:
        self.index = index
        self.term = term
        self.size = len(content)
        self._content = content

    def read_at(self, offset: int, size: int) -> bytes:
        return self._content[offset : offset + size]

    def close(self) -> None:
        pass


class Follower:
    """Receives snapshot chunks in order; a restart discards an incomplete file."""

    def __init__(self, group: Group, node_id: int) -> None:
        self.member = group.members[node_id]
        self.content = b""

    def handle_chunk(self, chunk: SnapshotChunk) -> SnapshotAck:
        if chunk.offset == len(self.content):
            self.content += chunk.data
        done = len(self.content) == chunk.size
        if done:
            self.member.install(chunk.index, chunk.log_term)
        offset = len(self.content)
        rejected = chunk.offset if chunk.offset > offset and not chunk.data else 0
        return SnapshotAck(
            chunk.recipient, chunk.sender, chunk.term, chunk.index, offset, done, rejected
        )


CONTENT = bytes(range(256)) * (5 * CHUNK_BYTES // 512)  # two chunks and a half


def test_chunks_are_sent_in_order_while_entries_commit() -> None:
    """Paper 7, figure 13: chunks have increasing offsets; the log restarts after the last one."""
    group = behind()
    sender = SnapshotSender(Source(5, 1, CONTENT), 3)
    follower = Follower(group, 3)
    offsets = []
    done = False
    while not done:
        chunk = sender.next_chunk(1, group[1].term)
        offsets.append(chunk.offset)
        group.propose(1, b"while chunk %d travels" % len(offsets))
        group.settle()
        ack = follower.handle_chunk(chunk)
        sender.acknowledged(ack)
        done = ack.done
    assert offsets == [0, CHUNK_BYTES, 2 * CHUNK_BYTES]
    assert follower.content == CONTENT
    assert group[1].commit_index == 5 + len(offsets)
    group[1].snapshot_sent(3, 5, True)
    group.settle()
    group.settle_with_ticks(1, 1)
    assert group[3].commit_index == group[1].commit_index
    assert len(group.members[3].applied) == len(offsets)


def due(sender: SnapshotSender[Source], other_chunks: int = 0) -> list[SnapshotChunk]:
    chunks = []
    while sender.may_send(other_chunks):
        chunks.append(sender.next_chunk(1, 1))
    return chunks


def time_out(sender: SnapshotSender[Source]) -> SnapshotChunk | None:
    assert [sender.tick() for _ in range(OVERDUE_TICKS)][-2:] == [False, True]
    return sender.ask(1, 1)


def begun(content: bytes = CONTENT) -> tuple[SnapshotSender[Source], Follower]:
    """Return both ends of a transfer whose first chunk is acknowledged."""
    sender = SnapshotSender(Source(5, 1, content), 3)
    follower = Follower(behind(), 3)
    [first] = due(sender)
    sender.acknowledged(follower.handle_chunk(first))
    return sender, follower


def test_the_transfers_to_a_node_share_a_window_but_each_gets_one_chunk() -> None:
    sender, _ = begun(CONTENT * 10)
    assert len(due(sender, IN_FLIGHT_CHUNKS_MAX)) == 1
    assert len(due(sender, IN_FLIGHT_CHUNKS_MAX - 3)) == 2
    assert len(due(sender)) == IN_FLIGHT_CHUNKS_MAX - 3


def test_late_acknowledgements_cause_no_copies() -> None:
    sender, follower = begun(CONTENT * 10)
    late = [*due(sender), time_out(sender), time_out(sender)]
    offsets = [chunk.offset for chunk in late if chunk.data]
    for chunk in late:
        sender.acknowledged(follower.handle_chunk(chunk))
        offsets += [each.offset for each in due(sender)]
    assert offsets == list(range(CHUNK_BYTES, 25 * CHUNK_BYTES, CHUNK_BYTES))


def test_a_lost_chunk_is_sent_again_once_however_many_rejections_report_it() -> None:
    sender, follower = begun()
    _, last = due(sender)
    answers = [follower.handle_chunk(each) for each in (last, time_out(sender), time_out(sender))]
    again = []
    for ack in answers:
        sender.acknowledged(ack)
        again += due(sender)
    assert [chunk.offset for chunk in again] == [CHUNK_BYTES]
    sender.acknowledged(follower.handle_chunk(again[0]))
    assert [follower.handle_chunk(chunk).done for chunk in due(sender)] == [True]
    assert follower.content == CONTENT


def test_a_restarted_follower_has_discarded_the_file_unlike_one_that_missed_its_start() -> None:
    sender, follower = begun()
    follower.content = b""
    assert sender.is_discarded(follower.handle_chunk(due(sender)[0]))
    sender = SnapshotSender(Source(5, 1, b"one chunk"), 3)
    due(sender)
    rejection = follower.handle_chunk(time_out(sender))
    assert not sender.is_discarded(rejection)
    sender.acknowledged(rejection)
    assert [chunk.data for chunk in due(sender)] == [b"one chunk"]
