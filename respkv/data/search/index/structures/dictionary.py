"""Sorted strings with an integer ID each: the keys of an index, or the terms of a field."""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import Final

import numpy as np
from mypy_extensions import mypyc_attr

from respkv.data.search.index.structures.columns import (
    BYTES_OVERHEAD,
    ID,
    Array,
    Column,
    IdPool,
    Memory,
    ObjectColumn,
    ascending,
)

LEAF_MAX: Final = 128
_LISTED_PER_SORTED: Final = 32  # listing this many IDs takes as long as sorting one string
_ENTRY_BYTES: Final = BYTES_OVERHEAD + 30


@mypyc_attr(serializable=True)
class Dictionary:
    """A B-tree of two levels, which also knows the leaf of each ID and the order of its leaves.

    So numpy can order any IDs to within one leaf, without looking at a string.
    """

    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self.ids = IdPool()
        self.strings = ObjectColumn(memory, b"")
        self._bounds: list[bytes] = memory.register([], 4096)  # between adjacent leaves
        self._leaves: list[list[bytes]] = memory.register([[]], 32)
        self._leaf_entries = memory.register([array("I")], 1024)  # the IDs of each leaf's strings
        self._leaf_ids = IdPool()
        self._leaf_order = array("I", [self._leaf_ids.allocate()])
        self._leaf_of = Column(memory, np.uint32)
        self._leaf_ranks: Array | None = None  # the inverse of `_leaf_order`, built on demand

    def find(self, string: bytes) -> int:
        """Return a string's ID, or 0."""
        rank = bisect_right(self._bounds, string)
        leaf = self._leaves[rank]
        at = bisect_left(leaf, string)
        return self._leaf_entries[rank][at] if at < len(leaf) and leaf[at] == string else 0

    def add(self, string: bytes) -> int:
        """Add a string that is absent, and return its ID."""
        rank = bisect_right(self._bounds, string)
        leaf = self._leaves[rank]
        at, entry = bisect_left(leaf, string), self.ids.allocate()
        leaf.insert(at, string)
        self._leaf_entries[rank].insert(at, entry)
        self.strings.set(entry, string)
        self._leaf_of.set(entry, self._leaf_order[rank])
        self._memory.used += _ENTRY_BYTES + len(string)
        if len(leaf) > LEAF_MAX:
            self._split(rank)
        return entry

    def _split(self, rank: int) -> None:
        leaf, entries, half = self._leaves[rank], self._leaf_entries[rank], LEAF_MAX // 2
        self._bounds.insert(rank, leaf[half])
        self._leaves[rank : rank + 1] = leaf[:half], leaf[half:]
        self._leaf_entries[rank : rank + 1] = entries[:half], entries[half:]
        self._leaf_order.insert(rank + 1, self._leaf_ids.allocate())
        self._leaf_of.values[entries[half:]] = self._leaf_order[rank + 1]
        self._leaf_ranks = None

    def remove(self, entry: int) -> None:
        string = self.strings.get(entry)
        rank = bisect_right(self._bounds, string)
        leaf = self._leaves[rank]
        at = bisect_left(leaf, string)
        del leaf[at], self._leaf_entries[rank][at]
        self.strings.set(entry, b"")
        self.ids.release(entry)
        self._memory.used -= _ENTRY_BYTES + len(string)
        if not leaf and self._bounds:
            del self._leaves[rank], self._leaf_entries[rank], self._bounds[max(rank - 1, 0)]
            self._leaf_ids.release(self._leaf_order.pop(rank))
        elif len(leaf) <= LEAF_MAX // 4:
            self._merge(rank)

    def _merge(self, rank: int) -> None:
        """Join a leaf with a neighbour if together they fill at most half a leaf."""
        leaves, entries = self._leaves, self._leaf_entries
        for left in range(max(rank - 1, 0), min(rank + 1, len(self._bounds))):
            if len(leaves[left]) + len(leaves[left + 1]) <= LEAF_MAX // 2:
                self._leaf_of.values[entries[left + 1]] = self._leaf_order[left]
                leaves[left] += leaves.pop(left + 1)
                entries[left] += entries.pop(left + 1)
                del self._bounds[left]
                self._leaf_ids.release(self._leaf_order.pop(left + 1))
                return

    def with_prefix(self, prefix: bytes) -> Iterator[tuple[list[bytes], array[int]]]:
        """Yield the strings that start with `prefix`, and their IDs, in order and in batches."""
        end = prefix.rstrip(b"\xff")  # becomes the least string above all those, if there is one
        end = end and end[:-1] + bytes([end[-1] + 1])
        for rank in range(bisect_right(self._bounds, prefix), len(self._leaves)):
            leaf = self._leaves[rank]
            start = bisect_left(leaf, prefix)
            stop = bisect_left(leaf, end, start) if end else len(leaf)
            yield leaf[start:stop], self._leaf_entries[rank][start:stop]
            if stop < len(leaf):
                return

    def coarse_ranks(self, entries: Array) -> Array:
        """Return numbers that order the IDs' strings, except that those of one leaf are equal."""
        if self._leaf_ranks is None:
            self._leaf_ranks = np.zeros(self._leaf_ids.end, np.int32)
            self._leaf_ranks[self._leaf_order] = np.arange(len(self._leaf_order))
        return self._leaf_ranks.take(self._leaf_of.values.take(entries))

    def has_cheap_order(self, entries: Array) -> bool:
        """Return whether these are so many that `exact_ranks` compares no strings."""
        return _LISTED_PER_SORTED * len(entries) >= len(self.ids)

    def exact_ranks(self, entries: Array) -> Array:
        """Return numbers that order the IDs' strings."""
        if self.has_cheap_order(entries):
            ordered = np.frombuffer(b"".join(self._leaf_entries), ID)
        else:
            ordered = distinct(entries)
            ordered = ordered[self.order_of(ordered.tolist())]
        ranks = np.zeros(self.ids.end, np.int32)
        ranks[ordered] = np.arange(len(ordered))
        return ranks.take(entries)

    def order_of(self, entries: list[int]) -> list[int]:
        """Return the positions in a list of IDs, in the order of their strings."""
        return sorted(range(len(entries)), key=self.strings.take(entries).__getitem__)


def distinct(ids: Array) -> Array:
    """Return the distinct IDs, sorted. `np.unique` hashes, which takes many times as long."""
    if len(ids) < 2:
        return ids
    ids, is_first = ascending(ids), np.empty(len(ids), bool)
    is_first[0] = True
    np.not_equal(ids[1:], ids[:-1], is_first[1:])
    firsts: Array = ids[is_first]
    return firsts
