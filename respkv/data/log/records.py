"""The WAL's on-disk format: segment headers, batches and records, little-endian (see DESIGN.md)."""

import struct
from collections.abc import Callable
from functools import cache
from itertools import groupby
from typing import TYPE_CHECKING, Final
from zlib import crc32

from librt.strings import BytesWriter, write_u16_le, write_u32_le, write_u64_le

from respkv.base.buffers import COPIED_BYTES_MAX
from respkv.base.entry import Entry

if TYPE_CHECKING:
    from mypy_extensions import i64, u64

SEGMENT_MAGIC: Final = b"RESPKVW1"
SEGMENT_HEADER: Final = struct.Struct("<8sQQQQI")  # magic number salt, size, first LSN, crc32
FIRST_BATCH_AT: Final = 512  # the header has a sector of its own: a torn batch cannot damage it

# magic, crc, salt, LSN, durable LSN, bytes, records
BATCH_HEADER: Final = struct.Struct("<IIQQQII")
BATCH_MAGIC: Final = 0x48435442  # "BTCH"
BATCH_ALIGNMENT: Final = 8
UNCOPIED_BYTES_MIN: Final = 1 << 20  # such a payload gets a write of its own
_PADDINGS: Final = [bytes(size) for size in range(BATCH_ALIGNMENT)]
_crc32: Final = crc32  # compiled code would look it up each time
_LONG_CRC_BYTES: Final = 1_024  # from here on, `_long_crc32` makes up for its slower call
SALT_AT: Final = 8  # offset of the salt in a batch header
_BATCH_CHECKED: Final = struct.Struct("<QQQQII")  # offset, salt, LSN, durable LSN, bytes, records

ENTRY: Final = 1
HARD_STATE: Final = 2
SNAPSHOT: Final = 3
CHECKPOINT: Final = 4
DROPPED: Final = 5
RESTART: Final = 6
CONFIGURATION: Final = 7

ENTRY_HEAD: Final = struct.Struct("<BIQQQBHI")  # type partition term index time kind semantics size
HARD_STATE_BODY: Final = struct.Struct("<BIQQ")  # type, partition, term, vote
SNAPSHOT_BODY: Final = struct.Struct("<BIQQ")  # type (SNAPSHOT or RESTART), partition, index, term
CHECKPOINT_BODY: Final = struct.Struct("<BIQQQQQ")  # ..., term, vote, snapshot index, term, last
DROPPED_BODY: Final = struct.Struct("<BI")  # type, partition
CONFIGURATION_HEAD: Final = struct.Struct("<BIQI")  # type, partition, index, size
_ENTRY_HEAD_BYTES: Final[int] = ENTRY_HEAD.size


class HardState:
    """A voter's term and vote."""

    def __init__(self, partition: int, term: int, vote: int) -> None:
        self.partition = partition
        self.term = term
        self.vote = vote


class SnapshotMark:
    """A record that a durable snapshot covers the partition's log up to (index, term).

    `restarts`: the snapshot came from a leader and does not continue the preceding log.
    """

    def __init__(self, partition: int, index: int, term: int, restarts: bool) -> None:
        self.partition = partition
        self.index = index
        self.term = term
        self.restarts = restarts


class Checkpoint:
    """A record that summarizes a partition's state in earlier segments, without its entries."""

    def __init__(
        self,
        partition: int,
        term: int,
        vote: int,
        snapshot_index: int,
        snapshot_term: int,
        last_index: int,
    ) -> None:
        self.partition = partition
        self.term = term
        self.vote = vote
        self.snapshot_index = snapshot_index
        self.snapshot_term = snapshot_term
        self.last_index = last_index


class Dropped:
    """A record that the partition has left this node, which voids all its earlier records."""

    def __init__(self, partition: int) -> None:
        self.partition = partition


class ConfigurationMark:
    """A record of the configuration in effect from `index`, whose entry may no longer be logged.

    These records follow a checkpoint, or a snapshot received from a leader.
    """

    def __init__(self, partition: int, index: int, payload: bytes) -> None:
        self.partition = partition
        self.index = index
        self.payload = payload


class LoggedEntry:
    """An entry of a partition; it replaces all earlier ones with the same or a higher index."""

    def __init__(self, partition: int, entry: Entry) -> None:
        self.partition = partition
        self.entry = entry


Record = LoggedEntry | HardState | SnapshotMark | Checkpoint | Dropped | ConfigurationMark


def pack_entry_head(partition: int, entry: Entry) -> bytes:
    """Return the header of an entry record; the payload follows it."""
    out = BytesWriter()
    out.append(ENTRY)
    write_u32_le(out, partition)
    write_entry_fields(out, entry)
    return out.getvalue()


def write_entry_fields(out: BytesWriter, entry: Entry) -> None:
    """Write an entry's header from the term on; peer messages have the same layout."""
    write_u64_le(out, entry.term)
    write_u64_le(out, entry.index)
    write_u64_le(out, entry.time_ms)
    out.append(entry.kind)
    write_u16_le(out, entry.semantics)
    write_u32_le(out, len(entry.payload))


def pack_checkpoint(checkpoint: Checkpoint) -> bytes:
    """Return the bytes of a checkpoint's record."""
    return CHECKPOINT_BODY.pack(
        CHECKPOINT,
        checkpoint.partition,
        checkpoint.term,
        checkpoint.vote,
        checkpoint.snapshot_index,
        checkpoint.snapshot_term,
        checkpoint.last_index,
    )


def pack_configuration(partition: int, index: int, payload: bytes) -> bytes:
    """Return the bytes of a configuration's record."""
    return CONFIGURATION_HEAD.pack(CONFIGURATION, partition, index, len(payload)) + payload


class SegmentHeader:
    """The header of a segment file, rewritten each time the file is reused."""

    def __init__(self, number: int, salt: int, size: int, first_lsn: int) -> None:
        self.number = number
        self.salt = salt
        self.size = size  # of the entire file, to detect truncation
        self.first_lsn = first_lsn  # every earlier batch was durable when this header was written


def pack_segment_header(header: SegmentHeader) -> bytes:
    """Return a segment's header; it fits into one sector, so a crash cannot tear it."""
    packed = SEGMENT_HEADER.pack(
        SEGMENT_MAGIC, header.number, header.salt, header.size, header.first_lsn, 0
    )[:-4]
    return packed + struct.pack("<I", crc32(packed))


def unpack_segment_header(data: bytes) -> SegmentHeader | None:
    """Return the header at the start of a segment's bytes, None if it is not intact."""
    if len(data) < SEGMENT_HEADER.size:
        return None
    magic, number, salt, size, first_lsn, checksum = SEGMENT_HEADER.unpack_from(data)
    if magic != SEGMENT_MAGIC or checksum != crc32(data[: SEGMENT_HEADER.size - 4]):
        return None
    return SegmentHeader(number, salt, size, first_lsn)


def crc_of(data: bytes | memoryview, before: int) -> int:
    """Return zlib's CRC-32 of `data`, continuing from that of the bytes before it."""
    return _crc32(data, before) if len(data) < _LONG_CRC_BYTES else _long_crc32()(data, before)


@cache
def _long_crc32() -> Callable[[bytes | memoryview, int], int]:
    """Return an implementation that is six times as fast, but slow to load."""
    from anycrc import Model

    calculate: Callable[[bytes | memoryview, int], int] = Model("CRC32").calc
    return calculate


def pack_batch(
    offset: int,
    salt: u64,
    lsn: int,
    durable_lsn: int,
    records: list[bytes],
    count: int,
    rest: list[bytes] | None = None,
) -> bytes:
    """Encode a batch for this offset of a segment, padded to the alignment.

    `records` are the buffers of `count` records. Large buffers are copied only once. Given `rest`,
    the largest are not copied: the result ends before the first, and `rest` gets what follows.
    """
    size: i64 = 0
    for part in records:
        size += len(part)
    out = BytesWriter()
    write_u64_le(out, offset)  # checked, and then replaced by the magic number and the checksum
    write_u64_le(out, salt)
    write_u64_le(out, lsn)
    write_u64_le(out, durable_lsn)
    write_u32_le(out, int(size))
    write_u32_le(out, count)
    is_short = size <= COPIED_BYTES_MAX
    if is_short:
        for part in records:
            out.write(part)
    checksum: i64 = crc_of(out.getvalue(), 0)
    if not is_short:
        for part in records:
            checksum = crc_of(part, checksum)
    at: i64 = 0
    while at < 4:
        out[at] = int(BATCH_MAGIC >> 8 * at & 0xFF)
        out[4 + at] = int(checksum >> 8 * at & 0xFF)
        at += 1
    padding = _PADDINGS[-size % BATCH_ALIGNMENT]
    if size >= UNCOPIED_BYTES_MIN and rest is not None:
        for is_large, group in groupby([out.getvalue(), *records, padding], _is_uncopied):
            parts = list(group)
            rest.extend(parts if is_large else [b"".join(parts)])
        return rest.pop(0)
    if not is_short:
        return b"".join([out.getvalue(), *records, padding])
    out.write(padding)
    return out.getvalue()


def _is_uncopied(part: bytes) -> bool:
    return len(part) >= UNCOPIED_BYTES_MIN


class Batch:
    """A batch that was read from a segment and passed its checksum."""

    def __init__(
        self, offset: int, end: int, lsn: int, durable_lsn: int, records: bytes, count: int
    ) -> None:
        self.offset = offset
        self.end = end  # where the next batch begins
        self.lsn = lsn
        self.durable_lsn = durable_lsn
        self.records = records
        self.count = count


def unpack_batch(data: bytes, offset: int, salt: int, data_at: int = 0) -> Batch | None:
    """Return the batch at `offset` of a segment, None if there is no valid one.

    `data` holds the segment's bytes from `data_at` on.
    """
    start = offset - data_at + BATCH_HEADER.size
    if start > len(data):
        return None
    magic, checksum, batch_salt, lsn, durable_lsn, size, count = BATCH_HEADER.unpack_from(
        data, offset - data_at
    )
    if magic != BATCH_MAGIC or batch_salt != salt or start + size > len(data):
        return None
    records = data[start : start + size]
    checked = _BATCH_CHECKED.pack(offset, salt, lsn, durable_lsn, size, count)
    if checksum != crc32(records, crc32(checked)):
        return None
    end = data_at + start + size + (-size % BATCH_ALIGNMENT)
    return Batch(offset, end, lsn, durable_lsn, records, count)


def unpack_records(data: bytes) -> list[Record]:
    """Decode the records of a batch whose checksum has been verified.

    Raises:
        ValueError: a record is malformed, or its type is unknown to this version.
    """
    try:
        return _unpack_records(data, -1)
    except struct.error as error:
        raise ValueError(f"a record is longer than its batch: {error}") from error


def entries_of(data: bytes, partition: int) -> list[Entry]:
    """Return a partition's entries in a batch, omitting any that the same batch replaces."""
    entries: list[Entry] = []
    for record in _unpack_records(data, partition):
        if isinstance(record, LoggedEntry):
            while entries and entries[-1].index >= record.entry.index:
                entries.pop()
            entries.append(record.entry)
    return entries


def _unpack_records(data: bytes, entries_only_of: int) -> list[Record]:
    """Decode records, skipping other partitions' entries unless `entries_only_of` is -1."""
    records: list[Record] = []
    at = 0
    while at < len(data):
        kind = data[at]
        if kind == ENTRY:
            _, partition, term, index, time_ms, entry_kind, semantics, size = (
                ENTRY_HEAD.unpack_from(data, at)
            )
            at += _ENTRY_HEAD_BYTES
            if entries_only_of >= 0 and partition != entries_only_of:
                at += size
                continue
            payload = data[at : at + size]
            if len(payload) != size:
                raise ValueError(f"entry {index} is longer than its batch")
            at += size
            entry = Entry(term, index, time_ms, payload, entry_kind, semantics)
            records.append(LoggedEntry(partition, entry))
        elif kind == HARD_STATE:
            records.append(HardState(*HARD_STATE_BODY.unpack_from(data, at)[1:]))
            at += HARD_STATE_BODY.size
        elif kind in (SNAPSHOT, RESTART):
            _, partition, index, term = SNAPSHOT_BODY.unpack_from(data, at)
            records.append(SnapshotMark(partition, index, term, kind == RESTART))
            at += SNAPSHOT_BODY.size
        elif kind == CHECKPOINT:
            records.append(Checkpoint(*CHECKPOINT_BODY.unpack_from(data, at)[1:]))
            at += CHECKPOINT_BODY.size
        elif kind == DROPPED:
            records.append(Dropped(*DROPPED_BODY.unpack_from(data, at)[1:]))
            at += DROPPED_BODY.size
        elif kind == CONFIGURATION:
            _, partition, index, size = CONFIGURATION_HEAD.unpack_from(data, at)
            at += CONFIGURATION_HEAD.size
            payload = data[at : at + size]
            if len(payload) != size:
                raise ValueError(f"configuration {index} is longer than its batch")
            at += size
            records.append(ConfigurationMark(partition, index, payload))
        else:
            raise ValueError(f"record type {kind} is not known: written by a newer version?")
    return records
