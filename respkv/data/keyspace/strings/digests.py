"""Replaces long strings by their hashes in the keyspace digest, hashing shared strings once.

A hash depends only on the bytes, not on their representation. Zero blocks in a string above 1 MiB
cost nothing, so the time for a digest is proportional to the memory that the data takes.
"""

from collections.abc import Sequence
from hashlib import blake2b
from struct import pack
from typing import Final

from respkv.data.keyspace.strings.long_string import BLOCK_BYTES, LONG_BYTES, ZERO_BLOCK, LongString
from respkv.data.keyspace.strings.packed import Packer, pack_items

PLAIN_BYTES_MAX: Final = 512  # shorter strings enter the digest verbatim
HASH_BYTES: Final = 32
CACHED_BYTES_MIN: Final = 4 << 10  # hashes of longer strings are cached, as they may be shared
KEPT_BYTES_MAX: Final = 64 << 20


class StringHasher(Packer):
    """A `Packer` that writes hashes for long strings; the keyspace must not change meanwhile."""

    def __init__(self) -> None:
        self._cache: dict[int, bytes] = {}  # by the string's id()
        # A string that was read from a record must be kept, or its id() could be reused.
        self._kept: list[bytes | bytearray] = []
        self._kept_bytes = 0
        self._blocks: dict[int, list[bytes]] = {}  # hashes for the base of each long string

    def pack(self, items: Sequence[bytes | bytearray]) -> bytes:
        sizes = list(map(len, items))
        if max(sizes, default=0) <= PLAIN_BYTES_MAX:
            return pack_items(items)
        return b"".join((pack(f"<{len(sizes)}Q", *sizes), *map(self._inline_or_hash, items)))

    def contents(self, items: list[bytes]) -> bytes:
        """Return what follows the lengths in `pack`."""
        return b"".join([self._inline_or_hash(item) for item in items])

    def is_long(self, value: bytes | bytearray | LongString) -> bool:
        return len(value) > LONG_BYTES

    def pack_long(self, value: bytes | bytearray | LongString) -> bytes:
        return pack("<Q", len(value)) + self._inline_or_hash(value)

    def _inline_or_hash(self, value: bytes | bytearray | LongString) -> bytes | bytearray:
        """Return a short string itself, or the hash of a longer one."""
        size = len(value)
        if isinstance(value, LongString):
            return self._of_long(value)
        if size <= PLAIN_BYTES_MAX:
            return value
        if size < CACHED_BYTES_MIN:
            return _hash(value)
        cached = self._cache.get(id(value))
        if cached is None:
            cached = _joined(self._of_blocks(value)) if size > LONG_BYTES else _hash(value)
            if self._kept_bytes > KEPT_BYTES_MAX:
                self._cache, self._kept, self._kept_bytes = {}, [], 0
            self._cache[id(value)] = cached
            self._kept.append(value)
            self._kept_bytes += min(size, KEPT_BYTES_MAX // 16)  # longer ones are in memory anyway
        return cached

    def _of_long(self, value: LongString) -> bytes:
        size = len(value)
        base = value.base
        known = self._blocks.get(id(base))
        if known is None:
            known = self._blocks[id(base)] = self._of_blocks(base)
        whole = min(len(base), size) // BLOCK_BYTES  # whole blocks that lie in `base`
        hashes: list[bytes] = []
        for number in range(-(-size // BLOCK_BYTES)):
            start = number * BLOCK_BYTES
            block = value.blocks.get(number)
            if block is not None and start + BLOCK_BYTES <= size:
                cached = self._cache.get(id(block))
                if cached is None:
                    cached = self._cache[id(block)] = _of_block(block)
                hashes.append(cached)
            elif block is None and (number < whole or start >= len(base)):
                hashes.append(known[number] if number < whole else b"")
            else:
                hashes.append(_of_block(value.read(start, start + BLOCK_BYTES)))
        return _joined(hashes)

    def _of_blocks(self, value: bytes | bytearray) -> list[bytes]:
        return [_of_block(value[at : at + BLOCK_BYTES]) for at in range(0, len(value), BLOCK_BYTES)]


def _hash(value: bytes | bytearray) -> bytes:
    return blake2b(value, digest_size=HASH_BYTES).digest()


def _of_block(block: bytes | bytearray) -> bytes:
    """Return the hash of a block, empty if the block is all zeros."""
    return b"" if ZERO_BLOCK.startswith(bytes(block)) else _hash(block)


def _joined(hashes: list[bytes]) -> bytes:
    """Return a hash over the blocks that are not all zeros, and over their positions."""
    found = [pack("<I", number) + each for number, each in enumerate(hashes) if each]
    return _hash(b"".join(found))
