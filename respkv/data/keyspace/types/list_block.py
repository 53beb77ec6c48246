"""A block of adjacent list items: separate objects, or packed into one byte string."""

from functools import lru_cache
from io import BytesIO
from struct import pack
from typing import Final

from respkv.data.keyspace.strings.shared import SHORT_BYTES

BLOCK_ITEMS: Final = 128  # at most
UNPACKED_CACHE_SIZE: Final = 64  # size of the LRU cache of unpacked blocks, shared by all lists


class Block:
    """Either `items` or `packed` is empty; `packed` is one size byte per item, then the items."""

    def __init__(self, items: list[bytes]) -> None:
        self.count = len(items)
        self.items = items
        self.packed = b""

    def read(self) -> list[bytes]:
        """Return the items; the caller must not modify the list."""
        return _recently_unpacked(self.packed, self.count) if self.packed else self.items

    def item(self, offset: int) -> bytes:
        """Return one item."""
        packed = self.packed
        if not packed:
            return self.items[offset]
        start = self.count + sum(packed[:offset])
        return packed[start : start + packed[offset]]

    def may_hold(self, item: bytes) -> bool:
        """Return False only if no item equals this one."""
        packed = self.packed
        if not packed:
            return item in self.items
        return len(item) < SHORT_BYTES and len(item) in packed[: self.count] and item in packed

    def payload_bytes(self) -> int:
        """Return the size of all items."""
        return len(self.packed) - self.count if self.packed else sum(map(len, self.items))

    def pack(self) -> bool:
        """Pack loose items if all are short, as longer ones may be shared; return whether it did."""
        sizes: list[int] = [len(item) for item in self.items]
        if not sizes or max(sizes) >= SHORT_BYTES:
            return False
        self.packed = bytes(sizes) + b"".join(self.items)
        self.items = []
        return True

    def unpack(self) -> None:
        """Turn packed items into separate objects, so that they can be changed."""
        self.items = _unpacked(self.packed, self.count)
        self.packed = b""

    def copy(self) -> Block:
        """Return an independent copy."""
        other = Block(self.items.copy())
        other.count, other.packed = self.count, self.packed
        return other


def dump_blocks(blocks: list[Block]) -> bytes:
    """Return the `pack_items` of all items, without unpacking their blocks."""
    contents = [at.packed[at.count :] or b"".join(at.items) for at in blocks]
    return b"".join([_dump_sizes(block) for block in blocks] + contents)


def _dump_sizes(block: Block) -> bytes:
    if not block.packed:
        return pack(f"<{block.count}I", *map(len, block.items))
    sizes = bytearray(4 * block.count)
    sizes[::4] = block.packed[: block.count]
    return bytes(sizes)


def _unpacked(packed: bytes, count: int) -> list[bytes]:
    source = BytesIO(packed)  # copies nothing, and splits in a third of the time of slicing
    return list(map(source.read, source.read(count)))


_recently_unpacked: Final = lru_cache(UNPACKED_CACHE_SIZE)(_unpacked)
