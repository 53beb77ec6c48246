"""A copy of vectors with 8 bits a component, which bounds their products with a query.

A scan is bound by memory, so this copy is read four times as fast.
"""

from math import sqrt
from typing import Final

import numkong
import numpy as np
from mypy_extensions import mypyc_attr

from respkv.data.search.index.structures.columns import Array, Column, Memory, joined
from respkv.data.search.index.structures.matrix import BATCH_BYTES, Blocks, Matrix, at_rows

ROW_BYTES: Final = 16  # besides the codes
_ROUNDING: Final = 1e-11  # of the arithmetic here, relative to a product of norms


def _encoded(vectors: Array) -> tuple[Array, Array, float, float]:
    """Return codes and scales; and before scaling, the greatest length of codes and of an error."""
    scales = abs(vectors).max(1) / 127 + 1e-300
    exact = vectors / scales[:, None]
    codes = np.rint(exact)
    exact -= codes
    return codes.astype(np.int8), scales, _longest(codes), _longest(exact)


def _longest(vectors: Array) -> float:
    return sqrt(np.vecdot(vectors, vectors).max()) + 1e-150  # squares may underflow


@mypyc_attr(serializable=True)
class Codes:
    """The rows of a matrix below `end`. New rows are encoded in batches, which is much faster.

    Rows are encoded relative to a centre, since many models give all vectors a common part. Any
    centre gives valid bounds, so it may differ between nodes.
    """

    def __init__(self, memory: Memory, width: int) -> None:
        self.end = 1
        self.centre: Array = np.zeros(0)  # the mean of the first batch
        self.blocks = Blocks(memory, width, np.int8)
        self.scales = Column(memory, np.float64)
        self.along = Column(memory, np.float64)  # each row's product with the centre
        self.length_max = 0.0  # both as from `_encoded`, over all rows so far
        self.error_max = 0.0

    def update(self, matrix: Matrix, row: int) -> None:
        """Note that a row of the matrix has been set."""
        if row < self.end:
            self._encode(matrix, row, row + 1)
        elif (row + 1 - self.end) * matrix.row_bytes >= BATCH_BYTES // 4:
            self._encode(matrix, self.end, row + 1)
            self.end = row + 1

    def _encode(self, matrix: Matrix, start: int, stop: int) -> None:
        vectors = joined(matrix.scan(start, stop)).astype(np.float64)
        if not len(self.centre):
            self.centre = vectors.mean(0)
        vectors -= self.centre
        codes, scales, length, error = _encoded(vectors)
        for row in range(start, stop):
            self.blocks.set(row, codes[row - start])
        self.scales.set_all(start, scales)
        self.along.set_all(start, vectors @ self.centre)
        self.length_max, self.error_max = max(self.length_max, length), max(self.error_max, error)


class CodedQuery:
    """A vector of at most unit length, as a multiple of the centre and an encoded rest."""

    def __init__(self, codes: Codes, vector: Array, error_min: float) -> None:
        centre_length = _longest(codes.centre)
        self._codes = codes
        self._with_centre = float(vector.dot(codes.centre))
        self._share = self._with_centre / centre_length**2
        rest = vector - self._share * codes.centre
        encoded, scales, _, error = _encoded(rest[None])
        self._encoded, self._scale = encoded, float(scales[0])
        # By Cauchy-Schwarz, each side's error counts with the length of the other side.
        self._error = (self._scale * error + _ROUNDING) * codes.length_max
        self._error += _longest(rest) * codes.error_max
        self._error_min = error_min + _ROUNDING * centre_length

    def products(self, rows: Array) -> tuple[Array, Array]:
        """Return the approximate product with each of some rows, and its largest error."""
        codes = self._codes
        scales = at_rows(codes.scales.values, rows)
        products = codes.blocks.products(rows, self._multiply) * scales
        products *= self._scale
        products += self._share * at_rows(codes.along.values, rows)
        products += self._with_centre
        errors = self._error * scales
        errors += self._error_min
        return products, errors

    def _multiply(self, batch: Array) -> Array:
        return np.asarray(numkong.dot(batch, self._encoded)).ravel()
