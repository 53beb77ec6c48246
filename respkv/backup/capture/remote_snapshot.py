"""Downloads a snapshot file from a node, and verifies its checksums on the way."""

from collections.abc import Iterator

from respkv.backup.capture.nodes import ReplicaStatus
from respkv.log.snapshot import SnapshotName, read_snapshot_chunks, read_snapshot_head


class SnapshotGone(Exception):
    """A newer snapshot replaced the one that was about to be downloaded."""


class RemoteSnapshot:
    """A replica's current snapshot.

    Raises:
        SnapshotGone, Refused, Unreachable: the node no longer serves it.
        LogDamaged: the node's file is damaged.
    """

    def __init__(self, replica: ReplicaStatus) -> None:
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
        replica = self._replica
        request = replica.node.link.submit(
            "SNAPSHOT", replica.partition, replica.snapshot_index, offset
        )
        piece: bytes | None = request.result()
        if piece is None:
            raise SnapshotGone
        return piece
