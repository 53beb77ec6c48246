"""Preallocated WAL segments, zeroed and synced in advance so that later syncs write no metadata.

Syncing a zeroed or recycled file takes about half as long as a sync that also extends the file.
Preallocation also detects a full disk long before a client write needs the space (rule 9).
"""

import errno
from typing import Final

from respkv.log.files import File, FileSystem, join

SPARES_TARGET: Final = 2
# Linux caches a write as one folio, and each later write into it visits all of its blocks.
ZERO_BYTES_PER_STEP: Final = 256 << 10
_PREFIX: Final = "spare-"
_UNFINISHED: Final = "spare.new"
DISK_FULL_ERRNOS: Final = (errno.ENOSPC, errno.EDQUOT)


class DiskFull(OSError):
    """The disk is too full for a WAL write or a new segment. Nothing is lost; retry later."""


def is_disk_full(error: OSError) -> bool:
    """Return whether the error means a full disk or an exceeded quota."""
    return error.errno in DISK_FULL_ERRNOS


def fill_with_zeros(file: File, size: int) -> None:
    """Write `size` zero bytes, so that later writes need no allocation or metadata update."""
    zeros = bytes(min(ZERO_BYTES_PER_STEP, size))
    for offset in range(0, size, ZERO_BYTES_PER_STEP):
        file.write_at(offset, zeros[: size - offset])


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
            digits = name.removeprefix(_PREFIX)
            if not name.startswith(_PREFIX) or not digits.isdigit():
                continue
            self._last_number = max(self._last_number, int(digits))
            path = join(self._directory, name)
            file = self._fs.open(path)
            size = file.size()
            file.close()
            if size == self._segment_bytes:
                self.names.append(name)
            else:
                self._fs.remove(path)

    @property
    def wanted(self) -> bool:
        """Whether there are fewer spares than the target."""
        return len(self.names) < SPARES_TARGET

    @property
    def count(self) -> int:
        """The number of spares."""
        return len(self.names)

    def add(self, path: str) -> None:
        """Turn a synced file of a segment's size into a spare; the caller syncs the directory."""
        self._last_number += 1
        name = f"{_PREFIX}{self._last_number}"
        self._fs.rename(path, join(self._directory, name))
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

    def begin(self) -> str | None:
        """Return the path of the next spare to `fill`, None if there are enough."""
        return join(self._directory, _UNFINISHED) if self.wanted else None

    def fill(self, path: str) -> None:
        """Fill a file with zeros and sync it; thread-safe, as it touches no shared state."""
        file = self._fs.open(path, create=True)
        try:
            fill_with_zeros(file, self._segment_bytes)
            file.datasync()
        finally:
            file.close()

    def end(self, path: str, failure: OSError | None) -> None:
        """Add the filled file to the spares, or record that the disk is full.

        Raises:
            OSError: filling failed for a reason other than a full disk.
        """
        if failure is None:
            self.add(path)
            self._fs.sync_directory(self._directory)
            return
        self._fs.remove(path)
        if not is_disk_full(failure):
            raise failure
        self.full = True  # any remaining spare is reserved for writes already in flight

    def check_disk_space(self) -> None:
        """Set `full` if there is no disk space to replace the spares that have been used."""
        missing = SPARES_TARGET - len(self.names)
        self.full = self._fs.free_bytes(self._directory) < missing * self._segment_bytes
