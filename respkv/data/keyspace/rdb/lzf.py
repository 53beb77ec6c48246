"""LZF decompression, for long strings in Redis' payloads; respkv writes them uncompressed."""

from typing import Final

from mypy_extensions import i64

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.listpack import copy_bytes

EXPANSION_MAX: Final = 88  # 264 bytes of output for 3 of input


def decompress(packed: bytes, size: int) -> bytes:
    """Decompress `packed` to exactly `size` bytes.

    Raises:
        BadDataFormat: the input is malformed, or expands to another size.
    """
    if size > len(packed) * EXPANSION_MAX:
        raise BadDataFormat
    out = bytearray(size)
    end: i64 = len(packed)
    capacity: i64 = size
    at: i64 = 0
    written: i64 = 0
    while at < end:
        control: i64 = packed[at]
        at += 1
        if control < 32:  # this many bytes and one more follow uncompressed
            if at + control >= end or written + control >= capacity:
                raise BadDataFormat
            copy_bytes(packed, at, control + 1, out, written)
            at += control + 1
            written += control + 1
            continue
        length: i64 = (control >> 5) + 2  # a copy from the output so far
        if length == 9 and at < end:
            length += packed[at]
            at += 1
        if at >= end:
            raise BadDataFormat
        start: i64 = written - ((control & 31) << 8) - packed[at] - 1
        at += 1
        if start < 0 or written + length > capacity:
            raise BadDataFormat
        _repeat(out, start, written, length)
        written += length
    if written != capacity:
        raise BadDataFormat
    return bytes(out)


def _repeat(out: bytearray, start: i64, at: i64, length: i64) -> None:
    """Copy earlier output to `at`. A copy that overlaps its own output repeats a pattern."""
    end = at + length
    if length < 64:  # Compiled, this loop is faster than slices.
        while at < end:
            out[at] = out[start]
            at += 1
            start += 1
    elif start + length <= at:
        out[at:end] = out[start : start + length]
    else:
        out[at:end] = (out[start:at] * int(length // (at - start) + 1))[:length]
