"""What the packed forms share: the layout of their bytes, and the loops that read it.

    count u8, two bytes for the type, size u8 of each item, (score f64 of each item), the items

Items are in the order of the type's dump, which differs only in its header and in 4-byte sizes.
Record files store these bytes, so the layout is a disk format. Compiled, the loops are faster
than `max`, `sum` and `map`.
"""

from typing import ClassVar, Final

from librt.strings import BytesWriter
from mypy_extensions import i64

from respkv.base.buffers import concatenate
from respkv.data.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.data.keyspace.strings.shared import SHORT_BYTES
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.values import SMALL_ELEMENTS, Container, Value

HEADER_BYTES: Final = 3
ADDED_SINGLY: Final = 8  # elements; each one copies the value, so for more it is unpacked
PACKED_BYTES: Final = 64  # the object; `KEY_BYTES` covers the header of its byte string
UNPACKED_ELEMENT_BYTES: Final = 180  # at most
BYTE: Final = tuple([bytes([number]) for number in range(256)])

# `heat` holds the number of a period in its high bits, and the uses in that period in the low ones.
# It stays below 256, because the interpreter allocates no object for such an int.
PERIOD_BITS: Final = 10  # a period is 1,024 ms
PERIOD_MASK: Final = 3
USE_BITS: Final = 6
HOT_USES: Final = (1 << USE_BITS) - 1


class Packed(Container):
    """At most `SMALL_ELEMENTS` elements, all short: longer strings may be shared between values.

    A subclass has only the most common methods of its type, with the contracts of its base.
    A change replaces `data`. Before a handler adds or overwrites elements, it asks `accepts`.
    """

    __slots__ = ("data",)

    width: ClassVar[int] = 1  # items for each element
    score_bytes: ClassVar[int] = 0  # likewise
    dump_head_bytes: ClassVar[int] = 4

    def __init__(self, data: bytes) -> None:
        super().__init__()
        self.data = data

    def __len__(self) -> int:
        return self.data[0]

    def accepts(self, elements: int, items: list[bytes]) -> bool:
        """Return whether this many elements, made of these items, can be added in packed form."""
        return (
            elements <= ADDED_SINGLY
            and self.data[0] + elements <= SMALL_ELEMENTS
            and are_short(items)
        )

    def warm(self, now_ms: int) -> bool:
        """Count a use; return whether the value is used so often that unpacking it pays."""
        period = now_ms >> PERIOD_BITS & PERIOD_MASK
        if self.heat >> USE_BITS != period:
            self.heat = period << USE_BITS
        elif self.heat & HOT_USES == HOT_USES:
            return True
        self.heat += 1
        return False

    def memory_bytes(self) -> int:
        return PACKED_BYTES + len(self.data)

    def unpacked_bytes(self) -> int:
        return self.memory_bytes() + UNPACKED_ELEMENT_BYTES * self.data[0]

    def encoding(self, limits: Limits) -> bytes:
        return self.unpacked().encoding(limits)

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        data = self.data
        scores_at = HEADER_BYTES + self.width * data[0]
        first = scores_at + self.score_bytes * data[0]
        sizes = bytearray(4 * (scores_at - HEADER_BYTES))
        sizes[::4] = data[HEADER_BYTES:scores_at]
        return b"".join([self._dump_head(), data[scores_at:first], sizes, data[first:]])

    def _dump_head(self) -> bytes:
        return BYTE[self.data[0]] + b"\0\0\0"

    def load(self, dumped: bytes) -> bool:
        """Take the content of a dump of this type, if it is small; return whether it is."""
        count, scores_at = dumped[0], self.dump_head_bytes
        if not 0 < count <= SMALL_ELEMENTS or dumped[1:4] != b"\0\0\0":
            return False
        sizes_at = scores_at + self.score_bytes * count
        first = sizes_at + 4 * self.width * count
        sizes = dumped[sizes_at:first:4]
        longest = largest(sizes)
        head = self._header_for(dumped, longest)
        # The sum differs if any size has more than the low byte.
        if not head or longest >= SHORT_BYTES or sum(sizes) != len(dumped) - first:
            return False
        self.data = concatenate([head, sizes, dumped[scores_at:sizes_at], dumped[first:]])
        return True

    def _header_for(self, dumped: bytes, longest: int) -> bytes:
        """Return the `header` for a dump; it is empty if a high-water mark does not fit."""
        return header(dumped[0], dumped[0], longest)

    def copy(self) -> Packed:
        return type(self)(self.data)

    def may_need_other_form(self, elements_max: int) -> bool:
        return elements_max < SMALL_ELEMENTS


def packed_if_small(value: Value) -> Value:
    """Return the packed form of a value, or the value itself if it has none; it is not changed."""
    packed = value.packed() if isinstance(value, Container) and value.is_small() else None
    return value if packed is None else packed


def are_short(items: list[bytes]) -> bool:
    """Return whether a packed value may hold each of these items."""
    for item in items:  # noqa: SIM110 - interpreted, a generator takes three times as long
        if len(item) >= SHORT_BYTES:
            return False
    return True


def are_distinct(items: list[bytes]) -> bool:
    """Return whether no item occurs twice."""
    return len(items) == 1 or len(set(items)) == len(items)


def header(count: int, second: int, third: int) -> bytes:
    """Return the first `HEADER_BYTES` bytes."""
    return BYTE[count] + BYTE[second] + BYTE[third]


def sizes_of(items: list[bytes]) -> bytes:
    """Return one byte for each of these short items: its size."""
    sizes = BytesWriter()
    for item in items:
        sizes.append(len(item))
    return sizes.getvalue()


def largest(sizes: bytes) -> int:
    """Return the largest of some bytes; there must be one."""
    found = 0
    for number in range(len(sizes)):
        found = max(found, sizes[number])
    return found


def total_size(data: bytes, count: int) -> int:
    """Return the size of the first `count` items."""
    total: i64 = 0
    at: i64 = HEADER_BYTES
    end: i64 = HEADER_BYTES + count
    while at < end:
        total += data[at]
        at += 1
    return total


def position_of(data: bytes, start: int, item: bytes) -> int:
    """Return the position of `item` among the first `count` items, which begin at `start`, or -1."""
    wanted = len(item)
    for position in range(data[0]):
        size = data[HEADER_BYTES + position]
        end = start + size
        # Names of one size tend to differ at their end, and comparing a byte allocates nothing.
        if size == wanted and (not size or (data[end - 1] == item[-1] and data[start:end] == item)):
            return position
        start = end
    return -1


def split(data: bytes, start: int, first: int, count: int) -> list[bytes]:
    """Return `count` items from position `first`, which begins at offset `start`."""
    at = HEADER_BYTES + first
    items = [b""] * count
    for number in range(count):
        end = start + data[at + number]
        items[number] = data[start:end]
        start = end
    return items
