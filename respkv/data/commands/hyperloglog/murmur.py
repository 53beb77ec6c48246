"""Hashes elements to registers, with MurmurHash64A (Austin Appleby, public domain) as in Redis."""

from typing import TYPE_CHECKING, Final

from librt.strings import read_u64_le

if TYPE_CHECKING:
    from mypy_extensions import i64, u64

_SEED: Final = 0xADC83B19
_MULTIPLIER: Final = 0xC6A4A7935BD1E995
_MASK: Final = (1 << 64) - 1  # compiled, a u64 wraps by itself
_INDEX_BITS: Final = 14
_INDEX_MASK: Final = (1 << _INDEX_BITS) - 1
_LAST_RANK_BIT: Final = 1 << 50


def index_and_rank(element: bytes) -> tuple[int, int]:
    """Hash an element; return its register index and its rank (trailing zeros + 1)."""
    hashed = murmur64a(element, _SEED)
    ranked = hashed >> _INDEX_BITS | _LAST_RANK_BIT
    rank = 1
    while not ranked & 1:
        ranked >>= 1
        rank += 1
    return hashed & _INDEX_MASK, rank


def murmur64a(data: bytes, seed: u64) -> u64:
    """Return the 64-bit hash of `data`, independent of the machine's byte order."""
    size: i64 = len(data)
    hashed: u64 = len(data)
    hashed = seed ^ (hashed * _MULTIPLIER & _MASK)
    mixed: u64
    at: i64 = 0
    while at + 8 <= size:
        mixed = read_u64_le(data, at) * _MULTIPLIER & _MASK
        mixed = (mixed ^ (mixed >> 47)) * _MULTIPLIER & _MASK
        hashed = (hashed ^ mixed) * _MULTIPLIER & _MASK
        at += 8
    if at < size:
        mixed = 0
        while at < size:
            size -= 1
            byte: u64 = data[size]
            mixed = mixed << 8 | byte
        hashed = (hashed ^ mixed) * _MULTIPLIER & _MASK
    hashed = (hashed ^ (hashed >> 47)) * _MULTIPLIER & _MASK
    return hashed ^ (hashed >> 47)
