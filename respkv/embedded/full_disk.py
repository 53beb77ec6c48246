"""A `FileSystem` wrapper that simulates a full disk on demand.

As on a real disk, space that is already allocated can be overwritten, but no file can grow.
"""

import errno
import os
from collections.abc import Callable

from respkv.data.log.files import File, FileSystem


class FullDiskFile:
    """Wraps a file, and raises ENOSPC if it would grow while the disk is full."""

    def __init__(self, file: File, is_full: Callable[[], bool]) -> None:
        self.fd = file.fd
        self._file = file
        self._is_full = is_full
        self.read_at = file.read_at
        self.size = file.size
        self.staged = file.staged
        self.staged_written = file.staged_written
        self.write_staged = file.write_staged
        self.datasync = file.datasync
        self.close = file.close

    def write_at(self, offset: int, data: bytes) -> None:
        """Write all of `data`, or raise OSError."""
        self._refuse_growth(offset + len(data))
        self._file.write_at(offset, data)

    def allocate(self, size: int) -> None:
        """Make an empty file `size` zero bytes long, or raise OSError."""
        self._refuse_growth(size)
        self._file.allocate(size)

    def stage_at(self, offset: int, data: bytes) -> None:
        """Write all of `data` before the next sync, or raise OSError."""
        self._refuse_growth(offset + len(data))
        self._file.stage_at(offset, data)

    def _refuse_growth(self, size: int) -> None:
        if self._is_full() and size > self._file.size():
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


class FullDisk:
    """Wraps a `FileSystem`, which is full whenever `is_full()` returns true."""

    def __init__(self, disk: FileSystem, is_full: Callable[[], bool]) -> None:
        self._disk = disk
        self._is_full = is_full
        self.make_directory = disk.make_directory
        self.lock = disk.lock
        self.lock_descriptor = disk.lock_descriptor
        self.unlock = disk.unlock
        self.names = disk.names
        self.exists = disk.exists
        self.read_disk = disk.read_disk
        self.read_cached = disk.read_cached
        self.advise_random = disk.advise_random
        self.share = disk.share
        self.machine_start = disk.machine_start
        self.rename = disk.rename
        self.link = disk.link
        self.remove = disk.remove
        self.sync_directory = disk.sync_directory
        self.reserve_inodes = disk.reserve_inodes
        self.random_salt = disk.random_salt

    def open(self, path: str, create: bool = False) -> FullDiskFile:
        """Open for reading and writing; `create` makes a new, empty file."""
        return FullDiskFile(self._disk.open(path, create), self._is_full)

    def open_log(self, path: str) -> FullDiskFile:
        """Open a WAL segment."""
        return FullDiskFile(self._disk.open_log(path), self._is_full)

    def free_bytes(self, directory: str) -> int:
        """Return the free disk space: 0 while the disk is full."""
        return 0 if self._is_full() else self._disk.free_bytes(directory)
