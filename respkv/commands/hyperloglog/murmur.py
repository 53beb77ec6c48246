"""Hashes elements to registers, with MurmurHash64A (Austin Appleby, public domain) as in Redis."""

from struct import iter_unpack
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from mypy_extensions import u64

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


def add_elements(registers: bytearray, elements: list[bytes]) -> bool:
    """Add elements to registers of one byte each; return whether any changed."""
    changed = False
    for element in elements:
        index, rank = index_and_rank(element)
        if registers[index] < rank:
            registers[index] = rank
            changed = True
    return changed


def murmur64a(data: bytes, seed: "u64") -> "u64":
    """Return the 64-bit hash of `data`, independent of the machine's byte order."""
    size = len(data)
    whole = size & ~7
    hashed: u64 = size
    hashed = seed ^ (hashed * _MULTIPLIER & _MASK)
    mixed: u64
    if whole:
        for words in iter_unpack("<Q", data[:whole]):
            mixed = words[0]
            mixed = mixed * _MULTIPLIER & _MASK
            mixed = (mixed ^ (mixed >> 47)) * _MULTIPLIER & _MASK
            hashed = (hashed ^ mixed) * _MULTIPLIER & _MASK
    if whole < size:
        mixed = int.from_bytes(data[whole:], "little")
        hashed = (hashed ^ mixed) * _MULTIPLIER & _MASK
    hashed = (hashed ^ (hashed >> 47)) * _MULTIPLIER & _MASK
    return hashed ^ (hashed >> 47)
