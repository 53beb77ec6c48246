"""Texts that occur often in a keyspace, written once: SORT ... GET # STORE and COPY share them.

Otherwise a snapshot would hold each copy, and so would the memory after the next start.
"""

from collections.abc import Sequence
from struct import Struct, pack, unpack_from
from sys import getrefcount
from typing import Final

from respkv.keyspace.strings.long_string import LongString, of_blocks
from respkv.keyspace.strings.packed import NUMBER_BYTES, REPLACED, Packer, pack_items, unpack_items

SHORT_BYTES: Final = 64  # shorter texts are not worth a number
LARGE_BYTES: Final = 64 << 10
# References to a text that occurs once: from the containers of its value or key, and from the dump.
# A key with a deadline has the most. A few more places may go unnoticed, which is harmless.
REFERENCES: Final = 12
REFERENCES_IF_LARGE: Final = 6

# Length, number of the original text + 1 (0: none), count of blocks; then their numbers, u32 each.
_LONG: Final = Struct("<QQI")


class SharedTexts(Packer):
    """Numbers shared texts as they turn up; nothing may change the keyspace meanwhile."""

    def __init__(self) -> None:
        self._numbers: dict[int, int] = {}  # by the text's id()
        self._new: list[bytes | bytearray] = []

    def take_new(self) -> list[bytes | bytearray]:
        """Return the texts numbered since the last call, in the order of their numbers."""
        new, self._new = self._new, []
        return new

    def number(self, text: bytes | bytearray) -> int:
        """Return the number of a text."""
        number = self._numbers.get(id(text), -1)
        if number < 0:
            number = self._numbers[id(text)] = len(self._numbers)
            self._new.append(text)
        return number

    def pack(self, items: Sequence[bytes | bytearray]) -> bytes:
        sizes = list(map(len, items))
        if max(sizes, default=0) < SHORT_BYTES:
            return pack_items(items)
        parts: list[bytes | bytearray] = []
        for position, item in enumerate(items):
            size = sizes[position]
            if size >= SHORT_BYTES and getrefcount(item) > (
                REFERENCES if size < LARGE_BYTES else REFERENCES_IF_LARGE
            ):
                sizes[position] = REPLACED
                parts.append(self.number(item).to_bytes(NUMBER_BYTES, "little"))
            else:
                parts.append(item)
        return b"".join((pack(f"<{len(sizes)}I", *sizes), *parts))

    def pack_long(self, text: bytes | bytearray | LongString) -> bytes:
        """Return the blocks of a string that were written; copies of the string may share them."""
        assert isinstance(text, LongString)
        numbers = sorted(text.blocks)
        base = self.number(text.base) + 1 if text.base else 0
        head = _LONG.pack(len(text), base, len(numbers)) + pack(f"<{len(numbers)}I", *numbers)
        return head + self.pack([text.blocks[number] for number in numbers])


def unpack_long(packed: bytes, texts: Sequence[bytes]) -> LongString:
    """Return the string that `pack_long` described."""
    size, base, count = _LONG.unpack_from(packed)
    numbers = unpack_from(f"<{count}I", packed, _LONG.size)
    blocks = unpack_items(packed, _LONG.size + 4 * count, count, texts)
    began_as = texts[base - 1] if base else b""
    return of_blocks(dict(zip(numbers, blocks, strict=True)), size, began_as)
