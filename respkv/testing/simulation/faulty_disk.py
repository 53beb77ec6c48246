"""An in-memory disk that loses or tears unsynced writes, and can fail or crash at any operation.

It implements `FileSystem`, so the WAL runs on it unchanged in crash tests and in the simulator.
"""

import errno
from dataclasses import dataclass, field

from respkv.base.clock import Rng
from respkv.data.log.files import NOTHING_STAGED, DirectoryLocked, File

SECTOR = 512


class SimulatedCrash(BaseException):
    """A crash at a disk operation. A BaseException, so that the code under test cannot catch it."""


@dataclass
class _Inode:
    """A file's page cache content, its durable content, and the unsynced writes between them."""

    content: bytearray = field(default_factory=bytearray)
    durable: bytearray = field(default_factory=bytearray)
    unsynced: list[tuple[int, bytes]] = field(default_factory=list)


class FaultyFile:
    """An open file of a `FaultyDisk`."""

    def __init__(self, disk: FaultyDisk, inode: _Inode) -> None:
        self.fd = -1
        self._disk = disk
        self._inode = inode

    def read_at(self, offset: int, size: int) -> bytes:
        """Return up to `size` bytes."""
        self._disk.check_read()
        data = bytes(self._inode.content[offset : offset + size])
        self._disk.read_bytes += len(data)
        return data

    def write_at(self, offset: int, data: bytes) -> None:
        """Write; durable only after `datasync`."""
        self._disk.operation("write")
        content = self._inode.content
        growth = offset + len(data) - len(content)
        if growth > 0:
            if self._disk.used + growth > self._disk.capacity:
                raise OSError(errno.ENOSPC, "no space left")
            self._disk.used += growth
            content.extend(bytes(growth))
        content[offset : offset + len(data)] = data
        self._inode.unsynced.append((offset, data))

    def stage_at(self, offset: int, data: bytes) -> None:
        """Write immediately; this disk does not stage writes."""
        self.write_at(offset, data)

    def allocate(self, size: int) -> None:
        """Make an empty file `size` zero bytes long."""
        self.write_at(0, bytes(size))

    def staged(self) -> tuple[int, memoryview]:
        """Return that no write is staged."""
        return NOTHING_STAGED

    def staged_written(self) -> None:
        """Do nothing: no write is ever staged."""

    def write_staged(self) -> None:
        """Do nothing: no write is ever staged."""

    def size(self) -> int:
        """Return the length in bytes."""
        return len(self._inode.content)

    def datasync(self) -> None:
        """Make all writes durable."""
        inode = self._inode
        try:
            self._disk.operation("sync")
        except OSError:
            # After a failed fsync, pages count as clean and stay readable, but may not be durable.
            inode.durable = self._disk.survivor(inode).durable
            inode.unsynced.clear()
            raise
        if self._disk.syncs_lie:
            return
        _apply(inode.durable, inode.unsynced)
        inode.unsynced.clear()

    def close(self) -> None:
        """Close without syncing."""


def _apply(target: bytearray, writes: list[tuple[int, bytes]]) -> None:
    for offset, data in writes:
        if offset + len(data) > len(target):
            target.extend(bytes(offset + len(data) - len(target)))
        target[offset : offset + len(data)] = data


class FaultyDisk:
    """One machine's disk. It has a single directory level, which is all that the WAL uses."""

    def __init__(self, rng: Rng, crash_at: int = -1, capacity: int = 1 << 40) -> None:
        self.rng = rng
        self.crash_at = crash_at  # number of the operation that crashes; -1: none
        self.capacity = capacity
        self.used = 0
        self.operations = 0
        self.read_bytes = 0
        self.syncs = 0  # of files and directories
        self.fail_next = 0  # errno that the next operation raises
        self.fail_at = -1  # number of the operation that fails; -1: none
        self.read_errno = 0  # errno that every read raises; 0: none
        self.failed_reads = 0
        self.syncs_lie = False  # a planted fault: syncs report success and do nothing
        self.has_links = True
        self.lost_writes = 0
        self.torn_writes = 0
        self._names: dict[str, _Inode] = {}
        self._durable_names: dict[str, _Inode] = {}
        self._locked: set[str] = set()

    def operation(self, kind: str) -> None:
        """Count an operation, and crash or fail if a fault is scheduled for it."""
        self.operations += 1
        self.syncs += kind.startswith("sync")
        if self.operations - 1 == self.crash_at:
            raise SimulatedCrash(f"crash at disk operation {self.crash_at} ({kind})")
        if self.operations - 1 == self.fail_at:
            raise OSError(errno.EIO, "injected")
        if self.fail_next:
            number, self.fail_next = self.fail_next, 0
            raise OSError(number, "injected")

    def check_read(self) -> None:
        """Fail a read while `read_errno` is set."""
        if self.read_errno:
            self.failed_reads += 1
            raise OSError(self.read_errno, "injected")

    # --- FileSystem --------------------------------------------------------------------------

    def make_directory(self, directory: str) -> None:
        """Do nothing: directories exist implicitly."""

    def lock(self, directory: str) -> None:
        """Lock the directory until `unlock` or a crash."""
        if directory in self._locked:
            raise DirectoryLocked(directory)
        self._locked.add(directory)

    def lock_descriptor(self, directory: str) -> int:
        """Return -1: there is no child process to inherit the lock."""
        return -1

    def unlock(self, directory: str) -> None:
        """Release the directory lock."""
        self._locked.discard(directory)

    def names(self, directory: str) -> list[str]:
        """Return the names in a directory, sorted."""
        prefix = directory + "/"
        return sorted(name[len(prefix) :] for name in self._names if name.startswith(prefix))

    def exists(self, path: str) -> bool:
        """Return whether a file exists."""
        return path in self._names

    def open(self, path: str, create: bool = False) -> FaultyFile:
        """Open; `create` makes a new, empty file."""
        if create:
            self.operation("create")
            self._names[path] = _Inode()
        elif path not in self._names:
            raise FileNotFoundError(errno.ENOENT, "no such file", path)
        return FaultyFile(self, self._names[path])

    def open_log(self, path: str) -> FaultyFile:
        """Open a WAL segment."""
        return self.open(path)

    def read_disk(self, path: str) -> bytes:
        """Sync a file and return its durable content, bypassing the page cache."""
        self.open(path).datasync()
        self.check_read()
        return bytes(self._names[path].durable)

    def read_cached(self, file: File, offset: int, size: int) -> bytes | None:
        """Read, or decide at random that the read would wait for the device."""
        self.check_read()
        return file.read_at(offset, size) if self.rng.below(4) else None

    def advise_random(self, file: File) -> None:
        """Do nothing: this disk has no readahead."""

    def share(self, path: str, size: int) -> memoryview:
        """Create a file and return a view of it, like a shared mapping that is never synced."""
        self.open(path, create=True).allocate(size)
        return memoryview(self._names[path].content)

    def machine_start(self) -> bytes:
        """Return a constant boot ID; shared mappings do not survive a power loss anyway."""
        return b"simulated"

    def rename(self, source: str, destination: str) -> None:
        """Rename a file, replacing any existing destination."""
        self.operation("rename")
        self._names[destination] = self._names.pop(source)

    def link(self, source: str, destination: str) -> None:
        """Give a file a second name. Each name has its own copy, and counts as used space."""
        self.operation("link")
        inode = self._names.get(source)
        if inode is None or not self.has_links:
            raise OSError(errno.ENOENT if inode is None else errno.EPERM, "cannot link", source)
        copy = self._names[destination] = _Inode(inode.content.copy(), inode.durable.copy())
        copy.unsynced += inode.unsynced
        self.used += len(inode.content)

    def remove(self, path: str) -> None:
        """Delete a file, if it exists."""
        self.operation("remove")
        inode = self._names.pop(path, None)
        if inode is not None:
            self.used = max(0, self.used - len(inode.content))

    def sync_directory(self, directory: str) -> None:
        """Make directory entries durable."""
        self.operation("sync directory")
        self._durable_names = dict(self._names)

    def free_bytes(self, directory: str) -> int:
        """Return the free disk space."""
        return self.capacity - self.used

    def reserve_inodes(self, directory: str, count: int) -> int:
        """Return 0: this disk never runs out of inodes."""
        return 0

    def random_salt(self) -> int:
        """Return 64 bits from the seeded rng."""
        return self.rng.below(1 << 64)

    # --- crashes and corruption --------------------------------------------------------------

    def after_kill(self) -> FaultyDisk:
        """Return the disk after a process crash: every write survives in the page cache."""
        disk = self._successor()
        disk._names = dict(self._names)
        disk._durable_names = dict(self._durable_names)
        return disk

    def after_power_loss(self) -> FaultyDisk:
        """Return the disk after a power loss, which may lose any unsynced sector or name."""
        disk = self._successor()
        names = dict(self._durable_names)
        for name in sorted(set(self._names) | set(self._durable_names)):
            if self._names.get(name) is not self._durable_names.get(name) and self._flip():
                # An unsynced directory entry may still have reached the disk.
                if name in self._names:
                    names[name] = self._names[name]
                else:
                    names.pop(name, None)
        # A rename is atomic: a file survives under only one of its two names.
        seen: dict[int, str] = {}
        for name in sorted(names):
            inode = names[name]
            if id(inode) in seen:
                keep_new = name in self._names and self._names[name] is inode
                del names[seen[id(inode)] if keep_new else name]
                if not keep_new:
                    continue
            seen[id(inode)] = name
        disk._names = {name: disk.survivor(inode) for name, inode in names.items()}
        disk._durable_names = dict(disk._names)
        disk.used = sum(len(inode.content) for inode in disk._names.values())
        return disk

    def durable_image(self) -> FaultyDisk:
        """Return a disk with only the data that is guaranteed to survive a power loss."""
        disk = FaultyDisk(self.rng)
        disk._names = {
            name: _Inode(bytearray(inode.durable), bytearray(inode.durable))
            for name, inode in self._durable_names.items()
        }
        disk._durable_names = dict(disk._names)
        disk.used = sum(len(inode.content) for inode in disk._names.values())
        return disk

    def durable_size(self, path: str) -> int:
        """Return the size of a file in the `durable_image`; -1 if it is missing there."""
        inode = self._durable_names.get(path)
        return -1 if inode is None else len(inode.durable)

    def _successor(self) -> FaultyDisk:
        disk = FaultyDisk(self.rng, capacity=self.capacity)
        disk.used = self.used
        disk.lost_writes, disk.torn_writes = self.lost_writes, self.torn_writes
        disk.syncs_lie = self.syncs_lie
        return disk

    def _flip(self) -> bool:
        return self.rng.below(2) == 1

    def survivor(self, inode: _Inode) -> _Inode:
        """Return a file after a power loss: each unsynced write is lost, applied or torn."""
        content = bytearray(inode.durable)
        for offset, data in inode.unsynced:
            fate = self.rng.below(3)
            if fate == 0:
                self.lost_writes += 1
            elif fate == 1:
                _apply(content, [(offset, data)])
            else:
                self.torn_writes += 1
                at = offset
                while at < offset + len(data):
                    end = min(at - at % SECTOR + SECTOR, offset + len(data))
                    if self._flip():
                        _apply(content, [(at, data[at - offset : end - offset])])
                    at = end
        return _Inode(content, bytearray(content))

    def forget_syncs(self, path: str) -> None:
        """Make a file like a fresh copy, which is only in the page cache."""
        inode = self._names[path]
        inode.durable, inode.unsynced = bytearray(), [(0, bytes(inode.content))]

    def flip_bit(self, path: str, bit: int) -> None:
        """Alter one durable bit of a file."""
        inode = self._names[path]
        for image in (inode.content, inode.durable):
            image[bit // 8] ^= 1 << (bit % 8)

    def cut(self, path: str, size: int) -> None:
        """Truncate a file, including its durable content."""
        inode = self._names[path]
        del inode.content[size:]
        del inode.durable[size:]
