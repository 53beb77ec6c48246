"""Posting lists: for each term, the set of documents that have it."""

from array import array
from struct import Struct
from typing import Final

import numpy as np
from mypy_extensions import mypyc_attr
from pyroaring import BitMap

from respkv.data.search.index.structures.columns import (
    BYTES_OVERHEAD,
    ID,
    Array,
    Memory,
    ObjectColumn,
    ascending,
)

# Most terms are rare, and a sparse bitmap takes up to 80 bytes a member. So a short list is packed.
_PACKED_BYTES_MAX: Final = 476
_DENSE_MEMBERS: Final = 2048  # further members of a bitmap take about a byte each
_pack: Final = Struct("I").pack


def to_array(members: BitMap) -> Array:
    return np.frombuffer(members.to_array(), ID)


def to_bitmap(ids: Array) -> BitMap:
    return BitMap(array("I", ascending(ids).astype(np.uint32).tobytes()), optimize=False)


@mypyc_attr(serializable=True)
class Postings:
    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self._lists: ObjectColumn[bytes | BitMap] = ObjectColumn(memory, b"", 1)

    def add(self, term: int, member: int) -> None:
        members = self._lists.get(term)
        self._memory.used += 4 if len(members) < _DENSE_MEMBERS else 1
        if not isinstance(members, bytes):
            members.add(member)
        elif len(members) < _PACKED_BYTES_MAX:
            self._lists.set(term, members + _pack(member))
            if not members:
                self._memory.used += BYTES_OVERHEAD + 8
        else:
            self._lists.set(term, BitMap(array("I", members + _pack(member)), optimize=False))

    def extend(self, term: int, packed: bytes) -> None:
        """Add several members, which are the bytes of an array of uint32."""
        members, added = self._lists.get(term), len(packed) >> 2
        if not isinstance(members, bytes):
            self._memory.used += added + 3 * min(max(_DENSE_MEMBERS - len(members), 0), added)
            members.update(array("I", packed))
            return
        self._memory.used += added + 3 * min(_DENSE_MEMBERS - (len(members) >> 2), added)
        if not members:
            self._memory.used += BYTES_OVERHEAD + 8
        members += packed
        is_short = len(members) <= _PACKED_BYTES_MAX
        self._lists.set(term, members if is_short else BitMap(array("I", members), optimize=False))

    def remove(self, term: int, member: int) -> bool:
        """Remove a member, and return whether it was the last."""
        members = self._lists.get(term)
        self._memory.used -= 4 if len(members) <= _DENSE_MEMBERS else 1
        remaining = array("I", members) if isinstance(members, bytes) else members
        remaining.remove(member)
        if not remaining:
            self._lists.set(term, b"")
            self._memory.used -= BYTES_OVERHEAD + 8
        elif isinstance(remaining, array):
            self._lists.set(term, remaining.tobytes())
        return not remaining

    def count(self, terms: list[int]) -> int:
        """Return the total length of the terms' lists."""
        total = 0
        for members in self._lists.take(terms):
            total += len(members) >> 2 if isinstance(members, bytes) else len(members)
        return total

    def members(self, terms: list[int], wanted: BitMap | None = None) -> Array:
        """Concatenate the terms' lists. Members that are not `wanted` may be omitted."""
        parts: list[bytes | array[int]] = []
        for members in self._lists.take(terms):
            if isinstance(members, bytes):
                parts.append(members)
            else:
                parts.append((members if wanted is None else members & wanted).to_array())
        return np.frombuffer(b"".join(parts), ID)
