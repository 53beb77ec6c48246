"""Checksummed records in append-only files.

A record is its body and an XXH32, whose seed depends on the file's name and the offset. Only its
address tells where it ends: a file's slot (16 bits), the offset (26) and a size code (20). A long
record is padded to whole blocks, which the code then counts; the padding ends with its size, u16.

The *head* of a large record, its first bytes, can be read alone. For that, the body's size u32 and a
checksum of both precede the record. They are outside its address, and release 0.4 wrote none.
"""

import errno
from collections.abc import Callable
from contextlib import closing, suppress
from itertools import groupby
from operator import itemgetter
from typing import TYPE_CHECKING, Final

from xxhash import xxh32_digest

from respkv.base.errors import drop_frames
from respkv.data.log.damage import LogDamaged
from respkv.data.storage.damage import DERIVED, RecordDamaged, Unreadable, is_shortage, unreadable
from respkv.data.storage.volume import RECORDS, FileSet, Volume, drop_cached_pages

if TYPE_CHECKING:
    from mypy_extensions import i64

SIZE_BITS: Final = 20
OFFSET_BITS: Final = 26
SLOT_SHIFT: Final = SIZE_BITS + OFFSET_BITS
SIZE_MASK: Final = (1 << SIZE_BITS) - 1
OFFSET_MASK: Final = (1 << OFFSET_BITS) - 1
LONG_BYTES: Final = 1 << (SIZE_BITS - 1)
BLOCK_BYTES: Final = 4_096
CHECKSUM_BYTES: Final = 4
DERIVED_SEED: Final = 1 << 30  # added to the seed of a record that is unreadable on purpose
SALT_DIGITS: Final = 7  # the end of a file's name
FILE_SHARE: Final = 16  # a new file may grow to this fraction of all
HEAD_BYTES: Final = 512
PREFIX_BYTES: Final = 8
SMALL_BYTES_MAX: Final = 2_048  # such a record is always read whole
RANGE_BYTES_MAX: Final = 256 << 10
FileRange = tuple[str, int, int]  # a file's name, the start and the end
_checksum: Final[Callable[[bytes, int], bytes]] = xxh32_digest


def size_at(address: i64) -> i64:
    """Return the size of a record in its file; 0 for the address 0."""
    code = address & SIZE_MASK
    return code if code < LONG_BYTES else (code - LONG_BYTES) * BLOCK_BYTES


def offset_at(address: i64) -> i64:
    """Return the offset of a record in its file."""
    return address >> SIZE_BITS & OFFSET_MASK


def range_of(name: str, address: int, is_whole: bool) -> FileRange:
    """Return the bytes that reading a record or its head takes."""
    start, size = int(offset_at(address)), int(size_at(address))
    if is_whole or size <= SMALL_BYTES_MAX:
        return name, start, start + size
    return name, max(start - PREFIX_BYTES, 0), start + HEAD_BYTES


class Fetched:
    """The verified body of a record, or its head. Without data, the record must be read again."""

    def __init__(self, file: RecordFile, address: int, data: bytes, size: int) -> None:
        self.file = file
        self.address = address
        self.data = data
        self.size = size  # of the whole body
        self.position = -1  # in its table

    def is_whole(self) -> bool:
        """Return whether `data` is the whole body."""
        return len(self.data) == self.size


class RecordFile:
    """One file: `synced` <= `written` <= `size`, and `buffer` has the bytes from `written` on."""

    def __init__(self, file_set: FileSet, slot: int, name: str, size: int) -> None:
        self.file_set = file_set
        self.volume = file_set.volume
        self.slot = slot
        self.name = name
        self.salt = int(name[-SALT_DIGITS:], 16)
        self.size = size
        self.written = size
        self.synced = size
        self.buffer = bytearray()
        self.loaded = b""  # its content, while compaction reads much of it
        self.is_condemned = False  # deleted or truncated: compaction saves what can still be read
        self.is_being_saved = False  # the running checkpoint may refer to it
        self.is_postponed = False  # compaction could not read it, and waits for the next scrub
        self._has_mismatched = False

    def read(self, address: int) -> bytes:
        """Return the body of a record.

        Raises:
            RecordDamaged: two reads show that it has changed, or it is `Unreadable`.
        """
        offset, size = int(offset_at(address)), int(size_at(address))
        record = self.read_unverified(offset, size)
        body = self.body_in(record, address)
        if not body and offset < self.written:
            record = self._read_file(offset, size, not self._has_mismatched)
            body = self.body_in(record, address)
            self._has_mismatched = not body  # dropping its pages for each record would be slow
        if body:
            return body
        is_derived = record.endswith(
            _checksum(record[:-CHECKSUM_BYTES], self.salt + offset + DERIVED_SEED)
        )
        raise self._damaged(offset, DERIVED if is_derived else "record checksum mismatch")

    def read_head(self, address: int) -> Fetched:
        """Return the head of a record if that can be verified, or else its body; raises like `read`."""
        start = int(offset_at(address)) - PREFIX_BYTES
        if size_at(address) > SMALL_BYTES_MAX and start >= 0:
            head = self._head_in(self.read_unverified(start, PREFIX_BYTES + HEAD_BYTES), address)
            if head is not None:
                return head
        body = self.read(address)
        return Fetched(self, address, body, len(body))

    def read_unverified(self, offset: int, size: int) -> bytes:
        """Return the bytes of a record, or a part of them; raises `RecordDamaged` if it cannot."""
        if offset >= self.written:
            return bytes(self.buffer[offset - self.written : offset - self.written + size])
        if offset + size <= len(self.loaded):
            return self.loaded[offset : offset + size]
        return self._read_file(offset, size, False)

    def _read_file(self, offset: int, size: int, from_device: bool) -> bytes:
        volume = self.volume
        try:
            file = volume.file(self.name)
            if from_device:
                drop_cached_pages(file)
            data = file.read_at(offset, size)
            if len(data) >= min(size, self.written - offset):
                return data
            failure = Unreadable(volume.path(self.name), offset, "the file is truncated")
        except OSError as error:
            failure = unreadable(error, volume.path(self.name), offset)
        volume.note_read_error()
        raise RecordDamaged(failure)

    def fetch(self, address: int, is_whole: bool) -> Fetched | None:
        """Like `read` or `read_head`, but return None rather than wait for the device."""
        offset, size = int(offset_at(address)), int(size_at(address))
        if not is_whole and size > SMALL_BYTES_MAX and offset >= PREFIX_BYTES:
            raw = self.read_cached(offset - PREFIX_BYTES, PREFIX_BYTES + HEAD_BYTES)
            head = None if raw is None else self._head_in(raw, address)
            if raw is None or head is not None:
                return head
        record = self.read_cached(offset, size)
        if record is None:
            return None
        body = self.body_in(record, address)
        return Fetched(self, address, body, len(body))

    def is_cold(self, address: int) -> bool:
        """Return whether reading the end of a record would wait for the device."""
        return self.read_cached(int(offset_at(address) + size_at(address)) - 1, 1) is None

    def read_cached(self, offset: int, size: int) -> bytes | None:
        """Like `read_unverified`, but return None rather than wait for the device."""
        volume = self.volume
        try:
            if offset >= self.written or self.loaded:
                return self.read_unverified(offset, size)
            return volume.read_cached(volume.file(self.name), offset, size)
        except OSError:
            volume.note_read_error()
            return None  # the read reports it

    def body_in(self, record: bytes, address: int) -> bytes:
        """Return the body in the bytes of a record; b"" if the checksum fails."""
        size = int(size_at(address))
        body = record[: size - CHECKSUM_BYTES]
        seed = self.salt + int(offset_at(address))
        if len(record) != size or not record.endswith(_checksum(body, seed)):
            return b""
        return body[: -int.from_bytes(body[-2:], "little")] if size >= LONG_BYTES else body

    def _head_in(self, raw: bytes, address: int) -> Fetched | None:
        head, seed = raw[PREFIX_BYTES:], self.salt + int(offset_at(address)) - PREFIX_BYTES
        if raw[4:PREFIX_BYTES] != _checksum(raw[:4] + head, seed):
            return None
        return Fetched(self, address, head, int.from_bytes(raw[:4], "little"))

    def load(self) -> None:
        """Read the whole file into `loaded`, on any thread. An error is left to `read`."""
        with suppress(OSError), closing(self.volume.fs.open(self.volume.path(self.name))) as file:
            self.loaded = file.read_at(0, self.written)

    def write(self) -> None:
        """Write the buffer, or raise OSError and keep it."""
        volume = self.volume
        if volume.promised_bytes and volume.fs.free_bytes(
            volume.directory
        ) < volume.promised_bytes + len(self.buffer):
            raise OSError(errno.ENOSPC, "the free space is promised to the log")
        volume.file(self.name, create=not self.written).write_at(self.written, bytes(self.buffer))
        volume.written_bytes += self.size - self.written
        self.written, self.buffer = self.size, bytearray()

    def _damaged(self, offset: int, why: str) -> RecordDamaged:
        return RecordDamaged(LogDamaged(self.volume.path(self.name), offset, why))


class Records:
    """The record files of one store. Without a file set, nothing may be appended.

    Appending cannot fail: what does not fit on the disk stays in memory until a `flush` succeeds.
    Files of an earlier process are never appended to.
    """

    def __init__(self, file_set: FileSet | None) -> None:
        self.files: dict[int, RecordFile] = {}  # by slot, oldest first
        self.total_bytes = 0
        self.appended_bytes = 0
        self.is_stalled = False  # the last flush has failed
        self.stall_errno = 0
        self.vital_damage: LogDamaged | None = None  # that a read of a vital table has met
        self.has_new_file = False  # since `compact_burst` has looked
        self.burst_start = 0  # `appended_bytes` when a compaction last had a chance to run
        self.volume = None if file_set is None else file_set.volume
        # The `files` of other stores, whose slots this one avoids; see `Store.share_files`.
        self.neighbours: list[dict[int, RecordFile]] = []
        self._file_set = file_set
        self._active: RecordFile | None = None
        self._active_bytes_max = 0

    def append(self, body: bytes, is_readable: bool = True) -> int:
        """Add a record, and return its address. An unreadable one fails as `DERIVED`."""
        file = self._active
        if file is None or file.size >= self._active_bytes_max:
            file = self._begin_file()
        code = size = len(body) + CHECKSUM_BYTES
        if size > SMALL_BYTES_MAX:
            head = len(body).to_bytes(4, "little") + body[:HEAD_BYTES]
            file.buffer += head[:4]
            file.buffer += _checksum(head, file.salt + file.size) if is_readable else bytes(4)
            file.size += PREFIX_BYTES
            self.total_bytes += PREFIX_BYTES
        if size >= LONG_BYTES:
            padding = -(size + 2) % BLOCK_BYTES + 2
            body += bytes(padding - 2) + padding.to_bytes(2, "little")
            size += padding
            code = LONG_BYTES + size // BLOCK_BYTES
        offset = file.size
        file.buffer += body
        file.buffer += _checksum(body, file.salt + offset + (0 if is_readable else DERIVED_SEED))
        file.size += size
        self.total_bytes += size
        self.appended_bytes += size
        if file.size - file.written >= file.volume.buffer_bytes and not self.is_stalled:
            self._write(file)
        return file.slot << SLOT_SHIFT | offset << SIZE_BITS | code

    def file_at(self, address: int) -> RecordFile:
        """Return the file that has a record."""
        return self.files[address >> SLOT_SHIFT]

    def flush(self) -> bool:
        """Write all buffers, without a sync; return whether that succeeded."""
        self.is_stalled = False
        for file in self.files.values():
            if file.written < file.size and not self.is_stalled:
                self._write(file)
        return not self.is_stalled

    def check_vital(self) -> None:
        """Raise `RecordDamaged` if a read of a vital table has failed, which its owner hides."""
        if self.vital_damage is not None:
            raise RecordDamaged(self.vital_damage)

    def is_backlogged(self) -> bool:
        """Return whether so much waits in memory for disk space that the owner must stop adding."""
        if not self.is_stalled or self._file_set is None:
            return False
        unwritten = sum([file.size - file.written for file in self.files.values()])
        return unwritten > self._file_set.volume.unwritten_bytes_max

    def closed_files(self) -> list[RecordFile]:
        """Return the files to which nothing more is appended."""
        return [file for file in self.files.values() if file is not self._active]

    def end_file(self) -> None:
        """Append the next record to a new file."""
        file, self._active = self._active, None
        if file is not None and file.written < file.size and not self.is_stalled:
            self._write(file)

    def add_file(self, file: RecordFile) -> None:
        """Add a file, and take over a hold on it."""
        self.files[file.slot] = file
        self.total_bytes += file.size

    def retire(self, file: RecordFile) -> None:
        """Give up a file whose addresses are no longer in use."""
        if file is self._active:
            self._active = None
        del self.files[file.slot]
        self.total_bytes -= file.size
        file.file_set.release([file.name])

    def prefetcher(self, addresses: list[int]) -> Callable[[], None]:
        """Return a call, for any thread, that brings some records into the page cache."""
        assert self._file_set is not None
        ranges = merged([range_of(self.file_at(at).name, at, True) for at in addresses])
        return RangeReader(self._file_set.volume, ranges).run

    def _begin_file(self) -> RecordFile:
        file_set = self._file_set
        assert file_set is not None
        self.end_file()
        slot = 0
        while slot in self.files or any([slot in files for files in self.neighbours]):
            slot += 1
        file = RecordFile(file_set, slot, file_set.new_name(RECORDS), 0)
        self.add_file(file)
        self._active = file
        wanted = max(self.total_bytes // FILE_SHARE, file.volume.file_bytes_min)
        self._active_bytes_max = min(wanted, OFFSET_MASK - PREFIX_BYTES)
        self.has_new_file = True
        return file

    def _write(self, file: RecordFile) -> None:
        try:
            file.write()
        except OSError as error:
            self.is_stalled, self.stall_errno = True, error.errno or 0
            if not is_shortage(error):
                file.volume.failure = drop_frames(error)


def merged(wanted: list[FileRange]) -> list[FileRange]:
    """Return the reads for these ranges; neighbours share one."""
    ranges: list[FileRange] = []
    for name, start, end in sorted(wanted):
        if ranges and ranges[-1][0] == name:
            _, last_start, last_end = ranges[-1]
            if start <= last_end + BLOCK_BYTES and end <= last_start + RANGE_BYTES_MAX:
                start = ranges.pop()[1]
        ranges.append((name, start, end))
    return ranges


class RangeReader:
    """Brings parts of files into the page cache."""

    def __init__(self, volume: Volume, ranges: list[FileRange]) -> None:
        self.ranges = ranges
        self.done = 0  # reads that have returned
        self._volume = volume

    def run(self) -> None:
        """Read them, on any thread."""
        fs = self._volume.fs
        for name, ranges in groupby(self.ranges, itemgetter(0)):
            # The file may be gone by now. Otherwise the real read reports the error.
            try:
                with closing(fs.open(self._volume.path(name))) as file:
                    fs.advise_random(file)
                    for _, start, end in ranges:
                        file.read_at(start, end - start)
                        self.done += 1
            except OSError:
                self._volume.note_read_error()
