"""LZF decompression, for long strings in Redis' payloads; respkv writes them uncompressed."""

from typing import Final

from respkv.errors import BadDataFormat

EXPANSION_MAX: Final = 88  # 264 bytes of output for 3 of input


def decompress(packed: bytes, size: int) -> bytes:
    """Decompress `packed` to exactly `size` bytes.

    Raises:
        BadDataFormat: the input is malformed, or expands to another size.
    """
    end = len(packed)
    if size > end * EXPANSION_MAX:
        raise BadDataFormat
    out = bytearray()
    at = 0
    while at < end:
        control = packed[at]
        at += 1
        if control < 32:  # this many bytes and one more follow uncompressed
            out += packed[at : at + control + 1]
            at += control + 1
            continue
        length = control >> 5  # a copy from the output so far
        if length == 7:
            if at >= end:
                raise BadDataFormat
            length += packed[at]
            at += 1
        if at >= end:
            raise BadDataFormat
        start = len(out) - ((control & 31) << 8) - packed[at] - 1
        at += 1
        length += 2
        if start < 0 or len(out) + length > size:
            raise BadDataFormat
        piece = out[start : start + length]
        if len(piece) < length:  # the copy overlaps its own output: a repeating pattern
            piece = (piece * (length // len(piece) + 1))[:length]
        out += piece
    if at != end or len(out) != size:
        raise BadDataFormat
    return bytes(out)
