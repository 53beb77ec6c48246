"""Converts listpacks between the two forms of back-lengths, which differ for three sizes.

Each element of a listpack is followed by its size, in seven bits a byte. For a size that fills all
those bits, Redis and Valkey used to write a zero byte first, and their releases since May 2026 do
not. The RDB version does not show which form a listpack has. respkv's readers and its writer use the
long form.

A server loads the other form without a check, and crashes when it reaches the element. No bytes suit
both kinds of server, so these sizes are *ambiguous*. Such a string has only one possible header. Its
short back-length must end with 0xFF, as must its long one a byte later, and there a newer server
takes 0xFF for the end of the listpack.
"""

from collections.abc import Iterator
from typing import Final

_STRING_32: Final = 0xF0  # begins a string whose length takes four bytes
_SIZES: Final = (2**14 - 1, 2**21 - 1, 2**28 - 1)  # of the affected elements
AMBIGUOUS_LENGTHS: Final = tuple([size - 5 for size in _SIZES])  # of their strings
_STARTS: Final = [bytes([_STRING_32]) + each.to_bytes(4, "little") for each in AMBIGUOUS_LENGTHS]
_INTEGER_SIZES: Final = {0xF1: 3, 0xF2: 4, 0xF3: 5, 0xF4: 9}
_HEADER_BYTES: Final = 6

AFFECTED_BYTES_MIN: Final = _SIZES[0]  # a smaller listpack needs no conversion


def may_be_ambiguous(data: bytes) -> bool:
    """Return False if no uncompressed listpack in `data` has an element of an ambiguous size."""
    return any(
        len(data) > size and start in data for size, start in zip(_SIZES, _STARTS, strict=True)
    )


def with_long_back_lengths(packed: bytes) -> bytes:
    """Return a listpack in the older form. One that is malformed stays malformed."""
    # The readers only skip a back-length, so the bytes after the added zero can stay as they are.
    short = [at for at in _ambiguous_back_lengths(packed) if packed[at : at + 1] != b"\0"]
    return _replaced(packed, short, 0, b"\0")


def with_short_back_lengths(packed: bytes) -> bytes:
    """Return a valid listpack in the newer form."""
    long = [at for at in _ambiguous_back_lengths(packed) if packed[at] == 0]
    return _replaced(packed, long, 2, b"\x7f")


def _ambiguous_back_lengths(packed: bytes) -> Iterator[int]:
    """Yield the offset of the back-length of each element that has an ambiguous size."""
    if int.from_bytes(packed[:4], "little") != len(packed) or not may_be_ambiguous(packed):
        return
    at = _HEADER_BYTES
    while at + 5 < len(packed):
        size = _element_size(packed, at)
        at += size
        if size in _SIZES:
            yield at
            if packed[at : at + 1] == b"\0":
                at += 1
        at += (size.bit_length() + 6) // 7


def _replaced(packed: bytes, offsets: list[int], count: int, new: bytes) -> bytes:
    """Return a listpack with `new` in place of `count` bytes at each offset."""
    if not offsets:
        return packed
    total = len(packed) + len(offsets) * (len(new) - count)
    parts, copied = [total.to_bytes(4, "little")], 4
    for at in offsets:
        parts += (packed[copied:at], new)
        copied = at + count
    return b"".join([*parts, packed[copied:]])


def _element_size(packed: bytes, at: int) -> int:
    first = packed[at]
    if first < 0x80:
        return 1
    if first < 0xC0:
        return 1 + (first & 63)
    if first < 0xE0:
        return 2
    if first < _STRING_32:
        return 2 + ((first & 15) << 8 | packed[at + 1])
    if first == _STRING_32:
        return 5 + int.from_bytes(packed[at + 1 : at + 5], "little")
    return _INTEGER_SIZES.get(first, len(packed))
