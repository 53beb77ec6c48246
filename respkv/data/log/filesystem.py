"""The `FileSystem` and `File` implementations that use the operating system."""

import contextlib
import errno
import mmap
import os
import time
from typing import Final

from respkv.base.file_names import SPARE_INODE
from respkv.base.system import system
from respkv.data.log.file_io import (
    NO_DIRECT_WRITES,
    CachedReader,
    DirectFile,
    RealFile,
    read_past_cache,
)
from respkv.data.log.files import DirectoryLocked, File
from respkv.data.log.spares import is_disk_full

# How long to wait for a locked directory. If the owner is alive, wait briefly, as it may just have
# been killed. If it has exited, wait longer, until its orphaned child processes are gone: even
# a killed one must finish its disk write, and get the CPU time to free its memory.
KILLED_SECONDS: Final = 1.0
LEFT_BEHIND_SECONDS: Final = 60.0
# A parent that this user may not open, or a file system that cannot sync a directory
_NO_DIRECTORY_SYNC: Final = (errno.EACCES, errno.EPERM, errno.EINVAL, errno.EROFS)


def wait_for_lock(fd: int) -> str:
    """Take a directory's lock, or return its owner. A killed server holds it for a moment longer."""
    began = time.monotonic()
    while not system.try_lock(fd):
        owner = system.read_at(fd, 32, 0).decode(errors="replace").strip()
        has_exited = owner.isdigit() and not system.is_alive(int(owner))
        if time.monotonic() - began > (LEFT_BEHIND_SECONDS if has_exited else KILLED_SECONDS):
            return owner or "unknown"
        time.sleep(0.01)
    return ""


def write_owner(fd: int, owner: bytes) -> None:
    """Name the holder of a lock. The lock holds without that, so a full disk is no error."""
    try:
        os.ftruncate(fd, 0)
        system.write_at(fd, owner, 0)
    except OSError as error:
        if not is_disk_full(error):
            raise


class _SpareInodes:
    """Empty files. Threads may share them, since each owns the path that it has popped."""

    def __init__(self) -> None:
        self.count = 0
        self.missing: list[str] = []
        self._held: list[str] = []

    def refill(self) -> int:
        """Create the missing files; return how many the disk has no room for."""
        with contextlib.suppress(IndexError):
            while path := self.missing.pop():
                try:
                    os.close(system.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL))
                except FileExistsError:
                    pass
                except OSError as error:
                    self.missing.append(path)
                    return len(self.missing) if is_disk_full(error) else 0
                self._held.append(path)
        return 0

    def take(self, path: str) -> None:
        """Rename one to `path`, if any is left. Another program might get the inode of a deleted one."""
        with contextlib.suppress(IndexError):
            while not os.path.lexists(path):
                spare = self._held.pop()
                with contextlib.suppress(OSError):
                    if not os.lstat(spare).st_size:
                        os.rename(spare, path)
                self.missing.append(spare)


class RealFileSystem:
    """The operating system's file system."""

    def __init__(self) -> None:
        self.read_cached = CachedReader().read
        self._locks: dict[str, int] = {}
        self._inodes = _SpareInodes()

    def make_directory(self, directory: str) -> None:
        """Create the directory and its parents where missing, and make their names durable."""
        os.makedirs(directory, mode=0o700, exist_ok=True)
        self.sync_parents(directory)

    def sync_parents(self, directory: str) -> None:
        """Make the names of a directory and its parents durable, up to their mount point.

        Nothing shows which of them an earlier process created before it was killed. So this syncs
        every parent in which this user can create a directory.
        """
        path = os.path.realpath(directory)
        while not os.path.ismount(path) and (parent := os.path.dirname(path)) != path:
            try:
                if os.access(parent, os.W_OK):
                    self.sync_directory(parent)
            except OSError as error:
                if error.errno not in _NO_DIRECTORY_SYNC:
                    raise
            path = parent

    def lock(self, directory: str) -> None:
        """Lock the directory until `unlock` or process exit."""
        fd = system.open(os.path.join(directory, "lock"), os.O_RDWR | os.O_CREAT)
        if owner := wait_for_lock(fd):
            os.close(fd)
            raise DirectoryLocked(
                f"{directory} is in use by another server (process {owner} or one "
                "of its children): stop that server, or choose another directory with --dir"
            )
        write_owner(fd, b"%d\n" % os.getpid())
        self._locks[directory] = fd

    def lock_descriptor(self, directory: str) -> int:
        """Return the descriptor that holds the lock on a directory, -1 if it is not locked."""
        return self._locks.get(directory, -1)

    def unlock(self, directory: str) -> None:
        """Unlock the directory, if it is locked."""
        fd = self._locks.pop(directory, -1)
        if fd >= 0:
            os.close(fd)

    def names(self, directory: str) -> list[str]:
        """Return the sorted names of the regular files in a directory, and of links to such."""
        with os.scandir(directory) as entries:
            return sorted(
                [
                    entry.name
                    for entry in entries
                    if (os.path.isfile(entry) if entry.is_symlink() else entry.is_file())
                ]
            )

    def exists(self, path: str) -> bool:
        """Return whether a name is taken, even by a directory or a dangling link."""
        return os.path.lexists(path)

    def open(self, path: str, create: bool = False) -> RealFile:
        """Open for reading and writing; `create` makes a new, empty file."""
        flags = os.O_RDWR
        if create:
            flags |= os.O_CREAT | os.O_TRUNC
        try:
            return RealFile(system.open(path, flags))
        except OSError as error:
            if not (create and is_disk_full(error)):
                raise
        self._inodes.take(path)
        return RealFile(system.open(path, flags))

    def open_log(self, path: str) -> File:
        """Open an existing segment for batch writes, with direct I/O where it is supported."""
        cached = self.open(path)
        if not system.direct_flag:
            return cached
        try:
            return DirectFile(path, cached)
        except OSError as error:
            if error.errno not in NO_DIRECT_WRITES:
                cached.close()
                raise
            return cached

    def read_disk(self, path: str) -> bytes:
        """Sync a file and return its contents as stored on disk, bypassing the page cache."""
        file = RealFileSystem.open(self, path)
        try:
            file.datasync()
            size = file.size()
            system.drop_page_cache(file.fd)  # for file systems without direct reads
            if not system.direct_flag:
                return file.read_at(0, size)
            try:
                return read_past_cache(path, size)
            except OSError as error:
                if error.errno not in NO_DIRECT_WRITES:
                    raise
                return file.read_at(0, size)
        finally:
            file.close()

    def advise_random(self, file: File) -> None:
        """Turn readahead and access times off for an open file."""
        system.advise_random(file.fd)

    def share(self, path: str, size: int) -> memoryview:
        """Create a file and return a shared memory mapping of it.

        The kernel kills the process if a modified page cannot be given disk space. Copy-on-write
        file systems may need new space for any write, so on those the result is private memory
        instead. So it is where the volume refuses shared mappings, as FUSE and 9p may.
        """
        file = RealFile(system.open(path, os.O_RDWR | os.O_CREAT))
        try:
            file.write_at(0, bytes(size))  # in place: a full disk might not give its blocks back
            if file.size() > size:
                os.ftruncate(file.fd, size)
            if system.may_map(path):
                with contextlib.suppress(OSError):
                    return memoryview(mmap.mmap(file.fd, size))
            return memoryview(bytearray(size))
        finally:
            file.close()

    def machine_start(self) -> bytes:
        """Return an identifier of the current boot, or empty bytes if the system has none."""
        return system.boot_id()

    def rename(self, source: str, destination: str) -> None:
        """Rename a file, replacing any file at the destination."""
        os.replace(source, destination)
        self._inodes.refill()

    def link(self, source: str, destination: str) -> None:
        """Give a file a second name. Not every file system can."""
        os.link(source, destination)

    def remove(self, path: str) -> None:
        """Delete a file."""
        with contextlib.suppress(FileNotFoundError):
            os.remove(path)
        self._inodes.refill()  # before another program takes that inode

    def sync_directory(self, directory: str) -> None:
        """Make creations, renames and removals durable."""
        system.sync_directory(directory)

    def free_bytes(self, directory: str) -> int:
        """Return the free disk space in bytes."""
        return system.free_bytes(directory)

    def reserve_inodes(self, directory: str, count: int) -> int:
        """Keep at least so many empty files in the data directory; return how many do not fit."""
        inodes = self._inodes
        while inodes.count < count:
            inodes.count += 1
            inodes.missing.append(os.path.join(directory, SPARE_INODE.format(inodes.count)))
        return inodes.refill() if inodes.missing else 0

    def random_salt(self) -> int:
        """Return 64 random bits."""
        return int.from_bytes(os.urandom(8), "little")
