"""Converts the listpacks of newer servers, whose back-lengths are shorter for three sizes.

Each element of a listpack is followed by its size, in seven bits a byte. For a size that fills all
those bits, Redis and Valkey used to write a zero byte first, and their releases since May 2026 do
not. The RDB version does not show which form a listpack has. respkv's readers expect the older one.
"""

from typing import Final

_STRING_32: Final = 0xF0  # begins a string whose length takes four bytes
_SIZES: Final = (2**14 - 1, 2**21 - 1, 2**28 - 1)  # of the affected elements
_STARTS: Final = [bytes([_STRING_32]) + (size - 5).to_bytes(4, "little") for size in _SIZES]
_INTEGER_SIZES: Final = {0xF1: 3, 0xF2: 4, 0xF3: 5, 0xF4: 9}
_HEADER_BYTES: Final = 6

AFFECTED_BYTES_MIN: Final = _SIZES[0]  # a smaller listpack needs no conversion


def with_long_back_lengths(packed: bytes) -> bytes:
    """Return a listpack in the older form. One that is malformed stays malformed."""
    if int.from_bytes(packed[:4], "little") != len(packed) or not any(
        [start in packed for start in _STARTS]
    ):
        return packed
    parts: list[bytes] = []
    copied, at = 4, _HEADER_BYTES
    while at + 5 < len(packed):
        size = _element_size(packed, at)
        at += size
        if size in _SIZES:
            if packed[at : at + 1] == b"\0":
                at += 1
            else:
                parts += [packed[copied:at], b"\0"]
                copied = at
        at += (size.bit_length() + 6) // 7
    if not parts:
        return packed
    total = len(packed) + len(parts) // 2
    # The readers only skip a back-length, so the bytes after the added zero can stay as they are.
    return b"".join([total.to_bytes(4, "little"), *parts, packed[copied:]])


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
