"""Decides by MEMORY USAGE which keys are read together, and which are too large for one DUMP."""

from collections.abc import Iterator
from typing import Final

LARGE_BYTES: Final = 1 << 20
GROUP_BYTES: Final = 2 << 20  # a server may answer a whole pipeline in one step

LENGTH_COMMANDS: Final = {  # of the types that can be read in parts
    b"list": b"LLEN",
    b"set": b"SCARD",
    b"zset": b"ZCARD",
    b"hash": b"HLEN",
    b"stream": b"XLEN",
}


def in_groups(sizes: dict[bytes, int]) -> Iterator[list[bytes]]:
    """Yield the keys in groups of at most GROUP_BYTES, or alone."""
    group: list[bytes] = []
    total = 0
    for key, size in sizes.items():
        if group and total + size > GROUP_BYTES:
            yield group
            group, total = [], 0
        group.append(key)
        total += size
    if group:
        yield group
