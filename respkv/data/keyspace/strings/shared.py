"""Writes shared strings to a snapshot only once; COPY and SORT ... GET # STORE create them.

Otherwise the snapshot would hold every duplicate, and so would memory after the next restart.
"""

from collections.abc import Sequence
from struct import Struct, pack, unpack_from
from sys import getrefcount
from typing import Final

from respkv.data.keyspace.strings.dump_reader import DumpReader
from respkv.data.keyspace.strings.long_string import LongString, of_blocks
from respkv.data.keyspace.strings.packed import NUMBER_BYTES, REPLACED, Packer, pack_items

SHORT_BYTES: Final = 64  # shorter strings are not worth a reference
LARGE_BYTES: Final = 64 << 10
# Highest reference count of an unshared string: from the containers of its key or value, and from
# the dump. A key with a deadline has the most. A string shared by only a few places may go
# unnoticed, which is harmless.
REFERENCES: Final = 12
REFERENCES_IF_LARGE: Final = 6

# Length, number of the base string + 1 (0: none), block count; then block numbers, u32 each.
_LONG: Final = Struct("<QQI")


def is_shared(string: bytes) -> bool:
    """Return whether a string is large, and several places refer to it."""
    return len(string) >= LARGE_BYTES and getrefcount(string) > REFERENCES


class SharedStrings(Packer):
    """Numbers shared strings in order of appearance; the keyspace must not change meanwhile."""

    def __init__(self) -> None:
        self._numbers: dict[int, int] = {}  # by the string's id()
        self._numbered: list[bytes | bytearray] = []  # kept, or their id() could be reused
        self._new: list[bytes | bytearray] = []

    def pop_new(self) -> list[bytes | bytearray]:
        """Return the strings numbered since the last call, in the order of their numbers."""
        new, self._new = self._new, []
        return new

    def number(self, value: bytes | bytearray) -> int:
        """Return a string's number, assigning the next one on first use."""
        number = self._numbers.get(id(value), -1)
        if number < 0:
            number = self._numbers[id(value)] = len(self._numbers)
            self._new.append(value)
            self._numbered.append(value)
        return number

    def pack(self, items: Sequence[bytes | bytearray]) -> bytes:
        sizes = list(map(len, items))
        longest = max(sizes, default=0)
        # The loop below holds two more references than `map`, and takes ten times as long.
        if longest < SHORT_BYTES or (
            longest < LARGE_BYTES and max(map(getrefcount, items)) + 2 <= REFERENCES
        ):
            return pack_items(items)
        parts: list[bytes | bytearray] = []
        for position, item in enumerate(items):
            size = sizes[position]
            # Not `item`: from Python 3.14 on, passing a local variable adds no reference.
            if size >= SHORT_BYTES and getrefcount(items[position]) > (
                REFERENCES if size < LARGE_BYTES else REFERENCES_IF_LARGE
            ):
                sizes[position] = REPLACED
                parts.append(self.number(item).to_bytes(NUMBER_BYTES, "little"))
            else:
                parts.append(item)
        return b"".join((pack(f"<{len(sizes)}I", *sizes), *parts))

    def contents(self, items: list[bytes], lengths: bytes) -> bytes:
        """Return what followed the packed `lengths` in an earlier `pack` of these items."""
        sizes = unpack_from(f"<{len(items)}I", lengths)
        if REPLACED not in sizes:
            return b"".join(items)
        return b"".join(
            [
                self.number(item).to_bytes(NUMBER_BYTES, "little") if size == REPLACED else item
                for item, size in zip(items, sizes, strict=True)
            ]
        )

    def pack_reference(self, item: bytes) -> bytes:
        """Like `pack` for one item, which counts as shared."""
        return pack("<I", REPLACED) + self.number(item).to_bytes(NUMBER_BYTES, "little")

    def is_long(self, value: bytes | bytearray | LongString) -> bool:
        return isinstance(value, LongString)

    def pack_long(self, value: bytes | bytearray | LongString) -> bytes:
        """Serialize the written blocks of a `LongString`; its copies may share them."""
        assert isinstance(value, LongString)
        blocks = [value.blocks[number] for number in sorted(value.blocks)]
        return self.long_head(value) + self.pack(blocks)

    def long_head(self, value: LongString) -> bytes:
        """Return what precedes the packed blocks."""
        numbers = sorted(value.blocks)
        base = self.number(value.base) + 1 if value.base else 0
        return _LONG.pack(len(value), base, len(numbers)) + pack(f"<{len(numbers)}I", *numbers)


def unpack_long(dump: DumpReader) -> LongString:
    """Return the string that `pack_long` described."""
    size, base, count = dump.unpack(_LONG)
    blocks = dict(zip(dump.numbers("I", count), dump.strings(count), strict=True))
    dump.read_rest()  # an attachment has its shared strings after their references
    return of_blocks(blocks, size, dump.shared[base - 1] if base else b"")
