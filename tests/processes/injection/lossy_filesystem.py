"""A `FileSystem` that loses all unsynced writes and directory changes when the process dies.

kill -9 leaves the page cache intact, so a server that never syncs would survive it. Here each write
goes to an in-memory journal, which is applied to the disk when the server or its sync helper syncs
the descriptor. Likewise, creations, renames and removals reach the directory only in
`sync_directory`. Killing the server and its children thus gives the worst case of a power loss.
A child that exports a checkpoint uses the real directory, and so sees only what is durable.
"""

import ctypes
import errno
import fcntl
import os
import random
import struct
import tempfile
import threading
import weakref
from collections.abc import Callable, Iterator
from functools import wraps
from pathlib import Path

from respkv.data.log.files import NOTHING_STAGED, File
from respkv.data.log.filesystem import RealFileSystem

# Journal layout: the applied position, the target path, then records of offset, size and data.
# All-zero data is omitted, since a spare segment is 16 MiB of zeros.
_APPLIED = struct.Struct("<Q")
_PATH = struct.Struct("<H")
_RECORD = struct.Struct("<QQ?")
_FIRST_RECORD_AT = 4096


def apply_journal(journal: int) -> None:
    """Apply a file's journal to the disk; the descriptor may come from another process."""
    fcntl.lockf(journal, fcntl.LOCK_EX)
    try:
        start = _APPLIED.unpack(os.pread(journal, _APPLIED.size, 0))[0]
        end = start
        disk = os.open(_disk_path(journal), os.O_WRONLY)
        try:
            for offset, data, next_record in _records(journal, start):
                os.pwrite(disk, data, offset)
                end = next_record
        finally:
            os.close(disk)
        os.pwrite(journal, _APPLIED.pack(end), 0)
    finally:
        fcntl.lockf(journal, fcntl.LOCK_UN)


def _disk_path(journal: int) -> bytes:
    size = _PATH.unpack(os.pread(journal, _PATH.size, _APPLIED.size))[0]
    return os.pread(journal, size, _APPLIED.size + _PATH.size)


def _records(journal: int, at: int) -> Iterator[tuple[int, bytes, int]]:
    """Yield each record's offset and data, and the position of the next record."""
    end = os.fstat(journal).st_size
    while at < end:
        offset, size, is_zero = _RECORD.unpack(os.pread(journal, _RECORD.size, at))
        at += _RECORD.size
        if is_zero:
            yield offset, bytes(size), at
        else:
            at += size
            yield offset, os.pread(journal, size, at - size), at


def _locked(method: Callable) -> Callable:
    """Make a method atomic for the server's threads."""

    @wraps(method)
    def locked(self: LossyFile | LossyFileSystem, *arguments: object, **named: object) -> object:
        with self.mutex:
            return method(self, *arguments, **named)

    return locked


def _discard(journal: int, disk_path: str) -> None:
    os.close(journal)
    Path(disk_path).unlink(missing_ok=True)


class LossyFile:
    """One file, shared by all who open it in this process; `fd` is its journal's descriptor."""

    def __init__(self, disk_path: str) -> None:
        self.disk_path = disk_path
        self.fd = ctypes.CDLL(None).memfd_create(b"journal", 1)  # `os` may lack it; 1: CLOEXEC
        self.mutex = threading.RLock()
        weakref.finalize(self, _discard, self.fd, disk_path).atexit = False
        path = os.fsencode(disk_path)
        header = _APPLIED.pack(_FIRST_RECORD_AT) + _PATH.pack(len(path)) + path
        os.pwrite(self.fd, header.ljust(_FIRST_RECORD_AT, b"\0"), 0)
        self._journal_end = _FIRST_RECORD_AT
        self._size = os.stat(disk_path).st_size

    @_locked
    def read_at(self, offset: int, size: int) -> bytes:
        """Return up to `size` bytes, including unsynced writes."""
        start = _APPLIED.unpack(os.pread(self.fd, _APPLIED.size, 0))[0]
        size = max(0, min(size, self._size - offset))
        disk = os.open(self.disk_path, os.O_RDONLY)
        try:
            content = bytearray(os.pread(disk, size, offset).ljust(size, b"\0"))
        finally:
            os.close(disk)
        for at, data, _ in _records(self.fd, start):
            first, last = max(at, offset), min(at + len(data), offset + size)
            if first < last:
                content[first - offset : last - offset] = data[first - at : last - at]
        return bytes(content)

    @_locked
    def write_at(self, offset: int, data: bytes) -> None:
        """Write to the journal only."""
        is_zero = data.count(0) == len(data)
        record = _RECORD.pack(offset, len(data), is_zero) + (b"" if is_zero else data)
        os.pwrite(self.fd, record, self._journal_end)
        self._journal_end += len(record)
        self._size = max(self._size, offset + len(data))

    stage_at = write_at

    def allocate(self, size: int) -> None:
        """Make an empty file `size` zero bytes long."""
        self.write_at(0, bytes(size))

    def staged(self) -> tuple[int, memoryview]:
        """Return no staged data: this file never stages writes."""
        return NOTHING_STAGED

    def staged_written(self) -> None:
        """Do nothing: this file never stages writes."""

    def write_staged(self) -> None:
        """Do nothing: this file never stages writes."""

    def size(self) -> int:
        """Return the file's length in bytes."""
        return self._size

    @_locked
    def datasync(self) -> None:
        """Make everything written so far durable."""
        apply_journal(self.fd)

    def close(self) -> None:
        """Do nothing: closing does not sync, and the journal lasts as long as the file."""


class LossyFileSystem(RealFileSystem):
    """Stores contents as numbered files in a sibling directory; a durable name is a hard link."""

    def __init__(self, directory: str) -> None:
        super().__init__()
        self.read_cached = self._read_cached
        self.mutex = threading.RLock()
        self._created: list[LossyFile] = []  # keeps their contents until the names are durable
        self._contents = Path(
            tempfile.mkdtemp(
                prefix=f"{os.path.basename(directory)}.contents-", dir=os.path.dirname(directory)
            )
        )
        self._content_count = 0
        self._files: dict[str, LossyFile | None] = {}  # this process's view; None: removed
        self._unsynced: list[tuple[str, ...]] = []  # directory changes that are not durable yet

    @_locked
    def names(self, directory: str) -> list[str]:
        """Return the names in a directory, sorted."""
        names = set(super().names(directory))
        for path, file in self._files.items():
            if os.path.dirname(path) == directory:
                (names.discard if file is None else names.add)(os.path.basename(path))
        return sorted(names)

    @_locked
    def open(self, path: str, create: bool = False) -> LossyFile:  # type: ignore[override]
        """Open for reading and writing; `create` makes a new, empty file."""
        if not create and path in self._files:
            file = self._files[path]
            if file is None:
                raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
            return file
        content = self._new_content_path()
        if create:
            Path(content).touch()
            self._unsynced.append(("create", content, path))
        else:
            os.link(path, content)
        file = self._files[path] = LossyFile(content)
        if create:
            self._created.append(file)
        return file

    def open_log(self, path: str) -> LossyFile:  # type: ignore[override]
        """Open a log segment, like any other file."""
        return self.open(path)

    def _read_cached(self, file: File, offset: int, size: int) -> bytes | None:
        """Miss the page cache at random, so that threads read records too."""
        return file.read_at(offset, size) if random.random() < 0.9 else None

    def read_disk(self, path: str) -> bytes:
        """Sync a file, and return its entire contents."""
        file = self.open(path)
        file.datasync()
        return file.read_at(0, file.size())

    @_locked
    def rename(self, source: str, destination: str) -> None:
        """Rename a file, replacing any existing destination."""
        file = self.open(source)
        self._files[source] = None
        self._files[destination] = file
        self._unsynced.append(("rename", source, destination))

    @_locked
    def link(self, source: str, destination: str) -> None:
        """Give a file a second name."""
        file = self._files[destination] = self.open(source)
        self._created.append(file)
        self._unsynced.append(("create", file.disk_path, destination))

    @_locked
    def remove(self, path: str) -> None:
        """Delete a file."""
        if self._files.get(path) is not None or os.path.exists(path):
            self._files[path] = None
            self._unsynced.append(("remove", path))

    @_locked
    def sync_directory(self, directory: str) -> None:
        """Make creations, renames and removals durable, in the order they were made."""
        changes, self._unsynced = self._unsynced, []
        for change in changes:
            if change[0] == "create":
                link = self._new_content_path()
                os.link(change[1], link)
                os.rename(link, change[2])
            elif change[0] == "rename":
                os.rename(change[1], change[2])
            else:
                super().remove(change[1])
        for path in [path for path, file in self._files.items() if file is None]:
            del self._files[path]
        self._created.clear()

    def _new_content_path(self) -> str:
        self._content_count += 1
        return str(self._contents / str(self._content_count))
