"""InstallSnapshot: streams a snapshot to a follower, with several chunks in flight.

The leader reads its own durable snapshot file and continues to serve. The follower writes the same
bytes, syncs them, and only then restarts its log at the snapshot (Raft paper, section 7).

As with appends, a chunk is sent again only after a rejection, since a late acknowledgement may just
mean a slow link. After a timeout the leader sends an empty chunk behind the others. The follower
rejects it if it lacks an earlier one, and the leader continues from the follower's offset.
"""

from typing import Final, Protocol

CHUNK_BYTES: Final = 256 << 10
# To one node, of all partitions. That allows 28 MB/s at a round trip of 150 ms.
IN_FLIGHT_CHUNKS_MAX: Final = 16
OVERDUE_TICKS: Final = 5


class SnapshotChunk:
    """A chunk of a snapshot file at `offset`; `size` is the size of the entire file.

    `configuration` is the partition's Raft configuration as of the snapshot.
    """

    __slots__ = (
        "configuration",
        "data",
        "index",
        "log_term",
        "offset",
        "recipient",
        "sender",
        "size",
        "term",
    )

    def __init__(
        self,
        sender: int,
        recipient: int,
        term: int,
        index: int,
        log_term: int,
        offset: int,
        size: int,
        data: bytes,
        configuration: bytes = b"",
    ) -> None:
        self.sender = sender
        self.recipient = recipient
        self.term = term  # the leader's current term
        self.index = index  # (index, log_term) is the last entry that the snapshot covers
        self.log_term = log_term
        self.offset = offset
        self.size = size
        self.data = data
        self.configuration = configuration


class SnapshotAck:
    """Acknowledges the first `offset` bytes of a snapshot; `done`: it is installed and durable.

    `rejected` is the offset of an empty chunk that lies beyond those bytes, or 0.
    """

    __slots__ = ("done", "index", "offset", "recipient", "rejected", "sender", "term")

    def __init__(
        self,
        sender: int,
        recipient: int,
        term: int,
        index: int,
        offset: int,
        done: bool,
        rejected: int = 0,
    ) -> None:
        self.sender = sender
        self.recipient = recipient
        self.term = term
        self.index = index
        self.offset = offset
        self.done = done
        self.rejected = rejected


class SnapshotSource(Protocol):
    """A durable snapshot file, open for reading."""

    index: int
    term: int
    size: int

    def read_at(self, offset: int, size: int) -> bytes:
        """Return up to `size` raw bytes of the file."""
        ...

    def close(self) -> None:
        """Release the file."""
        ...


class SnapshotSender[Source: SnapshotSource]:
    """The leader's state of a snapshot transfer to one follower."""

    def __init__(self, source: Source, peer: int, configuration: bytes = b"") -> None:
        self.source = source
        self.peer = peer
        self._configuration = configuration
        self.offset = 0  # the end of what is acknowledged
        self.sent = 0  # the end of what is sent
        self.silent_ticks = 0  # since the follower has begun to count as silent
        self._is_probing = True  # one chunk is sent, until the follower accepts it
        self._ticks_waited = 0

    def chunks_in_flight(self) -> int:
        """Return how many chunks are not acknowledged."""
        return (self.sent - self.offset + CHUNK_BYTES - 1) // CHUNK_BYTES

    def may_send(self, other_chunks: int = 0) -> bool:
        """Return whether a chunk is due, if other partitions have so many in flight to the peer."""
        if self.sent >= self.source.size:
            return False
        own = self.chunks_in_flight()
        return own == 0 or (not self._is_probing and own + other_chunks < IN_FLIGHT_CHUNKS_MAX)

    def next_chunk(self, sender: int, term: int) -> SnapshotChunk:
        """Return the next chunk, and count it as sent."""
        chunk = self._chunk(sender, term)
        chunk.data = self.source.read_at(self.sent, CHUNK_BYTES)
        self.sent += len(chunk.data)
        return chunk

    def is_discarded(self, ack: SnapshotAck) -> bool:
        """Return whether an acknowledgement says that the follower has given up the file."""
        is_whole = self.sent >= self.source.size and not ack.rejected
        return not ack.offset and (self.offset > 0 or is_whole)

    def acknowledged(self, ack: SnapshotAck) -> None:
        """Handle an acknowledgement or a rejection."""
        if ack.rejected and self._is_probing and ack.rejected != self.sent:
            return  # an earlier rejection has reported the same loss
        if ack.rejected or ack.offset < self.offset:
            self._restart_at(ack.offset)
        elif ack.offset > self.offset:
            self.offset, self.sent = ack.offset, max(self.sent, ack.offset)
            self._is_probing, self._ticks_waited = False, 0

    def tick(self) -> bool:
        """Advance one tick; return whether an answer is overdue."""
        if self.offset < self.sent or self.sent >= self.source.size:
            self._ticks_waited += 1
        return self._ticks_waited >= OVERDUE_TICKS

    def ask(self, sender: int, term: int) -> SnapshotChunk:
        """Handle an overdue answer, and return an empty chunk to send."""
        self._ticks_waited = 0
        return self._chunk(sender, term)

    def _chunk(self, sender: int, term: int) -> SnapshotChunk:
        source = self.source
        return SnapshotChunk(
            sender,
            self.peer,
            term,
            source.index,
            source.term,
            self.sent,
            source.size,
            b"",
            self._configuration,
        )

    def _restart_at(self, offset: int) -> None:
        self.offset = self.sent = offset
        self._is_probing, self._ticks_waited = True, 0
