"""Maps keys to modification counters; also many keys at once, for FLUSHDB and SWAPDB.

A key's counter is the low bits of the CRC-32 of its database number and its name. A CRC is linear:
it is the CRC of as many zeros as the key has bytes, XOR one term for each byte. Compiled code sums
the terms of a short key faster than it can call zlib.
"""

from functools import cache
from typing import Final
from zlib import crc32

from mypy_extensions import i64

COUNTERS: Final = 4_096  # `watch/` tells apart the keys that share one
COUNTER_MASK: Final = COUNTERS - 1
SHORT_MAX: Final = 48  # bytes of a key


def crc_of(db: int, key: bytes) -> int:
    """Return the CRC-32 of a key's database and name."""
    return crc32(key, crc32(b"%d" % db))


def counter_of(db: int, key: bytes) -> int:
    """Return the number of a key's counter."""
    return crc_of(db, key) & COUNTER_MASK


def crcs_of(db: int, keys: list[bytes]) -> list[int]:
    """Return `crc_of` for each key."""
    terms, of_zeros = _terms(), _crcs_of_zeros(db)
    crcs: list[int] = []
    for key in keys:
        size: i64 = len(key)
        if size > SHORT_MAX:
            crcs.append(crc32(key, of_zeros[0]))
            continue
        total: i64 = of_zeros[size]
        at: i64 = 0
        while at < size:
            byte: i64 = key[at]
            term: i64 = terms[(size - 1 - at) << 8 | byte]
            total ^= term
            at += 1
        crcs.append(total)
    return crcs


@cache
def _crcs_of_zeros(db: int) -> list[int]:
    return [crc_of(db, bytes(size)) for size in range(SHORT_MAX + 1)]


@cache
def _terms() -> list[int]:
    """Return the terms, in a row of 256 for each distance to the key's end."""
    terms: list[int] = []
    for following in range(SHORT_MAX):
        row = [0]
        for bit in range(8):
            term = crc32(bytes([1 << bit]) + bytes(following)) ^ crc32(bytes(following + 1))
            row += [lower ^ term for lower in row]
        terms += row
    return terms
