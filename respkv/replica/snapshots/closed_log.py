"""Reads committed entries from the closed WAL segments, for the snapshot builder.

One scan verifies the segments and locates the entries of all partitions. Each partition then reads
only its own records. Entries cannot be applied during the scan: which were overwritten is known
only at its end, and the builder holds one partition at a time.
"""

from array import array
from collections.abc import Iterator
from typing import Final
from zlib import crc32

from respkv.entry import VOID, Entry
from respkv.log.batch_reader import SegmentFile
from respkv.log.damage import LogDamaged
from respkv.log.files import FileSystem
from respkv.log.records import BATCH_HEADER, entries_of, entry_spans
from respkv.log.segment import closed_batches

INDEX_BYTES_PER_ENTRY: Final = 8
BATCHES_PER_STEP: Final = 4_096
GROUP_BYTES: Final = 64 << 10
GAP_BYTES_MAX: Final = 4 << 10  # copying this much costs about as much as a system call
_RECORDS_AT: Final[int] = BATCH_HEADER.size


class _Group:
    """The location and checksum of consecutive entries of one partition in one segment."""

    def __init__(self, segment: SegmentFile, first_index: int) -> None:
        self.segment = segment
        self.first_index = first_index
        self.last_index = first_index - 1  # lowered if later entries overwrite some of these
        self.size = 0
        self._offsets = array("I")
        self._sizes = array("I")
        self._checksum = 0

    def add(self, offset: int, record: bytes) -> None:
        """Add the next entry's record, which is at `offset` of the segment."""
        self._offsets.append(offset)
        self._sizes.append(len(record))
        self._checksum = crc32(record, self._checksum)
        self.size += len(record)
        self.last_index += 1

    def read(self, partition: int) -> list[Entry]:
        """Return all entries that were added, including overwritten ones.

        Raises:
            LogDamaged: the records have changed since the scan, or the segment was recycled.
        """
        records = self._read_records()
        if crc32(records) != self._checksum:
            raise LogDamaged(
                self.segment.path,
                self._offsets[0],
                f"entry {self.first_index} of partition {partition} cannot be read back",
            )
        return entries_of(records, partition)

    def _read_records(self) -> bytes:
        offsets, sizes = self._offsets, self._sizes
        end = offsets[-1] + sizes[-1]
        is_dense = end - offsets[0] - self.size <= GAP_BYTES_MAX * len(offsets)
        records: list[bytes] = []
        window, window_at = b"", 0
        file = self.segment.fs.open(self.segment.path)
        try:
            for number in range(len(offsets)):
                offset, size = offsets[number], sizes[number]
                if offset + size > window_at + len(window):
                    ahead = min(GROUP_BYTES, end - offset) if is_dense else 0
                    window, window_at = file.read_at(offset, max(size, ahead)), offset
                records.append(window[offset - window_at : offset - window_at + size])
        finally:
            file.close()
        return b"".join(records)


class _PartitionLog:
    """A partition's entries (`base_index`, `last_index`], as far as the scan has come."""

    def __init__(self) -> None:
        self.base_index = 0
        self.last_index = 0
        self.groups: list[_Group] = []
        self.voids: list[Entry] = []

    def add(self, index: int, segment: SegmentFile, offset: int, record: bytes) -> None:
        """Add an entry's record; the entry replaces all entries from its index on."""
        groups = self.groups
        is_next = index == self.last_index + 1
        if not is_next:
            self._truncate(index)
        if not (
            is_next and groups and groups[-1].segment is segment and groups[-1].size < GROUP_BYTES
        ):
            groups.append(_Group(segment, index))
        groups[-1].add(offset, record)
        self.last_index = index

    def _truncate(self, index: int) -> None:
        """Discard the entries from `index` on, or all if the log does not contain that entry."""
        groups, voids = self.groups, self.voids
        if not self.base_index < index <= self.last_index:
            self.base_index = index - 1
            groups.clear()
            voids.clear()
        while groups and groups[-1].first_index >= index:
            groups.pop()
        if groups:
            groups[-1].last_index = index - 1
        while voids and voids[-1].index >= index:
            voids.pop()


class ClosedLog:
    """The entries of some partitions in closed segments; `scanning` must finish before a read."""

    def __init__(
        self, fs: FileSystem, directory: str, segments: list[str], partitions: list[int]
    ) -> None:
        self._fs = fs
        self._directory = directory
        self._segments = segments
        self._partitions = partitions
        self._logs: dict[int, _PartitionLog] = {}
        self._end = (directory, 0)  # path and offset after the last batch

    def scanning(self) -> Iterator[None]:
        """Locate the entries, in steps, unless that has been done.

        Raises:
            LogDamaged: a batch is missing from a segment other than the last.
        """
        if self._logs:
            return
        logs = {partition: _PartitionLog() for partition in self._partitions}
        batches = closed_batches(self._fs, self._directory, self._segments)
        for number, (segment, batch) in enumerate(batches, 1):
            for partition, index, kind, start, end in entry_spans(batch.records):
                log = logs.get(partition)
                if log is not None:
                    record = batch.records[start:end]
                    log.add(index, segment, batch.offset + _RECORDS_AT + start, record)
                    if kind == VOID:
                        log.voids += entries_of(record, partition)
            self._end = (segment.path, batch.end)
            if number % BATCHES_PER_STEP == 0:
                yield
        self._logs = logs

    def entries(self, partition: int, after_index: int, up_to_index: int) -> Iterator[Entry]:
        """Yield a partition's entries (after_index, up_to_index]; voided ones have no payload.

        Raises:
            LogDamaged: the segments lack some of these entries, or have changed since the scan.
        """
        log = self._logs[partition]
        if log.base_index > after_index:
            problem = f"the closed segments begin after entry {log.base_index}"
            raise LogDamaged(self._directory, 0, problem)
        if log.last_index < up_to_index:
            path, offset = self._end
            raise LogDamaged(path, offset, f"the closed segments end at entry {log.last_index}")
        skipped = {int(void.payload) for void in log.voids}
        for group in log.groups:
            last_index = min(group.last_index, up_to_index)
            if last_index > after_index and last_index >= group.first_index:
                for entry in group.read(partition):
                    if after_index < entry.index <= last_index:
                        yield entry.without_payload() if entry.index in skipped else entry
