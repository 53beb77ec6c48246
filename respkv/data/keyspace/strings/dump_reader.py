"""Reads a value's dump from front to back, so that a large one is never in memory as a whole."""

import sys
from array import array
from collections.abc import Iterator, Sequence
from io import BytesIO
from struct import Struct
from typing import Any, Final

from respkv.base.errors import InvariantViolation
from respkv.data.keyspace.strings.packed import NUMBER_BYTES, REPLACED, read_items

PART_ITEMS: Final = 4_096  # strings at most in one part
PART_BYTES: Final = 1 << 20  # of a part with several strings, and of numbers that are read at once
STEP_BYTES: Final = 64 << 10
_BYTES: Final = bytes(range(256))


class DumpReader:
    """The dump is `start`, followed by the pieces in `rest`.

    A piece has the next bytes. Strings that `parts` reads may instead come unpacked, in lists.
    Every method raises InvariantViolation if the dump ends too early.
    """

    __slots__ = ("_buffer", "_left", "_rest", "_strings", "_uncounted", "shared")

    def __init__(
        self,
        start: bytes,
        shared: Sequence[bytes] = (),
        rest: Iterator[bytes | list[bytes]] | None = None,
    ) -> None:
        self.shared = shared  # the strings that the dump refers to by number
        self._buffer = BytesIO(start)  # copies nothing
        self._left = len(start)
        self._rest = rest
        self._strings: list[bytes] | None = None  # the piece that follows the buffer
        self._uncounted = 0

    def step(self, at_least: int = STEP_BYTES) -> int:
        """Return the bytes read since the last step, or 0 if they are too few to yield for."""
        size = self._uncounted
        if size < at_least:
            return 0
        self._uncounted = 0
        return size

    def is_at_end(self) -> bool:
        """Return whether all has been read."""
        self._fill(1)
        return not self._left and self._strings is None

    def read(self, size: int) -> bytes:
        """Return the next bytes."""
        return self._take(size).read(size)

    def read_rest(self) -> bytes:
        """Return all bytes that are left."""
        self._fill(sys.maxsize)
        return self.read(self._left)

    def unpack(self, layout: Struct) -> tuple[Any, ...]:
        """Return the next fields."""
        return layout.unpack(self.read(layout.size))

    def numbers(self, code: str, count: int) -> array[Any]:
        """Return the next little-endian numbers, of the type that `array` has for this code."""
        numbers = array(code)
        for left in range(count * numbers.itemsize, 0, -PART_BYTES):
            numbers.frombytes(self.read(min(left, PART_BYTES)))
        if sys.byteorder == "big":
            numbers.byteswap()
        return numbers

    def strings(self, count: int) -> list[bytes]:
        """Return the next packed strings."""
        strings: list[bytes] = []
        for part in self.parts(count):
            strings += part
        return strings

    def parts(self, count: int) -> Iterator[list[bytes]]:
        """Like `strings`, in parts of bounded size."""
        while count and not self._left and not self.is_at_end() and (part := self._strings):
            self._strings = None
            self._uncounted += 4 * len(part) + sum(map(len, part))
            count -= len(part)
            yield part
        all_sizes, at = self.numbers("I", count), 0
        while at < count:
            sizes: list[int] = all_sizes[at : at + PART_ITEMS].tolist()
            while (size := _packed_bytes(sizes)) > PART_BYTES and len(sizes) > 1:
                del sizes[len(sizes) // 2 :]
            at += len(sizes)
            yield read_items(self._take(size), sizes, self.shared)

    def sizes_below(self, count: int, limit: int) -> bytes:
        """Read the sizes of the next strings, a byte each, if all are buffered and below `limit`."""
        start = self._buffer.tell()
        words = self._buffer.read(4 * count if 4 * count <= min(self._left, PART_BYTES) else 0)
        self._buffer.seek(start)
        sizes = words[::4]
        if words.count(0) - sizes.count(0) < 3 * count or sizes.translate(None, _BYTES[:limit]):
            return b""
        self.read(4 * count)
        return sizes

    def _take(self, size: int) -> BytesIO:
        """Return a buffer from which the caller reads exactly `size` bytes."""
        if size > self._left:
            self._fill(size)
            if size > self._left:
                raise InvariantViolation("the dump of a value ends too early")
        self._left -= size
        self._uncounted += size
        return self._buffer

    def _fill(self, size: int) -> None:
        """Buffer at least `size` bytes, or those that precede the next strings or the end."""
        if self._rest is None or self._left >= size:
            return
        pieces = [self._buffer.read()]
        while self._left < size and self._strings is None:
            piece = next(self._rest, None)
            if piece is None:
                self._rest = None
                break
            if isinstance(piece, list):
                self._strings = piece or None
            else:
                pieces.append(piece)
                self._left += len(piece)
        self._buffer = BytesIO(b"".join(pieces))


def _packed_bytes(sizes: list[int]) -> int:
    size = sum(sizes)
    return size if size < REPLACED else size - sizes.count(REPLACED) * (REPLACED - NUMBER_BYTES)
