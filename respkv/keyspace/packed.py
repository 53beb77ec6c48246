"""Byte strings one after the other, as dumps hold them: lengths first, then text."""

from collections.abc import Sequence
from io import BytesIO
from itertools import accumulate, pairwise
from struct import pack, unpack_from
from typing import Final

from respkv.keyspace.long_string import LongString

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
    sizes = unpack_from(f"<{count}I", packed, at)
    at += 4 * count
    if texts and REPLACED in sizes:
        items: list[bytes] = []
        for size in sizes:
            if size == REPLACED:
                end = at + NUMBER_BYTES
                items.append(texts[int.from_bytes(packed[at:end], "little")])
            else:
                end = at + size
                items.append(packed[at:end])
            at = end
        return items
    source = BytesIO(packed)  # it copies nothing, and cuts in a third of the time of slices
    source.seek(at)
    return list(map(source.read, sizes))


def unpack_repeated(packed: bytes, at: int, count: int, texts: Sequence[bytes]) -> list[bytes]:
    """Do what `unpack_items` does, but let equal neighbours share one object.

    A list of a million equal numbers then takes 8 bytes for each, as the original did, not 42.
    """
    sizes = unpack_from(f"<{count}I", packed, at)
    if count < SHARED_AT_ONCE or (texts and REPLACED in sizes):
        return unpack_items(packed, at, count, texts)
    items: list[bytes] = []
    shared = 0
    for start, end in pairwise(accumulate(sizes, initial=at + 4 * count)):
        items.append(packed[start:end])
        if len(items) - shared == SHARED_AT_ONCE:
            shared = share_equal(items, shared)
    return items


def share_equal(items: list[bytes], start: int) -> int:
    """Make equal items from `start` on one object if there are many; return where they end."""
    if len(set(items[start : start + LOOKED_AT])) <= LOOKED_AT // 2:
        known: dict[bytes, bytes] = {}
        items[start:] = [known.setdefault(item, item) for item in items[start:]]
    return len(items)
