"""A fixed number of bits, in blocks that copies share until they change."""

from collections.abc import Iterator
from struct import Struct
from typing import Final

from respkv.base.steps import Steps
from respkv.data.keyspace.strings.dump_reader import DumpReader

BLOCK_SHIFT: Final = 12
BLOCK_BYTES: Final = 1 << BLOCK_SHIFT
BLOCK_OVERHEAD_BYTES: Final = 96
GROUP_BLOCKS: Final = 64
_MASK: Final = Struct("<Q")  # in a dump: which blocks of a group are not all zeros, and follow
_ZEROS: Final = bytearray(BLOCK_BYTES)  # always shared, so never changed


def memory_for(size: int) -> int:
    """Return the memory of a bitmap of so many bytes, once every block has been written."""
    return size + BLOCK_OVERHEAD_BYTES * -(-size // BLOCK_BYTES)


class Bitmap:
    """Bit 0 is the least significant one of the first byte. Only the last block may be short."""

    def __init__(self, size: int) -> None:
        self.size = size  # in bytes
        self.blocks: list[bytearray] = [_ZEROS] * (size >> BLOCK_SHIFT)
        if size % BLOCK_BYTES:
            self.blocks.append(bytearray(size % BLOCK_BYTES))
        self._is_private = bytearray(len(self.blocks))

    def has(self, bit: int) -> bool:
        """Return whether a bit is set."""
        byte: int = self.blocks[bit >> (BLOCK_SHIFT + 3)][bit >> 3 & BLOCK_BYTES - 1]
        return byte >> (bit & 7) & 1 != 0

    def set(self, bit: int) -> None:
        """Set a bit."""
        block, at = self._writable(bit >> (BLOCK_SHIFT + 3)), bit >> 3 & BLOCK_BYTES - 1
        byte: int = block[at]  # compiled, `|=` on an item would work on objects
        block[at] = byte | 1 << (bit & 7)

    def _writable(self, number: int) -> bytearray:
        if not self._is_private[number]:
            self.blocks[number] = bytearray(self.blocks[number])
            self._is_private[number] = 1
        return self.blocks[number]

    def read(self, start: int, size: int) -> bytes:
        """Return so many bytes from an offset, or those up to the end."""
        joined = b"".join(self.blocks[start >> BLOCK_SHIFT : -(-(start + size) >> BLOCK_SHIFT)])
        return joined[start % BLOCK_BYTES : start % BLOCK_BYTES + size]

    def write(self, start: int, data: bytes) -> None:
        """Replace bytes, which must lie within the bitmap."""
        at = 0
        while at < len(data):
            number, offset = divmod(start + at, BLOCK_BYTES)
            part = data[at : at + BLOCK_BYTES - offset]
            if not self.blocks[number].startswith(part, offset):  # zeros stay shared
                self._writable(number)[offset : offset + len(part)] = part
            at += len(part)

    def copy(self) -> Bitmap:
        """Return an independent copy, without copying any block."""
        other = Bitmap(0)
        other.size, other.blocks = self.size, self.blocks.copy()
        self._is_private = bytearray(len(self.blocks))
        other._is_private = bytearray(len(self.blocks))
        return other

    def pieces(self) -> Iterator[bytes]:
        """Yield the dump, which depends only on the bits."""
        for first in range(0, len(self.blocks), GROUP_BLOCKS):
            group = self.blocks[first : first + GROUP_BLOCKS]
            used = [at for at, block in enumerate(group) if not _ZEROS.startswith(block)]
            yield _MASK.pack(sum([1 << at for at in used])) + b"".join([group[at] for at in used])

    def loading(self, dump: DumpReader) -> Steps[None]:
        """Undo `pieces`, in a new bitmap of the same size."""
        for first in range(0, len(self.blocks), GROUP_BLOCKS):
            mask: int = dump.unpack(_MASK)[0]
            for at in range(mask.bit_length()):
                if mask >> at & 1:
                    self.blocks[first + at] = bytearray(dump.read(len(self.blocks[first + at])))
                    self._is_private[first + at] = 1
            if size := dump.step():
                yield size
