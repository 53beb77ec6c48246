"""Preallocated WAL segments, zeroed and synced in advance so that later syncs write no metadata.

Syncing a zeroed or recycled file takes about half as long as a sync that also extends the file.
Preallocation also detects a full disk long before a client write needs the space (rule 9).

`Opening` and `Recycling` are the parts of the WAL's work on segments that wait for the disk. They
touch no state of the log, so threads can run them.
"""

import errno
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final

from respkv.base import file_names
from respkv.data.log.files import File, FileSystem, join
from respkv.data.log.records import SEGMENT_MAGIC, SegmentHeader, pack_segment_header
from respkv.data.log.segment import segment_name

SPARES_TARGET: Final = 2
# Linux caches a write as one folio, and each later write into it visits all of its blocks.
ZERO_BYTES_PER_STEP: Final = 256 << 10
ZERO_BYTES_PER_SYNC: Final = 1 << 20  # the log's syncs wait behind this much at the device
_PREFIX: Final = "spare-"
_HEAD_BYTES: Final = 512
_UNFINISHED: Final = "spare.new"
_UNFINISHED_SEGMENT: Final = "segment.new"
DISK_FULL_ERRNOS: Final = (errno.ENOSPC, errno.EDQUOT)


class DiskFull(OSError):
    """The disk is too full for a WAL write or a new segment. Nothing is lost; retry later."""


def is_disk_full(error: OSError) -> bool:
    """Return whether the error means a full disk or an exceeded quota."""
    return error.errno in DISK_FULL_ERRNOS


def fill_with_zeros(file: File, end: int, start: int = 0) -> None:
    """Write zeros up to `end`, so that later writes need no allocation or metadata update."""
    zeros = bytes(min(ZERO_BYTES_PER_STEP, end - start))
    for offset in range(start, end, ZERO_BYTES_PER_STEP):
        file.write_at(offset, zeros[: end - offset])


class Spares:
    """The spare segments of one log; all have the size of a segment."""

    def __init__(self, fs: FileSystem, directory: str, segment_bytes: int) -> None:
        self.names: list[str] = []
        self.full = False  # there is no disk space for the missing spares
        self._fs = fs
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._last_number = 0

    def find(self) -> None:
        """Find the spares left by an earlier process; the caller syncs the directory."""
        for name in self._fs.names(self._directory):
            match = file_names.SPARE.fullmatch(name)
            path = join(self._directory, name)
            if match is None or (size := self._size_if_spare(path)) is None:
                continue
            self._last_number = max(self._last_number, int(match[1]))
            if size == self._segment_bytes:
                self.names.append(name)
            else:
                self._fs.remove(path)

    def _size_if_spare(self, path: str) -> int | None:
        """Return None for a user's file: a spare begins with zeros, or with a segment's header."""
        with suppress(OSError), closing(self._fs.open(path)) as file:
            head = file.read_at(0, _HEAD_BYTES)
            if head.startswith(SEGMENT_MAGIC) or (head and not any(head)):
                return file.size()
        return None

    @property
    def wanted(self) -> bool:
        """Whether there are fewer spares than the target."""
        return len(self.names) < SPARES_TARGET

    @property
    def count(self) -> int:
        """The number of spares."""
        return len(self.names)

    def rename(self, path: str) -> str:
        """Give a synced file of a segment's size the name of a spare, and return that for `add`."""
        self._last_number += 1
        while self._fs.exists(join(self._directory, name := f"{_PREFIX}{self._last_number}")):
            self._last_number += 1
        self._fs.rename(path, join(self._directory, name))
        return name

    def add(self, name: str) -> None:
        """Make a renamed file available to `take`."""
        self.names.append(name)
        if not self.wanted:
            self.full = False

    def take(self, path: str) -> bool:
        """Rename a spare to `path`; return False if there is none."""
        if not self.names:
            return False
        self._fs.rename(join(self._directory, self.names[0]), path)
        del self.names[0]
        return True

    def delete_one(self) -> None:
        """Delete one spare to free disk space."""
        if self.names:
            self._fs.remove(join(self._directory, self.names.pop()))
            self._fs.sync_directory(self._directory)

    def make_room_for[Result](self, call: Callable[[], Result]) -> Result:
        """Run a step that a start cannot do without, and delete spares while the disk is too full."""
        while True:
            try:
                return call()
            except OSError as error:
                if not (is_disk_full(error) and self.names):
                    raise
                self.delete_one()

    def begin(self) -> str | None:
        """Return the path of the next spare to `fill`, None if there are enough."""
        return join(self._directory, _UNFINISHED) if self.wanted else None

    def fill(self, path: str) -> None:
        """Fill a file with zeros and sync it; thread-safe, as it changes no shared state.

        It is synced in parts, unless no other spare is left: the log may then need it soon.
        """
        with closing(self._fs.open(path, create=True)) as file:
            for start in range(0, self._segment_bytes, ZERO_BYTES_PER_SYNC):
                end = min(start + ZERO_BYTES_PER_SYNC, self._segment_bytes)
                fill_with_zeros(file, end, start)
                if self.names or end == self._segment_bytes:
                    file.datasync()

    def end(self, path: str, failure: OSError | None) -> None:
        """Add the filled file to the spares, or record that the disk is full.

        Raises:
            OSError: filling failed for a reason other than a full disk.
        """
        if failure is None:
            self.add(self.rename(path))  # not synced: a power loss costs only this spare
            return
        self._fs.remove(path)
        if not is_disk_full(failure):
            raise failure
        self.full = True  # any remaining spare is reserved for writes already in flight

    def check_disk_space(self) -> None:
        """Set `full` if there is no disk space to replace the spares that have been used."""
        missing = SPARES_TARGET - len(self.names)
        self.full = self._fs.free_bytes(self._directory) < missing * self._segment_bytes


class Opening:
    """A new segment. Once its `calls` have succeeded, its name and its header are durable.

    The calls may run in any order, or concurrently. They raise `DiskFull` if they leave no file.
    """

    def __init__(
        self, fs: FileSystem, directory: str, header: SegmentHeader, checkpoint: list[bytes]
    ) -> None:
        self.header = header
        self.checkpoint = checkpoint  # the records of its first batch
        self.path = join(directory, segment_name(header.number))
        self.file: File
        self._has_spare = self._zeroes = False
        self._fs = fs
        self._directory = directory

    def plan(self, spares: Spares, segment_bytes: int) -> None:
        """Take a spare if one fits, which decides the `calls`."""
        self._has_spare = self.header.size == segment_bytes and spares.take(self.path)
        # A large batch is about to fill a larger segment, so zeroing is unnecessary.
        self._zeroes = self.header.size <= segment_bytes

    @property
    def calls(self) -> list[Callable[[], None]]:
        """The work that waits for the disk."""
        return [self._write_header, self._sync_directory] if self._has_spare else [self._create]

    def _write_header(self) -> None:
        self.file = self._fs.open_log(self.path)
        try:
            self.file.write_at(0, pack_segment_header(self.header))
        except OSError as error:
            self.file.close()
            if not is_disk_full(error):
                raise
            self._fs.remove(self.path)  # freeing its space is worth more than its preallocation
            raise self._no_space(error) from None
        self.file.datasync()

    def _create(self) -> None:
        """The file is renamed at full size, so a short segment is damage."""
        unfinished = join(self._directory, _UNFINISHED_SEGMENT)
        try:
            with closing(self._fs.open(unfinished, create=True)) as file:
                if self._zeroes:
                    fill_with_zeros(file, self.header.size)
                else:
                    file.allocate(self.header.size)
                file.write_at(0, pack_segment_header(self.header))
                file.datasync()
            self._fs.rename(unfinished, self.path)
        except OSError as error:
            with suppress(OSError):
                self._fs.remove(unfinished)
            if is_disk_full(error):
                raise self._no_space(error) from None
            raise
        self._sync_directory()
        self.file = self._fs.open_log(self.path)

    def _sync_directory(self) -> None:
        self._fs.sync_directory(self._directory)

    def _no_space(self, error: OSError) -> DiskFull:
        return DiskFull(error.errno, "no disk space for a new log segment", self.path)


class Recycling:
    """Segments that have left the log and have been renamed, though not durably yet."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self.spares: list[str] = []  # names
        self.obsolete: list[str] = []  # paths
        self._fs = fs
        self._directory = directory

    def run(self) -> None:
        """Delete the obsolete files, and make all renames durable."""
        for path in self.obsolete:
            self._fs.remove(path)
        self._fs.sync_directory(self._directory)
