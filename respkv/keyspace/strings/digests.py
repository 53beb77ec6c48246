"""Hashes that stand for long texts in the digest of a keyspace, computed once for a shared text.

A hash depends on the bytes alone, not on how they are stored. Zeros in a string above 1 MiB cost
nothing, so the time for a digest grows with the memory that the data takes.
"""

from collections.abc import Iterable, Sequence
from hashlib import blake2b
from struct import pack
from typing import Final

from respkv.keyspace.strings.long_string import BLOCK_BYTES, LONG_BYTES, ZERO_BLOCK, LongString
from respkv.keyspace.strings.packed import Packer, pack_items

PLAIN_BYTES_MAX: Final = 512  # shorter texts are added as they are
KEPT_BYTES_MIN: Final = 4 << 10  # hashes of longer texts are kept for other places with the text


class TextHashes(Packer):
    """See the module's text; nothing may change the keyspace meanwhile."""

    def __init__(self) -> None:
        self._kept: dict[int, bytes] = {}  # by the text's id()
        self._blocks: dict[int, list[bytes]] = {}  # hashes for the base of each long string

    def pack(self, items: Sequence[bytes | bytearray]) -> bytes:
        sizes = list(map(len, items))
        if max(sizes, default=0) <= PLAIN_BYTES_MAX:
            return pack_items(items)
        return b"".join((pack(f"<{len(sizes)}Q", *sizes), *map(self._shown, items)))

    def pack_parts(self, parts: Iterable[list[bytes]], longest: int) -> bytes:
        if longest <= PLAIN_BYTES_MAX:
            return super().pack_parts(parts, longest)
        sizes: list[bytes] = []
        shown: list[bytes] = []
        for part in parts:
            sizes.append(pack(f"<{len(part)}Q", *map(len, part)))
            shown.append(b"".join(map(self._shown, part)))
        return b"".join(sizes + shown)

    def is_long(self, text: bytes | bytearray | LongString) -> bool:
        return len(text) > LONG_BYTES

    def pack_long(self, text: bytes | bytearray | LongString) -> bytes:
        return pack("<Q", len(text)) + self._shown(text)

    def _shown(self, text: bytes | bytearray | LongString) -> bytes | bytearray:
        """Return a short text itself, the hash of a longer one."""
        size = len(text)
        if isinstance(text, LongString):
            return self._of_long(text)
        if size <= PLAIN_BYTES_MAX:
            return text
        if size < KEPT_BYTES_MIN:
            return _hash(text)
        kept = self._kept.get(id(text))
        if kept is None:
            kept = _joined(self._of_blocks(text)) if size > LONG_BYTES else _hash(text)
            self._kept[id(text)] = kept
        return kept

    def _of_long(self, text: LongString) -> bytes:
        size = len(text)
        base = text.base
        known = self._blocks.get(id(base))
        if known is None:
            known = self._blocks[id(base)] = self._of_blocks(base)
        whole = min(len(base), size) // BLOCK_BYTES  # whole blocks that lie in `base`
        hashes: list[bytes] = []
        for number in range(-(-size // BLOCK_BYTES)):
            start = number * BLOCK_BYTES
            block = text.blocks.get(number)
            if block is not None and start + BLOCK_BYTES <= size:
                kept = self._kept.get(id(block))
                if kept is None:
                    kept = self._kept[id(block)] = _of_block(block)
                hashes.append(kept)
            elif block is None and (number < whole or start >= len(base)):
                hashes.append(known[number] if number < whole else b"")
            else:
                hashes.append(_of_block(text.read(start, start + BLOCK_BYTES)))
        return _joined(hashes)

    def _of_blocks(self, text: bytes | bytearray) -> list[bytes]:
        return [_of_block(text[at : at + BLOCK_BYTES]) for at in range(0, len(text), BLOCK_BYTES)]


def _hash(text: bytes | bytearray) -> bytes:
    return blake2b(text, digest_size=32).digest()


def _of_block(block: bytes | bytearray) -> bytes:
    """Return the hash of a block, empty if the block is all zeros."""
    return b"" if ZERO_BLOCK.startswith(bytes(block)) else _hash(block)


def _joined(hashes: list[bytes]) -> bytes:
    """Return a hash over the blocks that are not all zeros, and over their positions."""
    found = [pack("<I", number) + each for number, each in enumerate(hashes) if each]
    return _hash(b"".join(found))
