"""Serializes a sequence of byte strings for snapshots: all lengths first, then all bytes."""

from collections.abc import Sequence
from io import BytesIO
from struct import pack, unpack_from
from typing import Final

from respkv.data.keyspace.strings.long_string import LongString

REPLACED: Final = 0xFFFFFFFF  # in place of a length: a reference to a shared string follows
NUMBER_BYTES: Final = 8  # size of such a reference

SHARED_AT_ONCE: Final = 4_096  # items that are deduplicated at a time
SAMPLE_SIZE: Final = 64  # items sampled first, to see whether deduplication pays


def pack_items(items: Sequence[bytes | bytearray]) -> bytes:
    """Return the items' lengths (u32 each) and then their bytes."""
    return b"".join((pack(f"<{len(items)}I", *map(len, items)), *items))


def pack_counted(items: Sequence[bytes]) -> bytes:
    """Return the number of items (u32), and then their `pack_items`."""
    return pack("<I", len(items)) + pack_items(items)


def unpack_counted(packed: bytes, at: int = 0) -> list[bytes]:
    """Return the items of the `pack_counted` at an offset."""
    return unpack_items(packed, at + 4, unpack_from("<I", packed, at)[0])


class Packer:
    """Writes strings verbatim; subclasses replace some by references or hashes."""

    def pack(self, items: Sequence[bytes | bytearray]) -> bytes:
        """Return the items' lengths and then their bytes, or references to shared strings."""
        return pack_items(items)

    def is_long(self, value: bytes | bytearray | LongString) -> bool:
        """Return whether this string gets its own chunk, written by `pack_long`."""
        return False

    def pack_long(self, value: bytes | bytearray | LongString) -> bytes:
        """Serialize a string for which `is_long` is true."""
        raise NotImplementedError


VERBATIM_PACKER: Final = Packer()


def unpack_items(packed: bytes, at: int, count: int, shared: Sequence[bytes] = ()) -> list[bytes]:
    """Return `count` items packed at offset `at`; references index into `shared`."""
    source = BytesIO(packed)  # copies nothing, and splits in a third of the time of slicing
    source.seek(at + 4 * count)
    return read_items(source, unpack_from(f"<{count}I", packed, at), shared)


def read_items(source: BytesIO, sizes: Sequence[int], shared: Sequence[bytes]) -> list[bytes]:
    """Return the items that have these packed lengths, and whose bytes come next in `source`."""
    if not (shared and REPLACED in sizes):
        return list(map(source.read, sizes))
    return [
        shared[int.from_bytes(source.read(NUMBER_BYTES), "little")]
        if size == REPLACED
        else source.read(size)
        for size in sizes
    ]


def share_equal(items: list[bytes], start: int) -> int:
    """Deduplicate `items[start:]` in place if they are repetitive; return `len(items)`."""
    if len(set(items[start : start + SAMPLE_SIZE])) <= SAMPLE_SIZE // 2:
        known: dict[bytes, bytes] = {}
        items[start:] = [known.setdefault(item, item) for item in items[start:]]
    return len(items)
