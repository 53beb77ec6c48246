"""Rows of equal width, of which each document owns any number: vectors, or coordinates."""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

import numpy as np
from mypy_extensions import mypyc_attr
from numpy.typing import DTypeLike

from respkv.data.search.index.structures.columns import (
    Array,
    Column,
    IdPool,
    Memory,
    joined,
    reserve,
)

_BLOCK_BYTES: Final = 4 << 20
BATCH_BYTES: Final = 1 << 18  # a copy of this size stays in the processor's cache
_COPY_FACTOR: Final = 3  # copying a row before it is read takes this many times as long


@mypyc_attr(serializable=True)
class Blocks:
    """Rows by their number. Wherever `rows` is an argument, its numbers ascend."""

    def __init__(self, memory: Memory, width: int, dtype: DTypeLike) -> None:
        self._width = width
        self._dtype = np.dtype(dtype)
        self.row_bytes: int = width * self._dtype.itemsize
        self._block_rows = _BLOCK_BYTES // self.row_bytes
        self._blocks: list[Array] = memory.register([], 1)

    def set(self, row: int, value: Array) -> None:
        """Replace a row, or add the next one."""
        block = row // self._block_rows
        if block == len(self._blocks):
            zeros = reserve(self._block_rows * self._width, self._dtype)
            self._blocks.append(zeros.reshape(-1, self._width))
        self._blocks[block][row % self._block_rows] = value

    def scan(self, start: int, stop: int) -> list[Array]:
        """Return a range of rows, in batches and without copying."""
        size = self._block_rows
        return [
            self._blocks[block][max(start - block * size, 0) : stop - block * size]
            for block in range(start // size, min((stop - 1) // size + 1, len(self._blocks)))
        ]

    def gather(self, rows: Array) -> Iterator[Array]:
        """Yield copies of some rows, in batches."""
        size, batch_rows = self._block_rows, BATCH_BYTES // self.row_bytes
        for start in range(0, len(rows), batch_rows):
            batch = rows[start : start + batch_rows]
            first: int = batch.item(0) // size
            last: int = batch.item(-1) // size
            if first == last:
                yield self._blocks[first].take(batch - first * size if first else batch, 0)
            elif len(batch) < 8 * (last - first):  # instead of several calls for each block
                listed: list[int] = batch.tolist()
                yield np.array([self._blocks[row // size][row % size] for row in listed])
            else:
                ends: list[int] = batch.searchsorted(np.arange(first, last + 2) * size).tolist()
                offsets = batch % size
                for at in range(last + 1 - first):
                    if ends[at] < ends[at + 1]:
                        yield self._blocks[first + at].take(offsets[ends[at] : ends[at + 1]], 0)

    def products(self, rows: Array, multiply: Callable[[Array], Array]) -> Array:
        """Return a number for each of some rows. `multiply` gives those of a batch."""
        first: int = rows.item(0)
        span: int = rows.item(-1) + 1 - first
        if rows_read(rows) < span:
            return joined([multiply(batch) for batch in self.gather(rows)])
        products = joined([multiply(batch) for batch in self.scan(first, first + span)])
        return products if span == len(rows) else products.take(rows - first)


def rows_read(rows: Array) -> int:
    """Return the cost of `Blocks.products`, as a number of adjacent rows."""
    span: int = rows.item(-1) + 1 - rows.item(0)
    return min(_COPY_FACTOR * len(rows), span)


def at_rows(values: Array, rows: Array) -> Array:
    """Return the values of some rows, whose numbers ascend. Without gaps, that needs no copy."""
    first: int = rows.item(0)
    last: int = rows.item(-1)
    return values[first : last + 1] if last - first + 1 == len(rows) else values.take(rows)


class Matrix(Blocks):
    def __init__(self, memory: Memory, width: int, dtype: DTypeLike, other_bytes: int = 0) -> None:
        """`other_bytes` is the memory that a row takes elsewhere."""
        super().__init__(memory, width, dtype)
        self._memory = memory
        self._counted_bytes = self.row_bytes + 12 + other_bytes
        self.rows = IdPool()
        self.owners = Column(memory, np.uint32)  # 0 for an unused row
        self.first_rows = Column(memory, np.uint32)  # by document
        self._next_rows = Column(memory, np.uint32)  # of the same document

    def add(self, document: int, values: Iterable[Array]) -> list[int]:
        rows = [0]
        for value in values:
            row = self.rows.allocate()
            self.set(row, value)
            self.owners.set(row, document)
            self._next_rows.set(row, rows[-1])
            rows.append(row)
        self.first_rows.set(document, rows[-1])
        self._memory.used += (len(rows) - 1) * self._counted_bytes
        return rows[1:]

    def remove(self, document: int) -> None:
        row: int = self.first_rows.values.item(document)
        while row:
            self.owners.values[row] = 0
            self.rows.release(row)
            self._memory.used -= self._counted_bytes
            row = self._next_rows.values.item(row)
