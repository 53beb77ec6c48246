"""Bumps the modification counters of many keys at once, for FLUSHDB and SWAPDB.

A key's counter is the low bits of the CRC-32 of its database number and its name. A CRC is linear:
it is the CRC of as many zeros as the key has bytes, XOR one term for each byte. Compiled code sums
the terms of a short key faster than it can call zlib, and needs them only once for both databases.
"""

from functools import cache
from typing import Final
from zlib import crc32

from librt.vecs import vec
from mypy_extensions import i64, u64

COUNTERS: Final = 4_096  # WATCH buckets: a collision costs a spurious nil, never a lost update
COUNTER_MASK: Final = COUNTERS - 1
SHORT_MAX: Final = 48  # bytes of a key


def counter_of(db: int, key: bytes) -> int:
    """Return the number of a key's counter."""
    return crc32(key, crc32(b"%d" % db)) & COUNTER_MASK


def count_keys(counters: vec[u64], keys: list[bytes], dbs: tuple[int, ...]) -> None:
    """Bump the counter of each key in each of the databases."""
    long_keys = _count_short_keys(counters, keys, [_counters_of_zeros(db) for db in dbs])
    for db in dbs:
        seed = crc32(b"%d" % db)
        for key in long_keys:
            counters[crc32(key, seed) & COUNTER_MASK] += 1


def _count_short_keys(
    counters: vec[u64], keys: list[bytes], of_zeros: list[list[int]]
) -> list[bytes]:
    """Bump the counters of the short keys, and return the others."""
    low, high = _terms()
    others: list[bytes] = []
    for key in keys:
        size: i64 = len(key)
        if size > SHORT_MAX:
            others.append(key)
            continue
        total: i64 = 0
        at: i64 = 0
        while at < size:
            byte: i64 = key[at]
            place = (size - 1 - at) << 8 | byte
            low_bits: i64 = low[place]
            high_bits: i64 = high[place]
            total ^= high_bits << 8 | low_bits
            at += 1
        for by_size in of_zeros:
            counters[total ^ by_size[size]] += 1
    return others


@cache
def _counters_of_zeros(db: int) -> list[int]:
    return [crc32(b"%d" % db + bytes(size)) & COUNTER_MASK for size in range(SHORT_MAX + 1)]


@cache
def _terms() -> tuple[bytes, bytes]:
    """Return the terms' low and high bytes, in a row of 256 for each distance to the key's end."""
    terms: list[int] = []
    for following in range(SHORT_MAX):
        row = [0]
        for bit in range(8):
            term = crc32(bytes([1 << bit]) + bytes(following)) ^ crc32(bytes(following + 1))
            row += [lower ^ term & COUNTER_MASK for lower in row]
        terms += row
    return bytes([term & 0xFF for term in terms]), bytes([term >> 8 for term in terms])
