"""Listpacks: Redis 7.0's encoding of small hashes, sorted sets, and list and stream nodes."""

from typing import Final

from mypy_extensions import i64

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.strings.integers import NOT_INTEGER, integer_in
from respkv.data.keyspace.strings.packed import SHARED_AT_ONCE, share_equal
from respkv.data.keyspace.types.streams.node import back_length_bytes

# Up to this length, compiled code copies a string byte by byte faster than it assigns a slice.
_COPIED_SINGLY_MAX: Final = 63
_HEADER_BYTES: Final = 6  # total bytes (u32) and number of elements (u16)
_COUNT_UNKNOWN: Final = 0xFFFF
_INTEGER_BYTES: Final = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}

# A small integer takes one byte, and another for its length. Many in a row are read at once: a
# compressed payload of 1 MB may hold 40 million of them.
_SMALL: Final = [b"%d" % number for number in range(128)]
_MANY: Final = b"\x01" * 4_096

_ELEMENT_BYTES_MAX: Final = 10  # of an integer, or around a string
_GROWTH_BYTES: Final = 1_024


def listpack_items(packed: bytes) -> list[bytes]:
    """Return the elements, integers as their decimal text.

    Raises:
        BadDataFormat: this is not a listpack.
    """
    end = len(packed) - 1
    if (
        end < _HEADER_BYTES
        or int.from_bytes(packed[:4], "little") != len(packed)
        or packed[end] != 0xFF
    ):
        raise BadDataFormat
    items: list[bytes] = []
    shared = 0  # very many equal items take almost nothing in a compressed payload
    at = _HEADER_BYTES
    while at < end:
        first = packed[at]
        start = at
        if first < 0x80:
            if at + 15 <= end and _are_few_small(packed, at):
                count = 4_096 if packed[at + 1 : at + 8_193 : 2] == _MANY else 8
                numbers = packed[at : at + 2 * count : 2]
                if numbers.isascii():
                    items += [_SMALL[number] for number in numbers]
                    shared = len(items)
                    at += 2 * count
                    continue
            items.append(_SMALL[first])
            at += 1
        elif first < 0xC0:
            at += 1 + (first & 63)
            items.append(packed[start + 1 : at])
        elif first < 0xE0:
            # In bounds: at least the end marker follows
            number = (first & 31) << 8 | packed[at + 1]
            items.append(b"%d" % (number if number < 4_096 else number - 8_192))
            at += 2
        elif first < 0xF0:
            at += 2 + ((first & 15) << 8 | packed[at + 1])
            items.append(packed[start + 2 : at])
        elif first == 0xF0:
            at += 5 + int.from_bytes(packed[at + 1 : at + 5], "little")
            items.append(packed[start + 5 : at])
        else:
            size = _INTEGER_BYTES.get(first, 0)
            if size == 0:
                raise BadDataFormat
            at += 1 + size
            items.append(b"%d" % int.from_bytes(packed[start + 1 : at], "little", signed=True))
        at += back_length_bytes(at - start)
        if len(items) - shared == SHARED_AT_ONCE:
            shared = share_equal(items, shared)
    count = int.from_bytes(packed[4:6], "little")
    if at != end or count not in (len(items), _COUNT_UNKNOWN):
        raise BadDataFormat
    return items


def _are_few_small(packed: bytes, at: int) -> bool:
    """Return whether the next eight elements seem to take one byte each."""
    for offset in range(1, 17, 2):  # noqa: SIM110
        if packed[at + offset] != 1:
            return False
    return True


def copy_bytes(source: bytes, start: i64, length: i64, target: bytearray, at: i64) -> None:
    """Overwrite `length` bytes of `target`."""
    end = start + length
    if length > _COPIED_SINGLY_MAX:
        target[at : at + length] = bytearray(source[start:end])
        return
    while start < end:
        target[at] = source[start]
        at += 1
        start += 1


class ListpackWriter:
    """Builds a listpack element by element; compiled, it creates no object for a short one."""

    def __init__(self) -> None:
        self._packed: bytearray = bytearray(_GROWTH_BYTES)
        self._capacity: i64 = _GROWTH_BYTES
        self._size: i64 = _HEADER_BYTES
        self._count: i64 = 0

    def add(self, item: bytes) -> None:
        """Append an element; a decimal number becomes an integer, as in Redis."""
        self.add_part(item, 0, len(item))

    def add_part(self, data: bytes, start: i64, length: i64) -> None:
        """Append `length` bytes of `data` as an element, like `add`."""
        if length and data[start] <= 0x39:
            number = integer_in(data, start, start + length)
            if number != NOT_INTEGER:
                self.add_integer(number)
                return
        packed, at = self._packed, self._size
        if at + length + _ELEMENT_BYTES_MAX > self._capacity:
            self._grow(length)
        self._count += 1
        element = at
        if length < 64:
            packed[at] = 0x80 | length
            at += 1
        elif length < 4_096:
            packed[at] = 0xE0 | length >> 8
            packed[at + 1] = length & 0xFF
            at += 2
        else:
            packed[at : at + 5] = b"\xf0" + int(length).to_bytes(4, "little")
            at += 5
        copy_bytes(data, start, length, packed, at)
        at += length
        if at - element < 128:
            packed[at] = at - element
            self._size = at + 1
        else:
            back = _back_length(at - element)
            self._size = at + len(back)
            packed[at : self._size] = back

    def add_integer(self, number: i64) -> None:
        """Append a 64-bit integer."""
        packed, at = self._packed, self._size
        if at + _ELEMENT_BYTES_MAX > self._capacity:
            self._grow(0)
        self._count += 1
        if 0 <= number < 128:
            packed[at] = number
            packed[at + 1] = 1
            self._size = at + 2
            return
        size: i64 = 1
        if -4_096 <= number < 4_096:
            packed[at] = 0xC0 | number >> 8 & 0x1F
            packed[at + 1] = number & 0xFF
            size = 2
        else:
            magnitude = ~number if number < 0 else number
            width: i64 = 2 if magnitude < 1 << 15 else 3 if magnitude < 1 << 23 else 4
            packed[at] = 0xEF + width
            if magnitude >= 1 << 31:
                packed[at], width = 0xF4, 8
            while size <= width:
                packed[at + size] = number & 0xFF
                number >>= 8
                size += 1
        packed[at + size] = size
        self._size = at + size + 1

    def _grow(self, length: i64) -> None:
        """Make room, in place, for an element of this length and some more."""
        self._packed += bytes(int(length + _GROWTH_BYTES))
        self._capacity += length + _GROWTH_BYTES

    def size(self) -> i64:
        """Return the number of bytes so far."""
        return self._size

    def replace_first(self, number: i64) -> None:
        """Replace the first element, an integer from 0 to 127, with another such integer."""
        self._packed[_HEADER_BYTES] = number

    def finish(self) -> bytes:
        """Return the listpack."""
        packed, size, count = self._packed, int(self._size), min(int(self._count), _COUNT_UNKNOWN)
        packed[:_HEADER_BYTES] = (size + 1).to_bytes(4, "little") + count.to_bytes(2, "little")
        packed[size:] = b"\xff"
        return bytes(packed)


def _back_length(size: int) -> bytes:
    """Return the length of an element, to be read from its end: seven bits in each byte."""
    width = back_length_bytes(size)
    packed = bytearray(width)
    for position in range(width - 1, -1, -1):
        packed[position] = size & 127 | 128
        size >>= 7
    packed[0] &= 127
    return bytes(packed)
