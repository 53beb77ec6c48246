"""The hash type: fields and values in parallel dense lists."""

from collections.abc import Sequence
from struct import pack, unpack_from
from typing import ClassVar, Final

from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer, unpack_items
from respkv.keyspace.strings.shared import SHORT_BYTES
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.indexed_set import BULK, IndexedSet, close_gap
from respkv.keyspace.types.values import LOADERS, SMALL_ELEMENTS, SMALL_PEAK, Container

ENTRY_BYTES: Final = 180  # measured: two bytes objects, a slot in a dict, an int, two list slots
HASH_BYTES: Final = 250  # an empty one


class Hash(Container):
    """Fields in log order; `values[i]` belongs to `fields.items[i]`."""

    type_code: ClassVar[int] = 1
    type_name: ClassVar[str] = "hash"

    def __init__(self) -> None:
        super().__init__()
        self.fields: IndexedSet = IndexedSet()
        self.values: list[bytes] = []
        self.payload_bytes: int = 0
        # High-water marks: a Redis hash that has left the compact encoding never returns to it.
        self.peak_entries: int = 0
        self.peak_item_bytes: int = 0

    def __len__(self) -> int:
        return len(self.values)

    def get(self, field: bytes) -> bytes | None:
        """Return the value of `field`, None when it is not there."""
        position = self.fields.positions.get(field, -1)
        return None if position < 0 else self.values[position]

    def set(self, field: bytes, value: bytes) -> bool:
        """Store `value` at `field`; return whether the field is new."""
        position = self.fields.positions.get(field, -1)
        if position >= 0:
            self.payload_bytes += len(value) - len(self.values[position])
            self.values[position] = value
        else:
            self.fields.positions[field] = len(self.values)
            self.fields.items.append(field)
            self.values.append(value)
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
        return True

    def is_small(self) -> bool:
        return (
            0 < len(self.values) <= SMALL_ELEMENTS
            and self.peak_entries <= SMALL_PEAK
            and self.peak_item_bytes < SHORT_BYTES
        )

    def encoding(self, limits: Limits) -> bytes:
        return hash_encoding(self.peak_entries, self.peak_item_bytes, limits)

    def memory_bytes(self) -> int:
        return HASH_BYTES + self.payload_bytes + ENTRY_BYTES * len(self.values)

    def copy(self) -> "Hash":
        other = Hash()
        other.fields = self.fields.copy()
        other.values = self.values.copy()
        other.payload_bytes = self.payload_bytes
        other.peak_entries = self.peak_entries
        other.peak_item_bytes = self.peak_item_bytes
        return other

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        return pack("<I", len(self.values)) + packer.pack(self.fields.items + self.values)

    def free_some(self, items: int) -> int:
        if self.values:
            freed = min(items, len(self.values))
            del self.values[-freed:]
            return freed
        return self.fields.free_some(items)


def hash_encoding(peak_entries: int, peak_item_bytes: int, limits: Limits) -> bytes:
    """Return the encoding that Redis would use for a hash with these high-water marks."""
    if (
        peak_entries > limits.hash_max_listpack_entries
        or peak_item_bytes > limits.hash_max_listpack_value
    ):
        return b"hashtable"
    return b"listpack"


def load(dumped: bytes, shared: Sequence[bytes] = ()) -> Hash:
    """Return the hash that `Hash.dump` described."""
    (count,) = unpack_from("<I", dumped)
    items = unpack_items(dumped, 4, 2 * count, shared)
    hash_ = Hash()
    hash_.fields.extend(items[:count])
    hash_.values = items[count:]
    hash_.payload_bytes = sum(map(len, items))
    hash_.peak_entries = count
    hash_.peak_item_bytes = max(map(len, items))
    return hash_


LOADERS[Hash.type_code] = load
