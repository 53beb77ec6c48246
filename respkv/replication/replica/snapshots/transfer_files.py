"""The snapshot files at both ends of a transfer. Threads do their I/O, a window at a time."""

from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from typing import Final

from respkv.base.steps import Work
from respkv.data.log.snapshot import (
    SnapshotFile,
    SnapshotName,
    read_snapshot_chunks,
    read_snapshot_head,
)
from respkv.data.storage.damage import damage_in
from respkv.data.storage.volume import FileSet
from respkv.replication.replica.protocol.snapshot_transfer import CHUNK_BYTES, SnapshotChunk
from respkv.replication.replica.runtime import Runtime

WINDOW_BYTES: Final = 8 * CHUNK_BYTES  # small syncs never delay the WAL's syncs for long


class OutgoingSnapshot:
    """A `SnapshotSource`. The file stays open, so it survives later checkpoints."""

    def __init__(self, runtime: Runtime, state: SnapshotName) -> None:
        volume = runtime.storage.volume
        self._file = SnapshotFile(volume.fs, volume.directory, state)
        self.index, self.term, self.size = state.index, state.term, self._file.size
        self._runtime = runtime
        self._window = b""
        self._window_at = -WINDOW_BYTES
        self._is_reading = False
        self._is_closed = False

    def fetch(self, offset: int, then: Callable[[], None]) -> bool:
        """Return whether the chunk at `offset` is in memory; if not, `then` should ask again."""
        if self._is_reading:
            return False
        if 0 <= offset - self._window_at < WINDOW_BYTES:
            return True
        self._is_reading, self._window_at = True, offset
        self._runtime.run_blocking(self._read_window, partial(self._fetched, then))
        return False

    def read_at(self, offset: int, size: int) -> bytes:
        """Return up to `size` bytes of the file, after a successful `fetch`."""
        start = offset - self._window_at
        return self._window[start : start + size]

    def close(self) -> None:
        """Close the file on a thread: if it has been deleted, this frees its space."""
        self._is_closed = True
        if not self._is_reading:
            self._runtime.run_blocking(self._file.close, lambda _: None)

    def _read_window(self) -> None:
        """Read zeros for what is unreadable: the follower then rejects the file as damaged."""
        window = b""
        with suppress(OSError):
            window = self._file.read_at(self._window_at, WINDOW_BYTES)
        self._window = window.ljust(min(WINDOW_BYTES, self.size - self._window_at), b"\0")

    def _fetched(self, then: Callable[[], None], _: OSError | None) -> None:
        self._is_reading = False
        if self._is_closed:
            self.close()
        else:
            then()


class IncomingSnapshot:
    """A temporary file with the bytes that a leader has sent; `read_snapshot` verifies them."""

    def __init__(self, file_set: FileSet, state: SnapshotName, first: SnapshotChunk) -> None:
        self.state = state
        self.offset = 0
        self._file_set = file_set
        self._volume = file_set.volume
        self._name = f"{state.name}.{self._volume.fs.random_salt():x}.new"
        self._leader_term, self._size = first.term, first.size
        self._unwritten: list[bytes] = []
        self._written = 0

    def is_continued_by(self, chunk: SnapshotChunk) -> bool:
        """Return whether a chunk is of the same file. Two nodes' files of one state can differ."""
        own = self.state.index, self._leader_term, self._size
        return (chunk.index, chunk.term, chunk.size) == own

    def add(self, chunk: SnapshotChunk) -> bool:
        """Append a chunk if it is the next; return whether `writing` must run now."""
        if chunk.offset == self.offset and chunk.data:
            self._unwritten.append(chunk.data)
            self.offset += len(chunk.data)
        is_due = self.offset >= min(self._written + WINDOW_BYTES, self._size)
        return is_due and bool(self._unwritten)

    def writing(self) -> Work[None]:
        """Write and sync what was added so far. After an error, the file must be abandoned.

        Raises:
            LogDamaged: the complete file would replace an own one, and cannot be verified.
        """
        parts, self._unwritten, end = self._unwritten, [], self.offset
        yield partial(self._write, parts)
        self._written = end
        fs, path = self._volume.fs, self._volume.path(self._name)
        if end >= self._size and self.state.name in fs.names(self._volume.directory):
            try:
                with closing(fs.open(path)) as file:
                    read_snapshot_head(file.read_at, path)
                    yield from map(len, read_snapshot_chunks(file.read_at, path))
            except OSError as error:
                raise damage_in(error, path) from None

    def finish(self) -> None:
        """Rename the complete file into place; the caller syncs the directory."""
        self._volume.fs.rename(self._volume.path(self._name), self._volume.path(self.state.name))

    def abandon(self) -> None:
        """Have the file deleted."""
        self._file_set.obsolete.append(self._name)

    def _write(self, parts: list[bytes]) -> None:
        path = self._volume.path(self._name)
        with closing(self._volume.fs.open(path, create=not self._written)) as file:
            file.write_at(self._written, b"".join(parts))
            file.datasync()
