"""The hash type: fields and values in parallel dense lists."""

from collections.abc import Iterator
from struct import pack
from typing import ClassVar, Final

from respkv.keyspace.strings.dump_reader import DumpReader
from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.strings.shared import SHORT_BYTES
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.field_deadlines import NEVER, FieldDeadlines
from respkv.keyspace.types.indexed_set import BULK, IndexedContainer, IndexedSet, Rows, close_gap
from respkv.keyspace.types.memory_estimate import strings_overhead
from respkv.keyspace.types.pieces import Column, Piece, column_pieces, dump_columns
from respkv.keyspace.types.values import ATTACHED_BYTES, SMALL_ELEMENTS, SMALL_PEAK, Value
from respkv.steps import Steps

HASH_BYTES: Final = 420  # an empty one
EXPIRING_CODE: Final = 6  # of a dump that ends with the deadlines, u64 for each field


class Hash(IndexedContainer):
    """Fields in log order; `values[i]` belongs to `fields.items[i]`.

    Expired fields stay until a log entry removes them. Only methods that take `now_ms` skip them.
    """

    type_code: ClassVar[int] = 1
    type_name: ClassVar[str] = "hash"

    def __init__(self) -> None:
        super().__init__()
        self.fields: IndexedSet = IndexedSet()
        self.values: list[bytes] = []
        self.deadlines: FieldDeadlines | None = None  # until a field gets one
        self.payload_bytes: int = 0
        # High-water marks: a Redis hash that has left the compact encoding never returns to it.
        self.peak_entries: int = 0
        self.peak_item_bytes: int = 0

    def __len__(self) -> int:
        return len(self.values)

    def rows(self, start: int, end: int) -> Rows:
        return self.fields.items[start:end], self.values[start:end]

    def get(self, field: bytes, now_ms: int = 0) -> bytes | None:
        """Return the value of `field`, None when it is not there or has expired by `now_ms`."""
        position = self.fields.positions.get(field, -1)
        deadlines = self.deadlines
        if position < 0 or (deadlines is not None and deadlines.by_position[position] < now_ms):
            return None
        return self.values[position]

    def deadline(self, field: bytes) -> int | None:
        """Return the deadline of `field`, None if it has none or does not exist."""
        deadline_ms = NEVER if self.deadlines is None else self.deadlines.get(field)
        return None if deadline_ms == NEVER else deadline_ms

    def ensure_deadlines(self) -> FieldDeadlines:
        """Return `deadlines`, which is created if necessary."""
        if self.deadlines is None:
            self.deadlines = FieldDeadlines(self.fields)
        return self.deadlines

    def count_expired(self, now_ms: int) -> int:
        """Return how many fields have expired and are not removed yet."""
        return 0 if self.deadlines is None else self.deadlines.count_expired(now_ms)

    def set(self, field: bytes, value: bytes) -> bool:
        """Store `value` at `field`, which keeps its deadline; return whether the field is new."""
        position = self.fields.positions.get(field, -1)
        if position >= 0:
            self.payload_bytes += len(value) - len(self.values[position])
            self.values[position] = value
        else:
            self.fields.positions[field] = len(self.values)
            self.fields.items.append(field)
            self.values.append(value)
            if self.deadlines is not None:
                self.deadlines.fields_added(1)
            self.payload_bytes += len(field) + len(value)
            if len(self.values) > self.peak_entries:
                self.peak_entries = len(self.values)
        if len(field) > self.peak_item_bytes:
            self.peak_item_bytes = len(field)
        if len(value) > self.peak_item_bytes:
            self.peak_item_bytes = len(value)
        return position < 0

    def set_all(self, items: list[bytes]) -> int:
        """Store alternating fields and values; return how many fields are new."""
        if len(items) < 2 * BULK or not self.fields.add_new(items[::2]):
            added = 0
            for at in range(0, len(items), 2):
                if self.set(items[at], items[at + 1]):
                    added += 1
            return added
        self.values += items[1::2]
        if self.deadlines is not None:
            self.deadlines.fields_added(len(items) // 2)
        sizes = list(map(len, items))
        self.payload_bytes += sum(sizes)
        self.peak_entries = max(self.peak_entries, len(self.values))
        self.peak_item_bytes = max(self.peak_item_bytes, max(sizes))
        return len(items) // 2

    def all_fields(self) -> list[bytes]:
        """Return the fields as a new list."""
        return self.fields.items.copy()

    def all_values(self) -> list[bytes]:
        """Return the values as a new list."""
        return self.values.copy()

    def remove(self, field: bytes) -> bool:
        """Remove `field`; return whether it was there."""
        position = self.fields.remove(field)
        if position < 0:
            return False
        self.payload_bytes -= len(field) + len(self.values[position])
        close_gap(self.values, position)
        if self.deadlines is not None:
            self.deadlines.field_removed(field, position)
        return True

    def is_small(self) -> bool:
        return (
            0 < len(self.values) <= SMALL_ELEMENTS
            and self.peak_entries <= SMALL_PEAK
            and self.peak_item_bytes < SHORT_BYTES
            and self.deadlines is None
        )

    def may_need_other_form(self, elements_max: int) -> bool:
        return len(self.fields.items) > elements_max or self.payload_bytes > ATTACHED_BYTES

    def encoding(self, limits: Limits) -> bytes:
        if self.deadlines is not None:
            return b"hashtable"  # as in Valkey
        return hash_encoding(self.peak_entries, self.peak_item_bytes, limits)

    def high_water_marks(self) -> tuple[int, int]:
        return self.peak_entries, self.peak_item_bytes

    def set_high_water_marks(self, elements: int, element_bytes: int) -> None:
        self.peak_entries, self.peak_item_bytes = elements, element_bytes

    def memory_bytes(self) -> int:
        size = HASH_BYTES + self.payload_bytes + self.fields.overhead_bytes()
        size += strings_overhead(self.values, are_distinct=False)
        return size if self.deadlines is None else size + self.deadlines.memory_bytes()

    def copy(self) -> "Hash":
        other = Hash()
        other.fields = self.fields.copy()
        other.values = self.values.copy()
        if self.deadlines is not None:
            other.deadlines = self.deadlines.copy_for(other.fields)
        other.payload_bytes = self.payload_bytes
        other.peak_entries = self.peak_entries
        other.peak_item_bytes = self.peak_item_bytes
        return other

    def dump_code(self) -> int:
        return (
            EXPIRING_CODE if self.deadlines is not None and self.deadlines.count else self.type_code
        )

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        head, columns = self._dump_layout()
        return dump_columns(head, columns, packer)

    def pieces(self) -> Iterator[Piece]:
        head, columns = self._dump_layout()
        return column_pieces(head, columns)

    def _dump_layout(self) -> tuple[bytes, list[Column]]:
        columns: list[Column] = [self.fields.items, self.values]
        if self.deadlines is not None and self.deadlines.count:
            columns.append(self.deadlines.by_position)
        return pack("<I", len(self.values)), columns

    def free_some(self, items: int) -> int:
        if self.values:
            freed = min(items, len(self.values))
            del self.values[-freed:]
            return freed
        freed = 0 if self.deadlines is None else self.deadlines.free_some(items)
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


def loading(dump: DumpReader) -> Steps[Hash]:
    """Return the hash that `Hash.dump` described."""
    hash_ = Hash()
    count = hash_.peak_entries = int.from_bytes(dump.read(4), "little")
    for items in dump.parts(2 * count):
        fields = count - len(hash_.fields)
        if fields:
            hash_.fields.extend(items[:fields])
        hash_.values += items[fields:]
        sizes = list(map(len, items))
        hash_.payload_bytes += sum(sizes)
        hash_.peak_item_bytes = max(hash_.peak_item_bytes, max(sizes))
        if size := dump.step():
            yield size
    return hash_


def loading_expiring(dump: DumpReader) -> Steps[Hash]:
    """Like `loading`, for a dump with deadlines."""
    hash_ = yield from loading(dump)
    hash_.ensure_deadlines().set_all(dump.numbers("Q", len(hash_)))
    return hash_
