"""Reads WAL segment files: entirely for recovery and salvage, or one batch at a time."""

import struct
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from respkv.base import file_names
from respkv.data.log.damage import LogDamaged, reading
from respkv.data.log.files import FileSystem, join
from respkv.data.log.records import (
    BATCH_ALIGNMENT,
    BATCH_HEADER,
    BATCH_MAGIC,
    FIRST_BATCH_AT,
    SALT_AT,
    SEGMENT_HEADER,
    Batch,
    SegmentHeader,
    unpack_batch,
    unpack_segment_header,
)

if TYPE_CHECKING:
    from mypy_extensions import u64

_PREFIX: Final = "wal-"
_DIGITS: Final = 16
_SALT: Final = struct.Struct("<Q")
_MAGIC: Final = struct.pack("<I", BATCH_MAGIC)
_SEARCH_PASSES_MAX: Final = 8  # over a file's bytes, for checksums of batches that prove invalid
_READ_AHEAD_BYTES: Final = 32 << 10  # one system call serves many small batches


def segment_name(number: int) -> str:
    """Return a segment's file name; names sort by number."""
    return f"{_PREFIX}{number:0{_DIGITS}x}"


def segment_number(name: str) -> int:
    """Return the number in a segment's file name, 0 if this is no segment."""
    return int(name.removeprefix(_PREFIX), 16) if file_names.SEGMENT.fullmatch(name) else 0


def segment_names(fs: FileSystem, directory: str) -> list[str]:
    """Return the names of a log's segments, oldest first."""
    return [name for name in fs.names(directory) if segment_number(name)]


class Pin:
    """A partition's hold on a segment, up to the highest index there."""

    def __init__(self) -> None:
        self.index = 0


class Segment:
    """One segment file; `salt` is 0 if it has no header for its current number yet."""

    def __init__(self, name: str, size: int) -> None:
        self.name = name
        self.number = segment_number(name)
        self.size = size
        self.salt = 0
        self.first_lsn = 0
        self.batches: list[Batch] = []
        self.end = FIRST_BATCH_AT  # where the valid batches end
        self.later: list[Batch] = []  # valid batches after a broken or missing one
        self.stray_lsn = 0  # without a header: the highest LSN of any valid batch in the file
        self.pins: dict[int, Pin] = {}  # by partition

    def note_entries(self, partition: int, last_index: int) -> None:
        """Record entries of a partition; they pin the segment until a snapshot covers them."""
        pin = self.pins.get(partition)
        if pin is None:
            pin = self.pins[partition] = Pin()
        pin.index = max(pin.index, last_index)

    def note_replaced(self, partition: int, first_index: int) -> None:
        """Record that entries are replaced from an index on. The log may never grow that far again."""
        pin = self.pins.get(partition)
        if pin is not None:
            pin.index = min(pin.index, first_index - 1)

    def forget(self, partition: int) -> None:
        """Record that the partition no longer needs any entry in this segment."""
        self.pins.pop(partition, None)


def read_segment(fs: FileSystem, directory: str, name: str) -> Segment:
    """Read a segment's batches up to the first invalid one, and any valid ones after that.

    Raises:
        LogDamaged: the file is in a state that no crash can produce.
    """
    segment, batches = scan_segment(fs, directory, name)
    segment.batches = list(batches)
    return segment


def scan_segment(fs: FileSystem, directory: str, name: str) -> tuple[Segment, Iterator[Batch]]:
    """Like `read_segment`, but decode batches lazily: many small batches use much memory.

    The segment's `end` and `later` are complete once the iterator is exhausted.
    """
    path = join(directory, name)
    data = _read_disk(fs, path)
    segment = Segment(name, len(data))
    if len(data) <= FIRST_BATCH_AT + BATCH_HEADER.size:
        # Segments are renamed into place at full size
        raise LogDamaged(path, len(data), "the file is truncated")
    header = unpack_segment_header(data)
    if header is None and any(data[: SEGMENT_HEADER.size]):
        raise LogDamaged(path, 0, "the segment header is corrupt")
    if header is None or header.number != segment.number:
        # Perhaps a spare that was renamed to a segment but has no new header. The header is synced
        # before the first batch, so all batches in a spare are from earlier uses, with lower LSNs.
        segment.stray_lsn = _newest_batch(data, path)[0]
        return segment, iter([])
    if header.size != len(data):
        raise LogDamaged(path, len(data), f"expected a file size of {header.size} bytes")
    return segment, _find_batches(segment, data, header)


def read_damaged_segment(fs: FileSystem, directory: str, name: str) -> Segment:
    """Read as much of a segment as possible, even with a corrupt header or the wrong length.

    `salt` is 0 if nothing is readable. A lost header is rebuilt from the batches, which carry the
    salt under their checksums. If the first one is lost too, all others are `later`.
    """
    path = join(directory, name)
    data = _read_disk(fs, path)
    segment = Segment(name, len(data))
    header = unpack_segment_header(data)
    if header is None or header.number != segment.number:
        salt = 0
        with suppress(LogDamaged):
            salt = _newest_batch(data, path)[1]
        if not salt or (header is not None and salt == header.salt):
            return segment  # at most the batches of the file's previous use
        first = unpack_batch(data, FIRST_BATCH_AT, salt)
        header = SegmentHeader(segment.number, salt, len(data), 0 if first is None else first.lsn)
    segment.size = header.size
    segment.batches = list(_find_batches(segment, data, header))
    return segment


def _read_disk(fs: FileSystem, path: str) -> bytes:
    with reading(path):
        return fs.read_disk(path)


def _newest_batch(data: bytes, path: str) -> tuple[int, int]:
    """Return the highest LSN of a valid batch with any salt, and that salt; zeros if there is none.

    A user's value may look like a batch. So the search skips the contents of valid batches, and
    bounds its work on invalid ones.

    Raises:
        LogDamaged: the search has reached that bound.
    """
    newest = (0, 0)
    bytes_left = _SEARCH_PASSES_MAX * len(data)
    at = data.find(_MAGIC, FIRST_BATCH_AT)
    while 0 <= at <= len(data) - BATCH_HEADER.size:
        after = at + 1
        if at % BATCH_ALIGNMENT == 0:
            _, _, salt, lsn, durable_lsn, size, count = BATCH_HEADER.unpack_from(data, at)
            if durable_lsn < lsn and count <= size <= len(data) - at:
                batch = unpack_batch(data, at, salt)
                if batch is not None:
                    newest, after = max(newest, (lsn, salt)), batch.end
                elif size > bytes_left:
                    raise LogDamaged(path, 0, "the segment header is missing")
                else:
                    bytes_left -= size
        at = data.find(_MAGIC, after)
    return newest


def _find_batches(segment: Segment, data: bytes, header: SegmentHeader) -> Iterator[Batch]:
    segment.salt, segment.first_lsn = header.salt, header.first_lsn
    return _batches_in_order(segment, data)


def _batches_in_order(segment: Segment, data: bytes) -> Iterator[Batch]:
    expected_lsn = segment.first_lsn
    while True:
        batch = unpack_batch(data, segment.end, segment.salt)
        if batch is None or batch.lsn != expected_lsn:
            break
        yield batch
        segment.end = batch.end
        expected_lsn += 1
    segment.later = list(_later_batches(data, segment.end, segment.salt))


def _later_batches(data: bytes, after: int, salt: int) -> Iterator[Batch]:
    """Search for valid batches anywhere after offset `after`, by the segment's current salt."""
    needle = _SALT.pack(salt)
    at = data.find(needle, after)
    while at >= 0:
        start = at - SALT_AT
        if start % BATCH_ALIGNMENT == 0 and start >= after:
            batch = unpack_batch(data, start, salt)
            if batch is not None:
                yield batch
        at = data.find(needle, at + 1)


class SegmentFile:
    """One incarnation of a segment file: recycling gives the file a new name and a new salt."""

    def __init__(self, fs: FileSystem, path: str, salt: int) -> None:
        self.fs = fs
        self.path = path
        self.salt: u64 = salt  # compiled, an int this large is converted for each batch


class BatchReader:
    """A buffered segment reader; batches written after it was opened may not be visible."""

    def __init__(
        self, segment: SegmentFile, make_room: Callable[[int], None] | None = None
    ) -> None:
        """`make_room` gets the memory that a large batch needs, before that is read."""
        self._make_room = make_room
        self._path = segment.path
        self._salt: int = segment.salt
        self._file = segment.fs.open(segment.path)
        self._size = self._file.size()
        self._window = b""
        self._window_at = 0

    def batch_at(self, offset: int) -> Batch | None:
        """Return the batch at `offset`, None if there is no valid one."""
        if not self._load(offset, BATCH_HEADER.size):
            return None
        _, _, salt, _, _, size, _ = BATCH_HEADER.unpack_from(self._window, offset - self._window_at)
        if salt == self._salt and size > _READ_AHEAD_BYTES and self._make_room is not None:
            self._make_room(2 * size)  # the buffer, and the batch's own copy
        if salt != self._salt or not self._load(offset, BATCH_HEADER.size + size):
            return None
        batch = unpack_batch(self._window, offset, salt, self._window_at)
        if size > _READ_AHEAD_BYTES:
            self._window = b""  # release the buffer: the batch has its own copy
        return batch

    def close(self) -> None:
        """Close the file."""
        self._file.close()

    def _load(self, offset: int, size: int) -> bool:
        """Read this range into the buffer; return False if it extends past the end of the file."""
        if offset + size > self._size:
            return False
        if offset < self._window_at or offset + size > self._window_at + len(self._window):
            with reading(self._path):
                self._window = self._file.read_at(offset, max(size, _READ_AHEAD_BYTES))
            self._window_at = offset
        return len(self._window) >= size
