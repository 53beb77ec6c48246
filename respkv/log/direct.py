"""A log file that is written past the page cache, in whole blocks, and only when it is synced.

A sync through the page cache has to find, lock and mark the pages first, which costs 40 us more CPU
for each sync of each node. Staged data exists nowhere else: a process that is killed loses what it
has not synced, just as a machine that loses power does.
"""

import errno
import io
import mmap
import os
from typing import Final

from respkv.log.files import File
from respkv.system import system

BLOCK: Final = 4096  # bytes; what disks and file systems ask direct writes to be aligned to
STAGED_BYTES_MAX: Final = 64 << 10  # larger writes go through the page cache
READ_BYTES: Final = 1 << 20  # at once; the buffer takes this besides the result
NO_DIRECT_WRITES: Final = (errno.EINVAL, errno.EOPNOTSUPP)  # opening raises these if unsupported


class DirectFile:
    """Batches follow each other: each begins in the last block of the one before.

    While another process writes what `staged` returned, nothing else may be written.
    """

    def __init__(self, path: str, cached: File) -> None:
        """Open an existing file of full size; `cached` is the same file through the page cache.

        Raises:
            OSError: direct writes are not supported (`NO_DIRECT_WRITES`), or opening fails.
        """
        self._cached = cached
        self.read_at = cached.read_at  # without what is staged
        self.size = cached.size
        self.allocate = cached.allocate
        self._memory = mmap.mmap(-1, STAGED_BYTES_MAX + 2 * BLOCK)
        self._view = memoryview(self._memory)
        self.fd = os.open(path, os.O_RDWR | os.O_CLOEXEC | system.direct_flag)
        try:
            os.preadv(self.fd, [self._view[:BLOCK]], 0)
        except OSError:
            os.close(self.fd)
            raise
        self._base = 0  # where in the file the staged blocks begin
        self._end = -1  # where the next batch is expected; -1: anywhere
        self._handed = -1  # where the staged blocks ended when `staged` returned them
        self._written = -1  # everything before this has been handed to the system

    def write_at(self, offset: int, data: bytes) -> None:
        """Write all of `data` to the page cache, or raise OSError."""
        self.write_staged()
        self._cached.write_at(offset, data)
        self._written = self._end = -1

    def stage_at(self, offset: int, data: bytes) -> None:
        """Keep `data` until the next sync."""
        size = len(data)
        if size > STAGED_BYTES_MAX:
            self.write_at(offset, data)
            return
        if offset != self._end:
            self._begin_at(offset)
        elif self._written == offset:
            self._keep_last_block()
        elif offset - self._base + size > len(self._memory) - BLOCK:
            self.write_staged()
            self._keep_last_block()
        at = offset - self._base
        self._memory[at : at + size] = data
        self._end = offset + size

    def staged(self) -> tuple[int, memoryview]:
        """Return the staged data as whole blocks, and where to write it; empty if there is none."""
        self._handed = self._end
        size = 0 if self._written == self._end else self._end - self._base
        return self._base, self._view[: -(-size // BLOCK) * BLOCK]

    def staged_written(self) -> None:
        """Note that the blocks `staged` returned last have been written."""
        self._written = self._handed

    def write_staged(self) -> None:
        """Hand the staged data to the system; it is not durable yet."""
        offset, blocks = self.staged()
        if blocks:
            write_blocks(self.fd, offset, blocks)
        self.staged_written()

    def datasync(self) -> None:
        """Make everything written so far durable."""
        self.write_staged()
        system.datasync(self.fd)

    def close(self) -> None:
        """Close the file without a sync."""
        fd, self.fd = self.fd, -1  # another file may get the same number
        os.close(fd)
        self._cached.close()

    def _begin_at(self, offset: int) -> None:
        self.write_staged()
        self._base = offset // BLOCK * BLOCK
        before = offset - self._base
        self._memory[:] = bytes(len(self._memory))
        self._memory[:before] = self._cached.read_at(self._base, before)
        self._written = self._end = offset

    def _keep_last_block(self) -> None:
        """Keep only the block in which the next batch begins: all others are written."""
        last = self._end // BLOCK * BLOCK
        used = last - self._base
        if used:
            block = self._memory[used : used + BLOCK]
            self._memory[: used + BLOCK] = bytes(used + BLOCK)
            self._memory[:BLOCK] = block
            self._base = last


def read_past_cache(path: str, size: int) -> bytes:
    """Return the first `size` bytes of a file as the disk has them.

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
    written = 0
    while written < len(blocks):  # a disk that fills up writes only part of them
        count = os.pwrite(fd, blocks[written:], offset + written)
        if not count:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        written += count
