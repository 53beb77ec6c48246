"""The operating system's files, with buffered I/O or, for the WAL, direct I/O.

With direct I/O, batches are staged in memory and written as whole blocks at each sync. A sync
through the page cache must first find, lock and mark the dirty pages, which costs 40 us more CPU
per sync on each node. Staged data exists only in this process: killing the process loses unsynced
data, just as a power loss does.
"""

import errno
import io
import mmap
import os
from collections.abc import Callable
from typing import Any, Final

from respkv.base.system import system
from respkv.data.log.files import NOTHING_STAGED

BLOCK: Final = 4096  # bytes; the alignment that disks and file systems require for direct I/O
STAGED_BYTES_MAX: Final = 64 << 10  # larger writes go through the page cache
REUSED_BYTES_MAX: Final = 600  # reads up to this size keep a buffer each: 500 KB in all
READ_BYTES: Final = 1 << 20  # per read call; the buffer needs this much in addition to the result
# Errors that mean O_DIRECT is unsupported
NO_DIRECT_WRITES: Final = (errno.EINVAL, errno.EOPNOTSUPP)
# The kernel would write everything at once, much later, and the WAL's syncs would wait behind that.
WRITEBACK_BYTES: Final = 1 << 20
_NO_NOWAIT: Final = (errno.EOPNOTSUPP, errno.ENOSYS, errno.EINVAL, errno.EPERM)
_write_at: Final = system.write_at  # compiled code would look it up each time


class _Buffer:
    """The argument of `preadv`, and the cheapest way to its bytes."""

    def __init__(self, size: int, vector_of: Callable[[memoryview], object]) -> None:
        view = memoryview(bytearray(size))
        self.vector: object = vector_of(view)
        self.copy: Callable[[], bytes] = view.tobytes


class CachedReader:
    """Reads from the page cache, on one thread. Every miss of respkv's cache comes here."""

    def __init__(self) -> None:
        nowait = system.nowait_read()
        self._flag: int = nowait.flag if nowait else 0
        self._preadv: Any = nowait.preadv if nowait else None
        self._vector_of: Any = nowait.vector_of if nowait else None
        self._buffers: list[_Buffer | None] = [None] * (REUSED_BYTES_MAX + 1)  # by size

    def read(self, file: Any, offset: int, size: int) -> bytes | None:
        """Like `File.read_at`, but return None rather than wait for the device.

        The device has then been asked for the data, so a later call succeeds. Linux 5.9 to 6.11
        start no I/O for a failed RWF_NOWAIT read, and vendors' version numbers do not tell.
        """
        fd: int = file.fd
        data = self._read(fd, offset, size)
        if data is None:
            system.start_reading(fd, size, offset)
        return data

    def _read(self, fd: int, offset: int, size: int) -> bytes | None:
        if self._flag and size:
            try:
                buffer = self._buffers[size] if size <= REUSED_BYTES_MAX else None
                if buffer is None:
                    buffer = _Buffer(size, self._vector_of)
                    if size <= REUSED_BYTES_MAX:
                        self._buffers[size] = buffer
                count: int = self._preadv(fd, buffer.vector, offset, self._flag)
                return buffer.copy() if count == size else None
            except OSError as error:
                if error.errno not in _NO_NOWAIT:
                    return None
                self._flag = 0  # a server has one directory
        return system.read_cached(fd, size, offset)


class RealFile:
    """A file that uses buffered I/O through the page cache."""

    def __init__(self, fd: int, closes_fd: bool = True) -> None:
        self._closes_fd = closes_fd
        self.fd = fd
        self._dirty_bytes = 0

    def read_at(self, offset: int, size: int) -> bytes:
        """Return up to `size` bytes."""
        data = system.read_at(self.fd, size, offset)
        if len(data) == size:
            return data
        parts = [data]  # a single call returns at most 2 GiB
        while data:
            size -= len(data)
            offset += len(data)
            data = system.read_at(self.fd, size, offset)
            parts.append(data)
        return b"".join(parts)

    def write_at(self, offset: int, data: bytes) -> None:
        """Write all of `data`, or raise OSError."""
        written = _write_at(self.fd, data, offset)
        if written != len(data):
            view = memoryview(data)
            while written < len(data):
                more = _write_at(self.fd, view[written:], offset + written)
                if more == 0:
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
                written += more
        self._dirty_bytes += written
        if self._dirty_bytes >= WRITEBACK_BYTES:
            self._dirty_bytes = 0
            if written < WRITEBACK_BYTES:  # for more, even starting takes long
                system.start_writeback(self.fd)

    def allocate(self, size: int) -> None:
        """Extend an empty file to `size` zero bytes and reserve disk space for them."""
        system.allocate(self.fd, size)

    def stage_at(self, offset: int, data: bytes) -> None:
        """Write all of `data` now."""
        self.write_at(offset, data)

    def staged(self) -> tuple[int, memoryview]:
        """Return nothing: this file stages no data."""
        return NOTHING_STAGED

    def staged_written(self) -> None:
        """Do nothing: this file stages no data."""

    def write_staged(self) -> None:
        """Do nothing: this file stages no data."""

    def size(self) -> int:
        """Return the file's length in bytes."""
        return os.fstat(self.fd).st_size

    def datasync(self) -> None:
        """Make everything written so far durable."""
        system.datasync(self.fd)

    def close(self) -> None:
        """Close the file without a sync."""
        if self._closes_fd:
            fd, self.fd = self.fd, -1  # the descriptor number may be reused for another file
            os.close(fd)


class DirectFile:
    """A segment opened with O_DIRECT; each batch starts in the last block of the previous one.

    While another process writes the blocks that `staged` returned, nothing else may be written.
    """

    def __init__(self, path: str, cached: RealFile) -> None:
        """Open an existing, full-size file; `cached` is the same file opened for buffered I/O.

        Raises:
            OSError: direct writes are not supported (`NO_DIRECT_WRITES`), or opening fails.
        """
        self._cached = cached
        self.read_at = cached.read_at  # does not see staged data
        self.size = cached.size
        self.allocate = cached.allocate
        self._memory = mmap.mmap(-1, STAGED_BYTES_MAX + 2 * BLOCK)
        view = memoryview(self._memory)
        self._blocks = [view[:size] for size in range(0, len(view) + 1, BLOCK)]  # by their number
        self.fd = os.open(path, os.O_RDWR | os.O_CLOEXEC | system.direct_flag)
        try:
            os.preadv(self.fd, [self._blocks[1]], 0)
        except OSError:
            os.close(self.fd)
            raise
        self._base = 0  # file offset of the first staged block
        self._end = -1  # where the next batch is expected; -1: anywhere
        self._returned_end = -1  # end of the staged data when `staged` last returned it
        self._written = -1  # everything before this offset has been passed to the kernel

    def write_at(self, offset: int, data: bytes) -> None:
        """Write all of `data` to the page cache, or raise OSError."""
        self.write_staged()
        if offset != self._end or len(data) > BLOCK:
            self._written = self._returned_end = self._end = -1
            self._cached.write_at(offset, data)
            return
        # Direct writes have evicted this block. To write a part of it, the kernel would read it.
        self.stage_at(offset, data)
        base, blocks = self.staged()
        try:
            self._cached.write_at(base, bytes(blocks))
        except OSError:
            self._written = self._returned_end = self._end = -1
            raise
        self.staged_written()

    def stage_at(self, offset: int, data: bytes) -> None:
        """Buffer `data` until the next sync."""
        size = len(data)
        if size > STAGED_BYTES_MAX:
            self.write_at(offset, data)
            return
        if offset != self._end:
            self._begin_at(offset)
        elif self._written == offset:
            self._discard_written_blocks()
        elif offset - self._base + size > len(self._memory) - BLOCK:
            self.write_staged()
            self._discard_written_blocks()
        at = offset - self._base
        self._memory[at : at + size] = data
        self._end = offset + size

    def staged(self) -> tuple[int, memoryview]:
        """Return the file offset and the staged data as whole blocks, which may be empty."""
        self._returned_end = self._end
        size = 0 if self._written == self._end else self._end - self._base
        return self._base, self._blocks[(size + BLOCK - 1) // BLOCK]

    def staged_written(self) -> None:
        """Record that the blocks last returned by `staged` have been written."""
        self._written = self._returned_end

    def write_staged(self) -> None:
        """Write the staged data; it is not durable until the next sync."""
        if self._written != self._end:
            offset, blocks = self.staged()
            write_blocks(self.fd, offset, blocks)
        self._written = self._returned_end = self._end

    def datasync(self) -> None:
        """Make everything written so far durable."""
        self.write_staged()
        system.datasync(self.fd)

    def close(self) -> None:
        """Close the file without a sync."""
        fd, self.fd = self.fd, -1  # the descriptor number may be reused for another file
        os.close(fd)
        self._cached.close()

    def _begin_at(self, offset: int) -> None:
        self.write_staged()
        self._base = offset // BLOCK * BLOCK
        before = offset - self._base
        self._memory[:] = bytes(len(self._memory))
        self._memory[:before] = self._cached.read_at(self._base, before)
        self._written = self._end = offset

    def _discard_written_blocks(self) -> None:
        """Discard the written blocks, except the one in which the next batch starts."""
        last = self._end // BLOCK * BLOCK
        used = last - self._base
        if used:
            block = self._memory[used : used + BLOCK]
            self._memory[: used + BLOCK] = bytes(used + BLOCK)
            self._memory[:BLOCK] = block
            self._base = last


def read_past_cache(path: str, size: int) -> bytes:
    """Return the first `size` bytes of a file, bypassing the page cache.

    Raises:
        OSError: direct reads are not supported (`NO_DIRECT_WRITES`), or reading fails.
    """
    content = io.BytesIO(bytes(size))  # filled in place, and returned without a copy
    memory = mmap.mmap(-1, min(READ_BYTES, -(-size // BLOCK) * BLOCK) or BLOCK)
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC | system.direct_flag)
    try:
        for at in range(0, size, len(memory)):
            count = os.preadv(fd, [memory], at)
            if count < min(len(memory), size - at):
                raise OSError(errno.EIO, os.strerror(errno.EIO), path)
            content.write(memory[:count])
    finally:
        os.close(fd)
        memory.close()
    return content.getvalue()


def write_blocks(fd: int, offset: int, blocks: memoryview) -> None:
    """Write whole blocks to a descriptor that is open for direct writes."""
    written, size = 0, len(blocks)
    while written < size:  # a disk that fills up may accept only part of a write
        count = os.pwrite(fd, blocks[written:] if written else blocks, offset + written)
        if not count:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        written += count
