"""The hash type: its abstract base, and its two forms in memory."""

from abc import abstractmethod
from array import array
from collections.abc import Iterator
from struct import pack
from typing import ClassVar, Final

from respkv.base.buffers import concatenate
from respkv.base.steps import Steps
from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.shared import SHORT_BYTES
from respkv.data.keyspace.types.collection import IndexedContainer, Rows
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.field_deadlines import NEVER, FieldDeadlines, MemoryDeadlines
from respkv.data.keyspace.types.indexed_set import BULK, IndexedSet, close_gap
from respkv.data.keyspace.types.memory_estimate import strings_overhead
from respkv.data.keyspace.types.packed import (
    BYTE,
    HEADER_BYTES,
    Packed,
    are_distinct,
    are_short,
    header,
    largest,
    position_of,
    sizes_of,
    split,
    total_size,
)
from respkv.data.keyspace.types.values import SMALL_ELEMENTS, SMALL_PEAK, Piece, Value

HASH_BYTES: Final = 420  # an empty one
EXPIRING_CODE: Final = 6  # of a dump that ends with the deadlines, u64 for each field


class Hash(IndexedContainer):
    """Fields in log order, each with a value.

    Expired fields stay until a log entry removes them. Only methods that take `now_ms` skip them.
    """

    type_code: ClassVar[int] = 1
    type_name: ClassVar[str] = "hash"

    def __init__(self, is_paged: bool) -> None:
        super().__init__(is_paged)
        self.deadlines: FieldDeadlines | None = None  # until a field gets one

    @abstractmethod
    def get(self, field: bytes, now_ms: int = 0) -> bytes | None:
        """Return the value of `field`, None when it is not there or has expired by `now_ms`."""

    @abstractmethod
    def set(self, field: bytes, value: bytes) -> bool:
        """Store `value` at `field`, which keeps its deadline; return whether the field is new."""

    @abstractmethod
    def ensure_deadlines(self) -> FieldDeadlines:
        """Return `deadlines`, which is created if necessary."""

    def set_all(self, items: list[bytes]) -> int:
        """Store alternating fields and values; return how many fields are new."""
        added = 0
        for at in range(0, len(items), 2):
            if self.set(items[at], items[at + 1]):
                added += 1
        return added

    def contains(self, member: bytes) -> bool:
        return self.get(member) is not None

    def all_fields(self) -> list[bytes]:
        """Return the fields as a new list."""
        return self.rows(0, len(self))[0]

    def all_values(self) -> list[bytes]:
        """Return the values as a new list."""
        return list(self.rows(0, len(self))[1])

    def deadline(self, field: bytes) -> int | None:
        """Return the deadline of `field`, None if it has none or does not exist."""
        deadline_ms = NEVER if self.deadlines is None else self.deadlines.get(field)
        return None if deadline_ms == NEVER else deadline_ms

    def deadlines_between(self, start: int, end: int) -> array[int]:
        """Return the deadline, or NEVER, of each of the same fields as `rows`."""
        deadlines, fields = self.deadlines, self.rows(start, end)[0]
        return array("Q", [NEVER if deadlines is None else deadlines.get(at) for at in fields])

    def count_expired(self, now_ms: int) -> int:
        """Return how many fields have expired and are not removed yet."""
        return 0 if self.deadlines is None else self.deadlines.count_expired(now_ms)

    def encoding(self, limits: Limits) -> bytes:
        if self.deadlines is not None:
            return b"hashtable"  # as in Valkey
        return hash_encoding(self.peak_entries, self.peak_item_bytes, limits)

    def may_be_flat(self) -> bool:
        return self.deadlines is None and super().may_be_flat()

    def dump_code(self) -> int:
        return (
            EXPIRING_CODE if self.deadlines is not None and self.deadlines.count else self.type_code
        )

    def pieces(self) -> Iterator[Piece]:
        yield pack("<I", len(self))
        ranges = self.ranges()
        for start, end in ranges:
            yield self.rows(start, end)[0]
        for start, end in ranges:
            yield self.rows(start, end)[1]
        if self.dump_code() == EXPIRING_CODE:
            for start, end in ranges:
                yield self.deadlines_between(start, end).tobytes()


class MemoryHash(Hash):
    """`values[i]` belongs to `fields.items[i]`."""

    def __init__(self) -> None:
        super().__init__(is_paged=False)
        self.fields: IndexedSet = IndexedSet()
        self.values: list[bytes] = []
        self._deadlines: MemoryDeadlines | None = None  # `deadlines`, with its exact type

    def __len__(self) -> int:
        return len(self.values)

    def rows(self, start: int, end: int) -> Rows:
        return self.fields.items[start:end], self.values[start:end]

    def get(self, field: bytes, now_ms: int = 0) -> bytes | None:
        position = self.fields.positions.get(field, -1)
        deadlines = self._deadlines
        if position < 0 or (deadlines is not None and deadlines.by_position[position] < now_ms):
            return None
        return self.values[position]

    def ensure_deadlines(self) -> MemoryDeadlines:
        if self._deadlines is None:
            self.deadlines = self._deadlines = MemoryDeadlines(self.fields)
        return self._deadlines

    def deadlines_between(self, start: int, end: int) -> array[int]:
        if self._deadlines is None:
            return super().deadlines_between(start, end)
        return self._deadlines.by_position[start:end]

    def set(self, field: bytes, value: bytes) -> bool:
        position = self.fields.positions.get(field, -1)
        if position >= 0:
            self.payload_bytes += len(value) - len(self.values[position])
            self.values[position] = value
        else:
            self.fields.positions[field] = len(self.values)
            self.fields.items.append(field)
            self.values.append(value)
            if self._deadlines is not None:
                self._deadlines.fields_added(1)
            self.payload_bytes += len(field) + len(value)
            if len(self.values) > self.peak_entries:
                self.peak_entries = len(self.values)
        if len(field) > self.peak_item_bytes:
            self.peak_item_bytes = len(field)
        if len(value) > self.peak_item_bytes:
            self.peak_item_bytes = len(value)
        return position < 0

    def set_all(self, items: list[bytes]) -> int:
        if len(items) < 2 * BULK or not self.fields.add_new(items[::2]):
            return super().set_all(items)
        self.values += items[1::2]
        if self._deadlines is not None:
            self._deadlines.fields_added(len(items) // 2)
        self._count_added(items)
        return len(items) // 2

    def all_fields(self) -> list[bytes]:
        return self.fields.items.copy()

    def all_values(self) -> list[bytes]:
        return self.values.copy()

    def remove(self, field: bytes) -> bool:
        position = self.fields.remove(field)
        if position < 0:
            return False
        self.payload_bytes -= len(field) + len(self.values[position])
        close_gap(self.values, position)
        if self._deadlines is not None:
            self._deadlines.field_removed(field, position)
        return True

    def is_small(self) -> bool:
        return (
            0 < len(self.values) <= SMALL_ELEMENTS
            and self.peak_entries <= SMALL_PEAK
            and self.peak_item_bytes < SHORT_BYTES
            and self._deadlines is None
        )

    def packed(self) -> Packed:
        items = self.fields.items + self.values
        head = header(len(self), self.peak_entries, self.peak_item_bytes)
        return PackedHash(head + sizes_of(items) + concatenate(items))

    def memory_bytes(self) -> int:
        size = HASH_BYTES + self.payload_bytes + self.fields.overhead_bytes()
        size += strings_overhead(self.values, are_distinct=False)
        return size if self._deadlines is None else size + self._deadlines.memory_bytes()

    def copy(self) -> MemoryHash:
        other = MemoryHash()
        other.fields = self.fields.copy()
        other.values = self.values.copy()
        if self._deadlines is not None:
            other.deadlines = other._deadlines = self._deadlines.copy_for(other.fields)
        other.payload_bytes = self.payload_bytes
        other.set_high_water_marks(self.peak_entries, self.peak_item_bytes)
        return other

    def free_some(self, items: int) -> int:
        if self.values:
            freed = min(items, len(self.values))
            del self.values[-freed:]
            return freed
        freed = 0 if self._deadlines is None else self._deadlines.free_some(items)
        return freed or self.fields.free_some(items)


def has_only_expired_fields(value: Value | None, now_ms: int) -> bool:
    """Return whether a value is a hash whose fields have all expired, so that its key is absent."""
    return isinstance(value, Hash) and 0 < value.count_expired(now_ms) == len(value)


def hash_encoding(peak_entries: int, peak_item_bytes: int, limits: Limits) -> bytes:
    """Return the encoding that Redis would use for a hash with these high-water marks."""
    if (
        peak_entries > limits.hash_max_listpack_entries
        or peak_item_bytes > limits.hash_max_listpack_value
    ):
        return b"hashtable"
    return b"listpack"


def loading_hash(dump: DumpReader) -> Steps[MemoryHash]:
    """Return the hash that `Hash.dump` described."""
    hash_ = MemoryHash()
    count = hash_.peak_entries = int.from_bytes(dump.read(4), "little")
    for items in dump.parts(2 * count):
        fields = count - len(hash_.fields)
        if fields:
            hash_.fields.extend(items[:fields])
        hash_.values += items[fields:]
        hash_._count_added(items)
        if size := dump.step():
            yield size
    return hash_


def loading_expiring(dump: DumpReader) -> Steps[MemoryHash]:
    """Like `loading_hash`, for a dump with deadlines."""
    hash_ = yield from loading_hash(dump)
    hash_.ensure_deadlines().set_all(dump.numbers("Q", len(hash_)))
    return hash_


class PackedHash(Packed):
    """The items are all fields, then all values; the header has the high-water marks of `Hash`."""

    __slots__ = ()

    type_code: ClassVar[int] = 1
    type_name: ClassVar[str] = "hash"
    width: ClassVar[int] = 2

    def get(self, field: bytes, now_ms: int = 0) -> bytes | None:
        """Return the value of `field`, None when it is not there; no packed field expires."""
        data = self.data
        count = data[0]
        position = position_of(data, HEADER_BYTES + 2 * count, field)
        if position < 0:
            return None
        start = HEADER_BYTES + 2 * count + total_size(data, count + position)
        return data[start : start + data[HEADER_BYTES + count + position]]

    def set(self, field: bytes, value: bytes) -> bool:
        """Store `value` at `field`; return whether the field is new."""
        data = self.data
        count = data[0]
        first = HEADER_BYTES + 2 * count
        position = position_of(data, first, field)
        if position < 0:
            self._append(field, value)
            return True
        size_at = HEADER_BYTES + count + position
        start = first + total_size(data, count + position)
        end = start + data[size_at]
        if len(value) != end - start:
            head = header(count, data[1], max(data[2], len(value)))
            sizes = data[HEADER_BYTES:size_at] + BYTE[len(value)]
            self.data = concatenate([head, sizes, data[size_at + 1 : start], value, data[end:]])
        elif data[start:end] != value:
            self.data = data[:start] + value + data[end:]
        return False

    def set_all(self, items: list[bytes]) -> int:
        added = 0
        for at in range(0, len(items), 2):
            if self.set(items[at], items[at + 1]):
                added += 1
        return added

    def _append(self, field: bytes, value: bytes) -> None:
        data = self.data
        count = data[0]
        middle, first = HEADER_BYTES + count, HEADER_BYTES + 2 * count
        values_at = first + total_size(data, count)
        longest = max(len(field), len(value))
        self.data = concatenate([
            header(count + 1, max(data[1], count + 1), max(data[2], longest)),
            data[HEADER_BYTES:middle], BYTE[len(field)],
            data[middle:first], BYTE[len(value)],
            data[first:values_at], field,
            data[values_at:], value,
        ])  # fmt: skip

    def all_fields(self) -> list[bytes]:
        count = self.data[0]
        return split(self.data, HEADER_BYTES + 2 * count, 0, count)

    def all_values(self) -> list[bytes]:
        data = self.data
        count = data[0]
        return split(data, HEADER_BYTES + 2 * count + total_size(data, count), count, count)

    def unpacked(self) -> MemoryHash:
        data = self.data
        hash_ = MemoryHash()
        hash_.fields.extend(self.all_fields())
        hash_.values = self.all_values()
        hash_.payload_bytes = len(data) - HEADER_BYTES - 2 * data[0]
        hash_.peak_entries, hash_.peak_item_bytes = data[1], data[2]
        return hash_


def new_packed_hash(items: list[bytes]) -> PackedHash | None:
    """Return a hash of alternating fields and values; None if it is not small, or fields repeat."""
    count = len(items) >> 1
    if count > SMALL_ELEMENTS or not are_short(items):
        return None
    ordered = [items[at] for at in range(0, len(items), 2)]
    if not are_distinct(ordered):
        return None
    for at in range(1, len(items), 2):
        ordered.append(items[at])
    sizes = sizes_of(ordered)
    return PackedHash(header(count, count, largest(sizes)) + sizes + concatenate(ordered))
