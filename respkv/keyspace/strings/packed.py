"""Byte strings one after the other, as dumps hold them: lengths first, then text."""

from collections.abc import Iterable, Iterator, Sequence
from io import BytesIO
from struct import pack, unpack_from
from typing import Final

from respkv.keyspace.strings.long_string import LongString

REPLACED: Final = 0xFFFFFFFF  # in place of a length: the text was written before
NUMBER_BYTES: Final = 8  # the size of such a text's number

SHARED_AT_ONCE: Final = 4_096  # items that are searched for equal ones at a time
LOOKED_AT: Final = 64  # this many of them are checked first, to see whether it pays


def pack_items(items: Sequence[bytes | bytearray]) -> bytes:
    """Return the items' lengths (u32 each) and then their bytes."""
    return b"".join((pack(f"<{len(items)}I", *map(len, items)), *items))


class Packer:
    """How a dump writes texts: as they are; subclasses may shorten them."""

    def pack(self, items: Sequence[bytes | bytearray]) -> bytes:
        """Return the items' lengths and then their bytes, or references to texts written before."""
        return pack_items(items)

    def pack_parts(self, parts: Iterable[list[bytes]], longest: int) -> bytes:
        """Return what `pack` does for the items of all parts, holding those of one at a time.

        `longest` is the size of the longest item, unless all are short.
        """
        sizes: list[memoryview] = []
        rest: list[memoryview] = []
        for part in parts:
            packed = memoryview(self.pack(part))
            sizes.append(packed[: 4 * len(part)])
            rest.append(packed[4 * len(part) :])
        return b"".join(sizes + rest)

    def is_long(self, text: bytes | bytearray | LongString) -> bool:
        """Return whether `pack_long` writes this string, apart from others."""
        return isinstance(text, LongString)

    def pack_long(self, text: bytes | bytearray | LongString) -> bytes:
        """Return the parts that a string consists of."""
        raise NotImplementedError


class Whole(Packer):
    """Writes every string whole, and so together with short ones."""

    def is_long(self, text: bytes | bytearray | LongString) -> bool:
        return False


AS_THEY_ARE: Final = Packer()
WHOLE: Final = Whole()


def unpack_items(packed: bytes, at: int, count: int, texts: Sequence[bytes] = ()) -> list[bytes]:
    """Return `count` items that were packed at offset `at`; `texts` are those written before."""
    source = BytesIO(packed)  # it copies nothing, and cuts in a third of the time of slices
    source.seek(at + 4 * count)
    return _read(source, unpack_from(f"<{count}I", packed, at), texts)


def unpack_parts(
    packed: bytes, at: int, count: int, texts: Sequence[bytes]
) -> Iterator[list[bytes]]:
    """Yield what `unpack_items` returns in parts, where many equal neighbours share one object."""
    source = BytesIO(packed)
    source.seek(at + 4 * count)
    for first in range(0, count, SHARED_AT_ONCE):
        sizes = unpack_from(f"<{min(SHARED_AT_ONCE, count - first)}I", packed, at + 4 * first)
        items = _read(source, sizes, texts)
        if len(items) == SHARED_AT_ONCE:
            share_equal(items, 0)
        yield items


def _read(source: BytesIO, sizes: tuple[int, ...], texts: Sequence[bytes]) -> list[bytes]:
    if not (texts and REPLACED in sizes):
        return list(map(source.read, sizes))
    return [
        texts[int.from_bytes(source.read(NUMBER_BYTES), "little")]
        if size == REPLACED
        else source.read(size)
        for size in sizes
    ]


def share_equal(items: list[bytes], start: int) -> int:
    """Make equal items from `start` on one object if there are many; return where they end."""
    if len(set(items[start : start + LOOKED_AT])) <= LOOKED_AT // 2:
        known: dict[bytes, bytes] = {}
        items[start:] = [known.setdefault(item, item) for item in items[start:]]
    return len(items)
