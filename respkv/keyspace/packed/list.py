"""A small list in one byte string."""

from typing import ClassVar

from respkv.buffers import concatenate
from respkv.keyspace.packed.base import (
    BYTE,
    HEADER_BYTES,
    Packed,
    are_short,
    dumped_sizes,
    header,
    sizes_in_dump,
    sizes_of,
    split,
    total_size,
)
from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.list import List, without
from respkv.keyspace.types.values import SMALL_ELEMENTS


class PackedList(Packed):
    """The items from left to right; the header has only their count."""

    __slots__ = ()

    type_code: ClassVar[int] = 2
    type_name: ClassVar[str] = "list"

    def push(self, items: list[bytes], left: bool) -> None:
        """Add items at one end, one after the other."""
        for item in items:
            data = self.data
            first = HEADER_BYTES + data[0]
            head, size, sizes = header(data[0] + 1, 0, 0), BYTE[len(item)], data[HEADER_BYTES:first]
            if left:
                self.data = concatenate([head, size, sizes, item, data[first:]])
            else:
                self.data = concatenate([head, sizes, size, data[first:], item])

    def pop(self, left: bool) -> bytes:
        """Remove and return the item at one end; the list must not be empty."""
        data = self.data
        first = HEADER_BYTES + data[0]
        head = header(data[0] - 1, 0, 0)
        if left:
            end = first + data[HEADER_BYTES]
            self.data = head + data[HEADER_BYTES + 1 : first] + data[end:]
            return data[first:end]
        start = len(data) - data[first - 1]
        self.data = head + data[HEADER_BYTES : first - 1] + data[first:start]
        return data[start:]

    def remove(self, item: bytes, left: bool, limit: int) -> int:
        """Remove at most `limit` items (0: all) equal to `item`, beginning at one end."""
        count = self.data[0]
        items = without(self.between(0, count), item, left, limit or count)
        if len(items) < count:
            self.data = header(len(items), 0, 0) + sizes_of(items) + b"".join(items)
        return count - len(items)

    def between(self, start: int, end: int) -> list[bytes]:
        """Return the items of the existing positions start <= position < end."""
        data = self.data
        return split(data, HEADER_BYTES + data[0] + total_size(data, start), start, end - start)

    def unpacked(self) -> List:
        return List(self.between(0, self.data[0]))

    def encoding(self, limits: Limits) -> bytes:
        return b"quicklist"

    def copy(self) -> "PackedList":
        return PackedList(self.data)

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        data = self.data
        count = data[0]
        sizes = dumped_sizes(data, count)
        return b"".join([BYTE[count], b"\0\0\0", sizes, data[HEADER_BYTES + count :]])


def new_packed_list(items: list[bytes]) -> PackedList | None:
    """Return a list of these items, from left to right; None if it is not small."""
    if len(items) > SMALL_ELEMENTS or not are_short(items):
        return None
    return PackedList(header(len(items), 0, 0) + sizes_of(items) + concatenate(items))


def load_list(dumped: bytes, count: int) -> PackedList | None:
    """Return the list that a dump of `count` items describes; None if one is too long."""
    sizes = sizes_in_dump(dumped, 4, count)
    return PackedList(header(count, 0, 0) + sizes + dumped[4 + 4 * count :]) if sizes else None
