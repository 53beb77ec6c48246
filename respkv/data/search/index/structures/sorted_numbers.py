"""Pairs of a number and a document, sorted, in a B-tree of two levels.

The leaves are packed arrays: a pair takes 12 bytes, and a range is read with one copy a leaf.
"""

from array import array
from bisect import bisect_left, bisect_right
from math import inf
from typing import Final

import numpy as np
from mypy_extensions import mypyc_attr

from respkv.data.search.index.structures.columns import Array, Memory

LEAF_MAX: Final = 1024
_PAIR_BYTES: Final = 15
Span = tuple[int, int, int, int]  # the first leaf and an offset in it, then the same for the end


@mypyc_attr(serializable=True)
class SortedNumbers:
    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self._bounds: list[tuple[float, float]] = []  # between adjacent leaves
        self._values = memory.register([array("d")], 256)
        self._documents = memory.register([array("I")], 256)

    def _locate(self, value: float, document: int) -> tuple[int, int]:
        leaf = bisect_right(self._bounds, (value, document))
        start = bisect_left(self._values[leaf], value)
        stop = bisect_right(self._values[leaf], value, start)
        return leaf, bisect_left(self._documents[leaf], document, start, stop)

    def add(self, value: float, document: int) -> None:
        leaf, at = self._locate(value, document)
        values, documents = self._values[leaf], self._documents[leaf]
        values.insert(at, value)
        documents.insert(at, document)
        self._memory.used += _PAIR_BYTES
        if len(values) > LEAF_MAX:
            half = LEAF_MAX // 2
            self._bounds.insert(leaf, (values[half], documents[half]))
            self._values[leaf : leaf + 1] = values[:half], values[half:]
            self._documents[leaf : leaf + 1] = documents[:half], documents[half:]

    def remove(self, value: float, document: int) -> None:
        leaf, at = self._locate(value, document)
        values, documents = self._values[leaf], self._documents[leaf]
        del values[at], documents[at]
        self._memory.used -= _PAIR_BYTES
        if not values and self._bounds:
            del self._values[leaf], self._documents[leaf], self._bounds[max(leaf - 1, 0)]
        elif len(values).bit_count() == 1:  # deleting single items never shrinks an array
            self._values[leaf], self._documents[leaf] = values[:], documents[:]
            self._merge(leaf)

    def _merge(self, leaf: int) -> None:
        """Join a leaf with a neighbour if together they fill at most half a leaf."""
        for left in range(max(leaf - 1, 0), min(leaf + 1, len(self._bounds))):
            if len(self._values[left]) + len(self._values[left + 1]) <= LEAF_MAX // 2:
                self._values[left] += self._values.pop(left + 1)
                self._documents[left] += self._documents.pop(left + 1)
                del self._bounds[left]
                return

    def span(self, low: float, high: float) -> tuple[Span, int]:
        """Return where the values from `low` to `high` are, and roughly how many."""
        if low > high:
            return (0, 0, 0, 0), 0
        first = bisect_right(self._bounds, (low, 0))
        last = bisect_right(self._bounds, (high, inf), first)
        start, stop = bisect_left(self._values[first], low), bisect_right(self._values[last], high)
        return (first, start, last, stop), (last - first) * len(self._values[first]) + stop - start

    def documents(self, span: Span) -> Array:
        first, start, last, stop = span
        parts = self._documents[first : last + 1]
        parts[-1] = parts[-1][:stop]
        parts[0] = parts[0][start:]
        return np.frombuffer(b"".join(parts), np.uint32)
