"""InstallSnapshot: streams a snapshot to a follower, with one chunk in flight at a time.

The leader reads its own durable snapshot file and continues to serve. The follower writes the same
bytes, syncs them, and only then restarts its log at the snapshot (Raft paper, section 7).
"""

from typing import Final, Generic, Protocol, TypeVar

CHUNK_BYTES: Final = 256 << 10
RESEND_AFTER_TICKS: Final = 5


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
    """Acknowledges the first `offset` bytes of a snapshot; `done`: it is installed and durable."""

    __slots__ = ("done", "index", "offset", "recipient", "sender", "term")

    def __init__(
        self, sender: int, recipient: int, term: int, index: int, offset: int, done: bool
    ) -> None:
        self.sender = sender
        self.recipient = recipient
        self.term = term
        self.index = index
        self.offset = offset
        self.done = done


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


Source = TypeVar("Source", bound=SnapshotSource)


class SnapshotSender(Generic[Source]):
    """The leader's state of a snapshot transfer to one follower."""

    def __init__(self, source: Source, peer: int, configuration: bytes = b"") -> None:
        self.source = source
        self.peer = peer
        self._configuration = configuration
        self.offset = 0
        self.is_held = False  # the next chunk is waiting for the rate limit
        self.silent_ticks = 0  # since the follower has begun to count as silent
        self._ticks_waited = 0

    def chunk(self, sender: int, term: int) -> SnapshotChunk:
        """Return the chunk at the acknowledged offset."""
        self._ticks_waited = 0
        source = self.source
        return SnapshotChunk(
            sender,
            self.peer,
            term,
            source.index,
            source.term,
            self.offset,
            source.size,
            source.read_at(self.offset, CHUNK_BYTES),
            self._configuration,
        )

    def acknowledged(self, ack: SnapshotAck) -> bool:
        """Handle an acknowledgement; return whether the next chunk may be sent."""
        if ack.index != self.source.index or ack.offset == self.offset:
            return False
        self.offset = ack.offset  # moves backward if the follower has restarted
        return True

    def tick(self) -> bool:
        """Advance one tick; return whether the chunk in flight timed out and must be resent."""
        self._ticks_waited += 1
        return self._ticks_waited >= RESEND_AFTER_TICKS
