"""The elements of a flat value."""

from array import array
from collections.abc import Callable
from struct import pack
from typing import Final, cast

from librt.strings import read_i32_le, read_i64_le
from mypy_extensions import i64

from respkv.base.buffers import COMPILED
from respkv.base.steps import finish
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer, unpack_items
from respkv.data.keyspace.type_table.table import LOADERS
from respkv.data.keyspace.types.collection import IndexedContainer, Rows
from respkv.data.keyspace.types.hash import HASH_BYTES
from respkv.data.keyspace.types.indexed_set import ORDERED_MAX
from respkv.data.keyspace.types.memory_estimate import (
    SAMPLED_STRINGS,
    positions_bytes,
    sampled_overhead,
)
from respkv.data.keyspace.types.set import DUMP_HEADER, SET_BYTES
from respkv.data.keyspace.types.zset import ENTRY_BYTES, ZSET_BYTES

HASH: Final = 1  # type codes
SET: Final = 3
ZSET: Final = 4
SCANS_MAX: Final[int] = 256 if COMPILED else 8  # as costly as building and dumping the objects
FLAT_BYTES: Final = 900  # of a flat value, besides its buffers


class Strings:
    """Byte strings as a dump has them: their sizes, u32 each, and their bytes."""

    def __init__(self, sizes: bytes, data: bytes) -> None:
        self.sizes = sizes
        self.data = data

    def find(self, item: bytes) -> int:
        """Return the position of an item, or -1. It compares a word of each end first."""
        sizes, data = self.sizes, self.data
        wanted: i64 = len(item)
        shift: i64 = 64 - 8 * wanted if 0 < wanted < 8 else 0
        tail = read_i64_le(bytes(8) + item, wanted) >> shift
        head: i64 = read_i64_le(item, 0) if wanted > 8 else 0
        end: i64 = 0
        for at in range(i64(len(sizes) >> 2)):
            size: i64 = int(read_i32_le(sizes, 4 * at))
            end += size
            if (
                size == wanted
                and (end < 8 or not size or read_i64_le(data, end - 8) >> shift == tail)
                and (size <= 8 or read_i64_le(data, end - size) == head)
                and data[int(end - size) : int(end)] == item
            ):
                return at
        return -1

    def span(self, start: int, end: int) -> tuple[int, int]:
        """Return the offsets in `data` of the items at start <= position < end."""
        size, count = total(self.sizes, start, end), len(self.sizes) >> 2
        if start < count - end:
            at = total(self.sizes, 0, start)
        else:
            at = len(self.data) - total(self.sizes, end, count) - size
        return at, at + size

    def between(self, start: int, end: int) -> list[bytes]:
        """Return those items."""
        at, past = self.span(start, end)
        if end == start + 1:
            return [self.data[at:past]]
        return unpack_items(self.sizes[4 * start : 4 * end] + self.data[at:past], 0, end - start)

    def put(self, position: int, item: bytes) -> Strings:
        """Return the strings with an item replaced, or appended for position -1."""
        size = pack("<I", len(item))
        if position < 0:
            return Strings(self.sizes + size, self.data + item)
        at, past = self.span(position, position + 1)
        sizes = spliced(self.sizes, 4 * position, 4 * position + 4, size)
        return Strings(sizes, spliced(self.data, at, past, item))

    def without(self, position: int, moved: int) -> Strings:
        """Return the strings without an item; the last `moved` ones, 0 or 1, take its place."""
        at, past = self.span(position, position + 1)
        last = int(read_i32_le(self.sizes, len(self.sizes) - 4))
        sizes = _closed(self.sizes, 4 * position, 4 * position + 4, 4 * moved)
        return Strings(sizes, _closed(self.data, at, past, last * moved))

    def overhead(self, are_distinct: bool) -> int:
        """Return the `strings_overhead` that the items would have."""
        count, shared = len(self.sizes) >> 2, 0
        for at in range(min(count, SAMPLED_STRINGS)):
            shared += 1 if read_i32_le(self.sizes, 4 * at) <= 1 else 0
        return sampled_overhead(count, shared, are_distinct)


class Columns:
    """Columns in log order, or the `objects` that have replaced them. No high-water marks."""

    def __init__(self, code: int, dump: bytes, at: int) -> None:
        count = int(read_i32_le(dump, at))
        scores = at + (DUMP_HEADER.size if code == SET else 4)
        sizes = scores + (8 * count if code == ZSET else 0)
        data = sizes + (8 if code == HASH else 4) * count
        name_sizes = dump[sizes : sizes + 4 * count]
        middle = data + total(name_sizes, 0, count) if code == HASH else len(dump)
        self.code = code
        self.names: Strings = Strings(name_sizes, dump[data:middle])
        self.values: Strings = Strings(dump[sizes + 4 * count : data], dump[middle:])
        self.scores: bytes = dump[scores:sizes]
        self.objects: IndexedContainer | None = None
        self.on_thaw: Callable[[], None] | None = None
        self.scans: int = 0  # since `second` began
        self.second: int = -1  # of the last lookup

    def count(self) -> int:
        """Return the number of elements."""
        return len(self.names.sizes) >> 2 if self.objects is None else len(self.objects)

    def payload_bytes(self) -> int:
        """Return the size of all strings."""
        size = len(self.names.data) + len(self.values.data)
        return size if self.objects is None else self.objects.payload_bytes

    def size(self) -> int:
        """Return the memory of a value that has not thawed."""
        numbers = len(self.names.sizes) + len(self.values.sizes) + len(self.scores)
        return FLAT_BYTES + numbers + self.payload_bytes()

    def objects_bytes(self) -> int:
        """Return the `memory_bytes` of the objects, built or not."""
        if self.objects is not None:
            return self.objects.memory_bytes()
        size = self.payload_bytes() + positions_bytes(self.count()) + self.names.overhead(True)
        if self.code == HASH:
            return size + HASH_BYTES + self.values.overhead(False)
        return size + (SET_BYTES if self.code == SET else ZSET_BYTES + ENTRY_BYTES * self.count())

    def charge(self, scans: int) -> IndexedContainer | None:
        """Count the scans that an operation needs; return the objects if it must use those."""
        if self.objects is None:
            # A change copies the buffers, so long elements count more.
            self.scans += scans + (self.payload_bytes() // (self.count() + 1) >> 5)
            if max(scans, self.scans) >= SCANS_MAX:
                self.objects = self.build()
                self.names, self.values, self.scores = Strings(b"", b""), Strings(b"", b""), b""
                if self.on_thaw is not None:
                    self.on_thaw()
        return self.objects

    def build(self) -> IndexedContainer:
        """Return the `objects`, or else new ones."""
        if self.objects is not None:
            return self.objects
        dump = DumpReader(self.dump(0, True, VERBATIM_PACKER))
        return cast(IndexedContainer, finish(LOADERS[self.code](dump)))

    def rows(self, start: int, end: int) -> Rows:
        """See `IndexedContainer.rows`."""
        end = min(end, self.count())
        start = min(start, end)
        objects = self.charge(1 + SCANS_MAX * (end - start) // (8 * self.count() + 1))
        if objects is not None:
            return objects.rows(start, end)
        names = self.names.between(start, end)
        if self.code == ZSET:
            return names, array("d", self.scores[8 * start : 8 * end])
        if self.code == HASH:
            return names, self.values.between(start, end)
        return names, ()

    def remove(self, name: bytes, owner: IndexedContainer) -> bool:
        """Remove an element as `IndexedSet` does; return whether it was there."""
        count = self.count()
        if (objects := self.charge(1)) is not None:
            objects.remove(name)
        elif (position := self.names.find(name)) >= 0:
            moved = 1 if count > ORDERED_MAX and position < count - 1 else 0
            self.names = self.names.without(position, moved)
            if self.code == HASH:
                self.values = self.values.without(position, moved)
            elif self.code == ZSET:
                self.scores = _closed(self.scores, 8 * position, 8 * position + 8, 8 * moved)
        return self.recount(owner, 0) < count

    def recount(self, owner: IndexedContainer, item_bytes: int) -> int:
        """Update the owner's counters after a change, and return the number of elements."""
        owner.payload_bytes = self.payload_bytes()
        owner.peak_entries = max(owner.peak_entries, self.count())
        owner.peak_item_bytes = max(owner.peak_item_bytes, item_bytes)
        return self.count()

    def dump(self, peak_entries: int, only_integers: bool, packer: Packer) -> bytes:
        """Return the dump of a value that has not thawed. Only that of a set has the two marks."""
        head = DUMP_HEADER.pack(self.count(), peak_entries, only_integers)
        head, names, values = head if self.code == SET else head[:4], self.names, self.values
        if packer is VERBATIM_PACKER:
            return b"".join([head, self.scores, names.sizes, values.sizes, names.data, values.data])
        items = names.between(0, self.count()) + values.between(0, len(values.sizes) >> 2)
        return head + self.scores + packer.pack(items)


def total(sizes: bytes, start: int, end: int) -> int:
    """Return the sum of the sizes at start <= position < end."""
    found: i64 = 0
    for at in range(i64(start), i64(end)):
        found += int(read_i32_le(sizes, 4 * at))
    return found


def spliced(data: bytes, at: int, past: int, new: bytes) -> bytes:
    """Return `data` with `new` in place of the bytes between two offsets."""
    return b"".join([data[:at], new, data[past:]])


def _closed(data: bytes, at: int, past: int, moved: int) -> bytes:
    end = len(data) - moved
    return b"".join([data[:at], data[end:], data[past:end]])
