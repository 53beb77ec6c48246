"""Rows of equal width, of which each document owns any number: vectors, or coordinates."""

from collections.abc import Iterable, Iterator
from typing import Final

import numpy as np
from numpy.typing import DTypeLike

from respkv.search.index.structures.columns import Array, Column, IdPool, Memory, reserve

_BLOCK_BYTES: Final = 4 << 20
_BATCH_BYTES: Final = 1 << 18  # a copy of this size stays in the processor's cache
_STREAMS: Final = 8
# Shorter rows do not repay the additional calls of BLAS, and a row that fills a page is a stream.
_STREAMED_ROW_BYTES: Final = range(512, 4_096)


class Matrix:
    def __init__(self, memory: Memory, width: int, dtype: DTypeLike) -> None:
        self._memory = memory
        self._width = width
        self._dtype = np.dtype(dtype)
        self.row_bytes = width * self._dtype.itemsize
        self._block_rows = _BLOCK_BYTES // self.row_bytes
        self._blocks: list[Array] = memory.register([], 1)
        self.rows = IdPool()
        self.owners = Column(memory, np.uint32)  # 0 for an unused row
        self.first_rows = Column(memory, np.uint32)  # by document
        self._next_rows = Column(memory, np.uint32)  # of the same document

    def add(self, document: int, values: Iterable[Array]) -> list[int]:
        rows = [0]
        for value in values:
            row = self.rows.allocate()
            block, at = divmod(row, self._block_rows)
            if block == len(self._blocks):
                zeros = reserve(self._block_rows * self._width, self._dtype)
                self._blocks.append(zeros.reshape(-1, self._width))
            self._blocks[block][at] = value
            self.owners.set(row, document)
            self._next_rows.set(row, rows[-1])
            rows.append(row)
        self.first_rows.set(document, rows[-1])
        self._memory.used += (len(rows) - 1) * (self.row_bytes + 12)
        return rows[1:]

    def remove(self, document: int) -> None:
        row = self.first_rows.values.item(document)
        while row:
            self.owners.values[row] = 0
            self.rows.release(row)
            self._memory.used -= self.row_bytes + 12
            row = self._next_rows.values.item(row)

    def scan(self) -> Iterator[Array]:
        """Yield all rows, also the unused ones, in batches and without copying."""
        for number, block in enumerate(self._blocks):
            yield block[: self.rows.end - number * self._block_rows]

    def products(self, vector: Array) -> Array:
        """Return the product of each row, also of the unused ones, with a vector.

        Memory sets the pace. BLAS reads several rows at once, and the processor prefetches them
        faster if each continues a sequential stream than if they are neighbours.
        """
        products, start = np.empty(self.rows.end, self._dtype), 0
        for block in self.scan():
            out = products[start : start + len(block)]
            start += len(block)
            streamed = 0
            if self.row_bytes in _STREAMED_ROW_BYTES and len(block) == self._block_rows:
                streamed = len(block) // _STREAMS * _STREAMS
                groups = block[:streamed].reshape(_STREAMS, -1, self._width).swapaxes(0, 1)
                np.matmul(groups, vector, out=out[:streamed].reshape(_STREAMS, -1).T)
            np.matmul(block[streamed:], vector, out=out[streamed:])
        return products

    def gather(self, rows: Array) -> Iterator[Array]:
        """Yield copies of some rows, whose numbers ascend, in batches."""
        start, batch_rows = 0, _BATCH_BYTES // self.row_bytes
        if 0 < len(rows) <= min(len(self._blocks), batch_rows):  # instead of a batch for each
            places = [divmod(row, self._block_rows) for row in rows.tolist()]
            yield np.array([self._blocks[block][at] for block, at in places])
            return
        while start < len(rows):
            block = rows.item(start) // self._block_rows
            offsets = rows[start : start + batch_rows] - block * self._block_rows
            offsets = offsets[offsets < self._block_rows]
            yield self._blocks[block].take(offsets, axis=0)
            start += len(offsets)
