"""RDB encodings of lengths, strings and doubles."""

from struct import pack, unpack_from
from typing import Final

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.back_lengths import AFFECTED_BYTES_MIN, with_long_back_lengths
from respkv.data.keyspace.rdb.lzf import decompress
from respkv.data.keyspace.strings.integers import NOT_INTEGER, integer_of

STRING_BYTES_MAX: Final = 512 << 20  # no string of Redis is longer by default

_INTEGER_BYTES_MAX: Final = 11  # longer strings are never written as integers
_SHORT: Final = 64
_MIDDLE: Final = 16_384
_JOINED_MAX: Final = 500  # strings; a join needs 80 bytes a part, which should stay in the cache
_SHORT_LENGTHS: Final = [bytes((length,)) for length in range(_SHORT)]


class Reader:
    """Reads RDB primitives sequentially from a payload.

    Every method raises BadDataFormat if the payload is truncated or malformed.
    """

    def __init__(self, data: bytes, size: int = -1) -> None:
        self.data = data
        self.size: int = len(data) if size < 0 else size
        self.at: int = 0
        self.wanted: int = 0  # once a read has failed for lack of bytes: the size that it needed
        self.converts_listpacks = True  # False replays a RESTORE of an older release

    def left(self) -> int:
        """Return how many bytes are left."""
        return self.size - self.at

    def take(self, count: int) -> bytes:
        """Return the next `count` bytes."""
        end = self.at + count
        if end > self.size:
            self.wanted = end
            raise BadDataFormat
        taken = self.data[self.at : end]
        self.at = end
        return taken

    def byte(self) -> int:
        """Return the next byte."""
        return self.take(1)[0]

    def length(self) -> int:
        """Return a length."""
        first = self.byte()
        if first < 64:
            return first
        if first < 128:
            return (first & 63) << 8 | self.byte()
        if first == 0x80:
            return int.from_bytes(self.take(4), "big")
        if first == 0x81:
            return int.from_bytes(self.take(8), "big")
        raise BadDataFormat

    def count(self, least: int = 1) -> int:
        """Return a number of items, `least` or more, which take at least a byte each."""
        count = self.length()
        if not least <= count <= self.left():
            self.wanted = self.at + count if count >= least else 0
            raise BadDataFormat
        return count

    def string(self) -> bytes:
        """Return a string; an integer as its decimal text."""
        first = self.data[self.at] if self.at < self.size else 0
        if first < 0xC0:
            return self.take(self.length())
        self.at += 1
        if first <= 0xC2:
            return b"%d" % int.from_bytes(self.take(1 << (first - 0xC0)), "little", signed=True)
        if first != 0xC3:
            raise BadDataFormat
        packed_bytes = self.length()
        size = self.length()
        if size > STRING_BYTES_MAX:
            raise BadDataFormat
        return decompress(self.take(packed_bytes), size)

    def listpack(self) -> bytes:
        """Return a string that holds a listpack, in the form that `listpack_items` reads."""
        packed = self.string()
        if len(packed) < AFFECTED_BYTES_MIN or not self.converts_listpacks:
            return packed
        return with_long_back_lengths(packed)

    def skip_string(self) -> int:
        """Skip a string; return its decompressed size."""
        first = self.data[self.at] if self.at < self.size else 0
        if first < 0xC0:
            size = self.length()
            self.at += size
            return size
        self.at += 1
        if first == 0xC3:
            packed_bytes = self.length()
            size = self.length()
            self.at += packed_bytes
            return size
        self.at += 1 << (first & 3)
        return _INTEGER_BYTES_MAX

    def strings(self, count: int) -> list[bytes]:
        """Return `count` strings; twice as fast as `string` for short strings and integers."""
        found: list[bytes] = []
        data, size = self.data, self.size
        at = self.at
        for _ in range(count):
            length = data[at] if at < size else _SHORT
            if length < _SHORT:
                end = at + 1 + length
                if end > size:
                    self.wanted = end
                    raise BadDataFormat
                found.append(data[at + 1 : end])
                at = end
            elif 0xC0 <= length <= 0xC2 and at + 5 <= size:
                end = at + 1 + (1 << (length - 0xC0))
                found.append(b"%d" % int.from_bytes(data[at + 1 : end], "little", signed=True))
                at = end
            else:
                self.at = at
                found.append(self.string())
                at = self.at
        self.at = at
        return found

    def double(self) -> float:
        """Return a double in its binary form."""
        number: float = unpack_from("<d", self.take(8))[0]
        return number

    def text_double(self) -> float:
        """Return a double written as text after its length; three lengths mean NaN or infinity."""
        size = self.byte()
        if size == 255:
            return float("-inf")
        if size == 254:
            return float("inf")
        text = self.take(size) if size != 253 else b"nan"
        try:
            return float(text)
        except ValueError:
            raise BadDataFormat from None


def pack_length(length: int) -> bytes:
    """Return a length as `Reader.length` reads it."""
    if length < _SHORT:
        return _SHORT_LENGTHS[length]
    if length < _MIDDLE:
        return (0x4000 | length).to_bytes(2, "big")
    if length < 1 << 32:
        return b"\x80" + length.to_bytes(4, "big")
    return b"\x81" + length.to_bytes(8, "big")


def pack_string(value: bytes) -> bytes:
    """Return a string as `Reader.string` reads it; decimal numbers as integers, as Redis does."""
    return pack_strings([value])


def pack_strings(values: list[bytes]) -> bytes:
    """Return strings as `Reader.strings` reads them."""
    if len(values) > _JOINED_MAX:
        starts = range(0, len(values), _JOINED_MAX)
        return b"".join([pack_strings(values[start : start + _JOINED_MAX]) for start in starts])
    parts: list[bytes] = []
    for value in values:
        number = integer_of(value)
        if number == NOT_INTEGER or not -(1 << 31) <= number < 1 << 31:
            parts.append(pack_length(len(value)))
            parts.append(value)
        elif -128 <= number < 128:
            parts.append((0xC0 | (number & 0xFF) << 8).to_bytes(2, "little"))
        elif -32_768 <= number < 32_768:
            parts.append((0xC1 | (number & 0xFFFF) << 8).to_bytes(3, "little"))
        else:
            parts.append((0xC2 | (number & 0xFFFFFFFF) << 8).to_bytes(5, "little"))
    return b"".join(parts)


def alternating(fields: list[bytes], values: list[bytes]) -> list[bytes]:
    """Return each field followed by its value."""
    items = fields * 2
    items[::2], items[1::2] = fields, values
    return items


def pack_double(number: float) -> bytes:
    """Return a double as `Reader.double` reads it."""
    return pack("<d", number)
