"""Reads individual batches from a WAL segment without loading the entire file."""

from typing import Final

from respkv.log.files import FileSystem
from respkv.log.records import BATCH_HEADER, Batch, unpack_batch

_READ_AHEAD_BYTES: Final = 32 << 10  # one system call serves many small batches


class SegmentFile:
    """One incarnation of a segment file: recycling gives the file a new name and a new salt."""

    def __init__(self, fs: FileSystem, path: str, salt: int) -> None:
        self.fs = fs
        self.path = path
        self.salt = salt


class BatchReader:
    """A buffered segment reader; batches written after it was opened may not be visible."""

    def __init__(self, segment: SegmentFile) -> None:
        self._salt = segment.salt
        self._file = segment.fs.open(segment.path)
        self._size = self._file.size()
        self._window = b""
        self._window_at = 0

    def batch_at(self, offset: int) -> Batch | None:
        """Return the batch at `offset`, None if there is no valid one."""
        if not self._load(offset, BATCH_HEADER.size):
            return None
        _, _, salt, _, _, size, _ = BATCH_HEADER.unpack_from(self._window, offset - self._window_at)
        if salt != self._salt or not self._load(offset, BATCH_HEADER.size + size):
            return None
        batch = unpack_batch(self._window, offset, salt, self._window_at)
        if size > _READ_AHEAD_BYTES:
            self._window = b""  # release the buffer: the batch has its own copy
        return batch

    def close(self) -> None:
        """Close the file."""
        self._file.close()

    def _load(self, offset: int, size: int) -> bool:
        """Read this range into the buffer; return False if it extends past the end of the file."""
        if offset + size > self._size:
            return False
        if offset < self._window_at or offset + size > self._window_at + len(self._window):
            self._window = self._file.read_at(offset, max(size, _READ_AHEAD_BYTES))
            self._window_at = offset
        return len(self._window) >= size
