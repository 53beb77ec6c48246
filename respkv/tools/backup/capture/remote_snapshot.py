"""Downloads a snapshot file from a node, and verifies its checksums on the way."""

from collections.abc import Callable, Iterator

from respkv.data.log.snapshot import SnapshotName, read_snapshot_chunks, read_snapshot_head
from respkv.tools.backup.capture.nodes import ReplicaStatus
from respkv.tools.backup.log_range import LogRange, Position
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.refusals import code_of


class SnapshotGone(Exception):
    """A newer state replaced the one that was about to be downloaded."""


def request_base(replica: ReplicaStatus, hold: str) -> LogRange:
    """Have a node export its newest state, and hold the entries after it.

    Raises:
        ErrorReply, Unreachable: the node cannot do that now.
    """
    *position, offset_ms = replica.node.link.submit("BASE", hold, replica.partition).result()
    base = Position(*position)
    return LogRange(base, base, offset_ms, base.time_ms)


class RemoteSnapshot:
    """A replica's snapshot at an index. `waiting` is called while the node is still writing it.

    Raises:
        SnapshotGone, ErrorReply, Unreachable: the node no longer serves it.
        LogDamaged: the node's file is damaged.
    """

    def __init__(self, replica: ReplicaStatus, index: int, waiting: Callable[[], None]) -> None:
        self._index = index
        self._waiting = waiting
        self._replica = replica
        self._buffer = b""
        self._buffer_at = 0  # the file offset of the buffer
        self._path = f"the snapshot of partition {replica.partition} at {replica.node.link.address}"
        self.name = SnapshotName(read_snapshot_head(self._read_at, self._path))

    def chunks(self) -> Iterator[bytes]:
        """Yield the snapshot's chunks; call this once."""
        return read_snapshot_chunks(self._read_at, self._path)

    def _read_at(self, offset: int, size: int) -> bytes:
        """Return bytes of the file; offsets must ascend."""
        end = self._buffer_at + len(self._buffer)
        if offset + size > end:
            pieces = [self._buffer[offset - self._buffer_at :]]
            while offset + size > end and (piece := self._download(end)):
                pieces.append(piece)
                end += len(piece)
            self._buffer, self._buffer_at = b"".join(pieces), offset
        start = offset - self._buffer_at
        return self._buffer[start : start + size]

    def _download(self, offset: int) -> bytes:
        link, partition = self._replica.node.link, self._replica.partition
        while True:
            try:
                piece: bytes | None = link.submit(
                    "SNAPSHOT", partition, self._index, offset
                ).result()
                break
            except ErrorReply as refusal:
                if code_of(refusal) != "EXPORTING":
                    raise
            self._waiting()
        if piece is None:
            raise SnapshotGone
        return piece
