"""A small hash in one byte string."""

from typing import ClassVar

from respkv.buffers import concatenate
from respkv.keyspace.packed.base import (
    BYTE,
    HEADER_BYTES,
    Packed,
    are_distinct,
    are_short,
    dumped_sizes,
    header,
    largest,
    position_of,
    sizes_in_dump,
    sizes_of,
    split,
    total_size,
)
from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.hash import Hash, hash_encoding
from respkv.keyspace.types.values import SMALL_ELEMENTS


class PackedHash(Packed):
    """The items are all fields, then all values; the header has the high-water marks of `Hash`."""

    __slots__ = ()

    type_code: ClassVar[int] = 1
    type_name: ClassVar[str] = "hash"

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
        """Store alternating fields and values; return how many fields are new."""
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
        """Return the fields as a new list."""
        count = self.data[0]
        return split(self.data, HEADER_BYTES + 2 * count, 0, count)

    def all_values(self) -> list[bytes]:
        """Return the values as a new list."""
        data = self.data
        count = data[0]
        return split(data, HEADER_BYTES + 2 * count + total_size(data, count), count, count)

    def unpacked(self) -> Hash:
        data = self.data
        hash_ = Hash()
        hash_.fields.extend(self.all_fields())
        hash_.values = self.all_values()
        hash_.payload_bytes = len(data) - HEADER_BYTES - 2 * data[0]
        hash_.peak_entries, hash_.peak_item_bytes = data[1], data[2]
        return hash_

    def encoding(self, limits: Limits) -> bytes:
        return hash_encoding(self.data[1], self.data[2], limits)

    def copy(self) -> "PackedHash":
        return PackedHash(self.data)

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        data = self.data
        items = 2 * data[0]
        sizes = dumped_sizes(data, items)
        return b"".join([BYTE[data[0]], b"\0\0\0", sizes, data[HEADER_BYTES + items :]])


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


def pack_hash(hash_: Hash) -> PackedHash:
    """Return the packed form of a hash that `is_small`."""
    items = hash_.fields.items + hash_.values
    head = header(len(hash_), hash_.peak_entries, hash_.peak_item_bytes)
    return PackedHash(head + sizes_of(items) + concatenate(items))


def load_hash(dumped: bytes, count: int) -> PackedHash | None:
    """Return the hash that a dump of `count` fields describes; None if an item is too long."""
    sizes = sizes_in_dump(dumped, 4, 2 * count)
    if not sizes:
        return None
    return PackedHash(header(count, count, largest(sizes)) + sizes + dumped[4 + 8 * count :])
