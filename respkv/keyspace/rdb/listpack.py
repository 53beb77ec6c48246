"""Listpacks: Redis 7.0's encoding of small hashes, sorted sets, and list and stream nodes."""

from typing import Final

from respkv.errors import BadDataFormat
from respkv.keyspace.strings.integers import NOT_INTEGER, integer_of
from respkv.keyspace.strings.packed import SHARED_AT_ONCE, share_equal

_HEADER_BYTES: Final = 6  # total bytes (u32) and number of elements (u16)
_COUNT_UNKNOWN: Final = 0xFFFF
_INTEGER_BYTES: Final = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}

# A small integer takes one byte, and another for its length. Many in a row are read at once: a
# compressed payload of 1 MB may hold 40 million of them.
_SMALL: Final = [b"%d" % number for number in range(128)]
_MANY: Final = b"\x01" * 4_096

_PACKED_SMALL: Final = [bytes((number, 1)) for number in range(128)]
_BYTES: Final = [bytes((number,)) for number in range(256)]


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
        at += _back_length_bytes(at - start)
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


def _back_length_bytes(size: int) -> int:
    """Return the size of the back-length field that follows an element of `size` bytes."""
    if size < 128:
        return 1
    if size < 16_383:  # Redis' bounds are one below what seven bits a byte could hold
        return 2
    if size < 2_097_151:
        return 3
    return 4 if size < 268_435_455 else 5


class ListpackWriter:
    """Builds a listpack element by element."""

    def __init__(self) -> None:
        self._parts: list[bytes] = []
        self._count: int = 0

    def add(self, item: bytes) -> None:
        """Append an element; a decimal number becomes an integer, as in Redis."""
        number = integer_of(item)
        if number != NOT_INTEGER:
            self.add_integer(number)
            return
        size = len(item)
        if size < 64:
            head = _BYTES[0x80 | size]
        elif size < 4_096:
            head = (0xE000 | size).to_bytes(2, "big")
        else:
            head = b"\xf0" + size.to_bytes(4, "little")
        size += len(head)
        self._parts.append(head)
        self._parts.append(item)
        self._parts.append(_BYTES[size] if size < 128 else _back_length(size))
        self._count += 1

    def add_integer(self, number: int) -> None:
        """Append a 64-bit integer."""
        if 0 <= number < 128:
            packed = _PACKED_SMALL[number]
        elif -4_096 <= number < 4_096:
            packed = (0xC00002 | (number & 0x1FFF) << 8).to_bytes(3, "big")
        elif -(1 << 15) <= number < 1 << 15:
            packed = _wide_integer(0xF1, number, 2)
        elif -(1 << 23) <= number < 1 << 23:
            packed = _wide_integer(0xF2, number, 3)
        elif -(1 << 31) <= number < 1 << 31:
            packed = _wide_integer(0xF3, number, 4)
        else:
            packed = _wide_integer(0xF4, number, 8)
        self._parts.append(packed)
        self._count += 1

    def finish(self) -> bytes:
        """Return the listpack."""
        body = b"".join(self._parts)
        size = (_HEADER_BYTES + len(body) + 1).to_bytes(4, "little")
        count = min(self._count, _COUNT_UNKNOWN).to_bytes(2, "little")
        return b"".join([size, count, body, b"\xff"])


def pack_listpack(items: list[bytes]) -> bytes:
    """Return the listpack of these elements."""
    writer = ListpackWriter()
    for item in items:
        writer.add(item)
    return writer.finish()


def _wide_integer(kind: int, number: int, width: int) -> bytes:
    """Return an element of three parts: its kind, `width` bytes of the number, and its length."""
    bits = 8 * width
    return (kind | (number & (1 << bits) - 1 | width + 1 << bits) << 8).to_bytes(
        width + 2, "little"
    )


def _back_length(size: int) -> bytes:
    """Return the length of an element, to be read from its end: seven bits in each byte."""
    width = _back_length_bytes(size)
    packed = bytearray(width)
    for position in range(width - 1, -1, -1):
        packed[position] = size & 127 | 128
        size >>= 7
    packed[0] &= 127
    return bytes(packed)
