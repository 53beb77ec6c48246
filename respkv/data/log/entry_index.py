"""Index of a partition's entries in the WAL segments, so that they need not stay in memory."""

from bisect import bisect_right
from collections.abc import Callable, Iterator
from typing import Final

from librt.vecs import append, vec
from mypy_extensions import u32

from respkv.base.entry import Entry
from respkv.base.errors import InvariantViolation
from respkv.base.groups import group_name
from respkv.data.log.damage import LogDamaged
from respkv.data.log.records import entries_of
from respkv.data.log.segment import BatchReader, SegmentFile

READ_ENTRIES_MAX: Final = 1_024
READ_BYTES_MAX: Final = 1 << 20


class EntryIndex:
    """Maps each index in (`base_index`, `last_index`] to its batch, using 4 bytes per entry."""

    def __init__(self, partition: int, base_index: int = 0) -> None:
        self.partition = partition
        self.base_index = base_index
        self.last_index = base_index
        self._offsets = vec[u32]()  # of each entry's batch in its segment
        self._segments: list[SegmentFile] = []
        self._first_indexes: list[int] = []  # the first entry index in each of `_segments`

    def copy(self) -> EntryIndex:
        """Return an index that later changes to this one do not affect."""
        other = EntryIndex(self.partition, self.base_index)
        other.last_index = self.last_index
        other._offsets = self._offsets[:]
        other._segments = self._segments[:]
        other._first_indexes = self._first_indexes[:]
        return other

    def add(self, index: int, segment: SegmentFile, offset: int) -> None:
        """Record an entry's batch; the entry replaces all entries from its index on.

        If the entry is not contiguous with the indexed ones, the index restarts with it.
        """
        if index != self.last_index + 1:
            if self.base_index < index <= self.last_index:
                self._offsets = self._offsets[: index - self.base_index - 1]
                segments_left = bisect_right(self._first_indexes, index - 1)
                del self._segments[segments_left:]
                del self._first_indexes[segments_left:]
            else:
                self.restart(index - 1)
        if not self._segments or self._segments[-1] is not segment:
            self._segments.append(segment)
            self._first_indexes.append(index)
        self._offsets = append(self._offsets, offset)
        self.last_index = index

    def restart(self, base_index: int) -> None:
        """Discard all entries, and continue after `base_index`."""
        self.base_index = self.last_index = base_index
        self._offsets = vec[u32]()
        self._segments = []
        self._first_indexes = []

    def compact(self, index: int) -> None:
        """Discard the entries up to `index`."""
        if index >= self.last_index:
            self.restart(index)
        elif index > self.base_index:
            self._offsets = self._offsets[index - self.base_index :]
            self.base_index = index
            first = bisect_right(self._first_indexes, index + 1) - 1
            del self._segments[:first]
            del self._first_indexes[:first]

    def read(
        self,
        first: int,
        last: int,
        bytes_max: int = READ_BYTES_MAX,
        make_room: Callable[[int], None] | None = None,
    ) -> list[Entry]:
        """Read entries from `first` on: at least one, and none after `last`.

        Reading stops at the end of a segment, and once batches of `bytes_max` have been read.

        Raises:
            LogDamaged: a batch has changed on disk since it was written.
        """
        if not self.base_index < first <= last <= self.last_index:
            raise InvariantViolation(
                f"{group_name(self.partition)}: reading entries {first} to {last} of a log that "
                f"holds {self.base_index + 1} to {self.last_index}"
            )
        position = bisect_right(self._first_indexes, first)
        if position < len(self._first_indexes):
            last = min(last, self._first_indexes[position] - 1)
        segment = self._segments[position - 1]
        entries: list[Entry] = []
        index, size = first, 0
        reader = BatchReader(segment, make_room)
        try:
            while index <= last and size < bytes_max and len(entries) < READ_ENTRIES_MAX:
                offset = self._offset_of(index)
                batch = reader.batch_at(offset)
                expected = index
                if batch is not None:
                    size += len(batch.records)
                    for entry in entries_of(batch.records, self.partition):
                        # A later batch may have replaced the rest of this one's entries.
                        if entry.index == index <= last and self._offset_of(index) == offset:
                            entries.append(entry)
                            index += 1
                if index == expected:
                    raise LogDamaged(
                        segment.path,
                        offset,
                        f"entry {index} of {group_name(self.partition)} cannot be read back",
                    )
        finally:
            reader.close()
        return entries

    def read_all(self, first: int, last: int) -> Iterator[Entry]:
        """Yield the entries first..last, holding only one `read` of them in memory at a time."""
        while first <= last:
            entries = self.read(first, last)
            first += len(entries)
            yield from entries

    def _offset_of(self, index: int) -> int:
        return self._offsets[index - self.base_index - 1]
