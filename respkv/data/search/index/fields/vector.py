"""VECTOR fields, with exact nearest-neighbour and range search.

BLAS rounds a row's product differently depending on where the row is, which differs between nodes.
So its products only give bounds on the distances, and so do the `Codes` that a long scan reads
first. Whatever they leave undecided, and every distance in a reply, is computed again in double
precision and in a fixed order.
"""

from collections.abc import Iterator
from functools import partial
from math import inf, sqrt
from typing import Any, Final

import numpy as np

from respkv.data.search.arguments import invalid, quoted
from respkv.data.search.index.fields.base import NotIndexable, paced
from respkv.data.search.index.fields.rows import RowIndex
from respkv.data.search.index.matching import Condition, Context
from respkv.data.search.index.ordering import nth_smallest
from respkv.data.search.index.structures.codes import ROW_BYTES, CodedQuery, Codes
from respkv.data.search.index.structures.columns import NO_IDS, Array, Column, Memory, joined
from respkv.data.search.index.structures.matrix import Matrix, at_rows, rows_read
from respkv.data.search.schema import Field, Schema

Bounds = tuple[Array, Array, Array]  # rows, their approximate distances, and the largest errors

_ENCODINGS: Final = {
    "FLOAT32": "<f4", "FLOAT64": "<f8", "FLOAT16": "<f2", "BFLOAT16": "<u2",
    "INT8": "i1", "UINT8": "u1",
}  # fmt: skip
_COMPONENT_MAX: Final = 1e36  # a product with a unit vector then fits single precision
_NORM_MIN: Final = 1e-60  # the square of a product of two norms then fits double precision
_UNDERFLOW: Final = 1e-33  # the most that a product loses to underflow
_SQUARE_MIN: Final = _NORM_MIN**2
_CODED_DIMENSIONS_MIN: Final = 64  # with fewer, reading the vectors is not the main cost
_CODED_BYTES: Final = 2 << 20  # a shorter scan does not repay encoding the query
_CODED_ONE_IN: Final = 32  # of the vectors; for more results, codes would exclude too few
_PART_BYTES: Final = 4 << 20  # are scanned in 0.2 to 0.4 ms
_ROW_OVERHEAD_BYTES: Final = 100  # the arithmetic for a row takes as long as reading this much
_sum: Final = np.add.reduce
_ADVICE: Final = "add a filter that selects fewer vectors"


class VectorIndex(RowIndex):
    def __init__(self, field: Field, schema: Schema, memory: Memory) -> None:
        super().__init__(field, schema, memory)
        self._encoding = np.dtype(_ENCODINGS[field.data_type])
        self.dtype = np.dtype("f8" if field.data_type == "FLOAT64" else "f4")
        width = field.dimensions
        self.rounding = (width + 8) * (float(np.finfo(self.dtype).eps) + 1e-15)  # of a product
        self.codes = Codes(memory, width) if width >= _CODED_DIMENSIONS_MIN else None
        coded_bytes = 0 if self.codes is None else width + ROW_BYTES
        self.matrix = Matrix(memory, width, self.dtype, coded_bytes)
        self.norms = Column(memory, np.float64)  # by row

    def _is_several(self, found: Any) -> bool:
        return isinstance(found, list) and (not found or isinstance(found[0], list))

    def parse(self, values: list[Any]) -> list[Array]:
        with np.errstate(all="ignore"):
            return [self._vector(value) for value in paced(values)]

    def _vector(self, value: Any) -> Array:
        encoded = self._from_bytes(value) if isinstance(value, bytes) else self._from_json(value)
        if self.field.data_type == "BFLOAT16":
            encoded = (encoded.astype(np.uint32) << 16).view(np.float32)
        vector = encoded.astype(np.float64)
        if not (vector.dot(vector) <= _COMPONENT_MAX or abs(vector).max() <= _COMPONENT_MAX):
            raise NotIndexable(f"a component is NaN, infinite or beyond {_COMPONENT_MAX}")
        return vector

    def _from_bytes(self, value: bytes) -> Array:
        size = self.field.dimensions * self._encoding.itemsize
        if len(value) != size:
            raise NotIndexable(
                f"the vector's size is {len(value)} bytes, but {self.field.dimensions} "
                f"dimensions of {self.field.data_type} need {size}"
            )
        return np.frombuffer(value, self._encoding)

    def _from_json(self, value: Any) -> Array:
        count = self.field.dimensions
        if type(value) is not list or len(value) != count or set(map(type, value)) - {int, float}:
            raise NotIndexable(f"expected an array of {count} numbers")
        numbers = np.array(value, np.float64)
        if self.field.data_type == "BFLOAT16":
            bits = numbers.astype(np.float32).view(np.uint32)
            return (bits + 0x7FFF + (bits >> 16 & 1)) >> 16  # rounds to even
        encoded = numbers.astype(self._encoding)
        if self._encoding.kind != "f" and (encoded != numbers).any():
            raise NotIndexable(f"a component does not fit {self.field.data_type}")
        return encoded

    def add(self, document: int, parsed: list[Array]) -> None:
        rows = self.matrix.add(document, paced(parsed))
        for row, vector in zip(rows, paced(parsed), strict=True):
            self.norms.set(row, _norm(vector))
            if self.codes is not None:
                self.codes.update(self.matrix, row)


def _norm(vector: Array) -> float:
    return max(sqrt(vector.dot(vector)), _NORM_MIN)


class Distances:
    """The distances from a query's vector. That of a document is the least of its vectors'."""

    def __init__(self, context: Context, index: VectorIndex, encoded: bytes) -> None:
        self._context, self.index, self._matrix = context, index, index.matrix
        context.charge(20_000 + 20 * index.field.dimensions)
        try:
            self._vector = index.parse([encoded])[0]
        except NotIndexable as error:
            raise invalid(f"invalid query vector for {quoted(index.field.name)}: {error}") from None
        self._norm = _norm(self._vector)
        self._is_multi_valued = index.is_multi_valued(context)

    def of(self, ids: Array) -> Array:
        """Return the exact distances of documents; infinity for those without a vector."""
        rows = self.index.rows_of(self._context, ids)
        return self._least_by_document(ids, rows, self._exact(rows))

    def nearest(self, ids: Array, count: int) -> tuple[Array, Array]:
        """Return, sorted, a few documents that include the `count` nearest and their ties.

        The second array has their distances. It may overstate those of the others.
        """
        rows = self.index.rows_of(self._context, ids) if count else NO_IDS
        if count < len(ids):
            if _CODED_ONE_IN * count < len(rows) and self._codes_pay(rows):
                rows = self._near(self._coded_bounds(rows), count)
            if count < len(rows):
                rows = self._near(self._bounds(rows), count)
        return self._by_document(rows, self._exact(rows))

    def within(self, ids: Array, radius: float) -> Array:
        """Return the documents that have a vector within a distance."""
        rows = self.index.rows_of(self._context, ids)
        inside: list[Array] = []
        if self._codes_pay(rows):
            rows = _undecided(self._coded_bounds(rows), radius, inside)
        rows = _undecided(self._bounds(rows), radius, inside)
        inside.append(rows[self._exact(rows) <= radius] if len(rows) else rows)
        owners = self._matrix.owners.values.take(joined(inside))
        return self._context.distinct(owners) if self._is_multi_valued else owners

    def _by_document(self, rows: Array, values: Array) -> tuple[Array, Array]:
        """Return the sorted owners of some rows, and the least value of each."""
        owners = self._matrix.owners.values.take(rows)
        if self._is_multi_valued:
            ids = self._context.distinct(owners)
            return ids, self._least_by_document(ids, rows, values)
        if len(owners) < 2:
            return owners, values
        self._context.charge(50 * len(rows))
        order = owners.argsort()
        return owners[order], values[order]

    def _least_by_document(self, ids: Array, rows: Array, values: Array) -> Array:
        self._context.charge(50 * (len(ids) + len(rows)))
        order, least = ids.argsort(), np.full(len(ids), np.inf)
        owners = self._matrix.owners.values.take(rows)
        np.minimum.at(least, order[self._context.positions(ids[order], owners)], values)
        return least

    def _near(self, parts: Iterator[Bounds], count: int) -> Array:
        """Return the rows that may be those of the `count` nearest documents."""
        limit = inf  # so many documents are at most this far
        best, highest = NO_IDS, NO_IDS  # the rows that may prove that, and their upper bounds
        seen: list[tuple[Array, Array]] = []
        for rows, estimates, errors in parts:
            low = estimates - errors
            if seen:
                near = (low <= limit).nonzero()[0]
                rows, low, high = rows[near], low[near], estimates[near] + errors[near]
                old, new = highest <= limit, high < limit
                best, highest = joined([best[old], rows[new]]), joined([highest[old], high[new]])
            else:
                best, highest = rows, estimates + errors
            least = self._by_document(best, highest)[1] if self._is_multi_valued else highest
            if len(least) >= count:
                limit = nth_smallest(least, count - 1)
            seen.append((rows, low))
        return joined([rows[low <= limit] for rows, low in seen])

    def _parts(self, rows: Array, row_bytes: int) -> Iterator[Array]:
        """Divide the rows of a scan, so that the search can pause in it."""
        if not len(rows):
            return
        count = 1 + rows_read(rows) * (row_bytes + _ROW_OVERHEAD_BYTES) // _PART_BYTES
        size = -(-len(rows) // count)
        for start in range(0, len(rows), size):
            part = rows[start : start + size]
            work = 50_000 + 15 * len(part) + rows_read(part) * (5 + row_bytes / 12)
            self._context.charge(work, _ADVICE)
            yield part

    def _bounds(self, rows: Array) -> Iterator[Bounds]:
        unit = (self._vector / -self._norm).astype(self.index.dtype)
        for part in self._parts(rows, self._matrix.row_bytes):
            products = self._matrix.products(part, partial(_times, unit))
            yield self._scaled(part, products.astype(np.float64), _UNDERFLOW)

    def _codes_pay(self, rows: Array) -> bool:
        return self.index.codes is not None and len(rows) * self._matrix.row_bytes > _CODED_BYTES

    def _coded_bounds(self, rows: Array) -> Iterator[Bounds]:
        """Like `_bounds`, but faster and wider."""
        codes = self.index.codes
        assert codes is not None
        query = CodedQuery(codes, self._vector / -self._norm, _UNDERFLOW)
        encoded = int(rows.searchsorted(codes.end))
        for part in self._parts(rows[:encoded], codes.blocks.row_bytes):
            products, errors = query.products(part)
            yield self._scaled(part, products, errors)
        yield from self._bounds(rows[encoded:])

    def _scaled(self, rows: Array, estimates: Array, errors: Any) -> Bounds:
        """Turn products with the query's negative unit vector, and their errors, into bounds."""
        index, norm = self.index, self._norm
        norms = at_rows(index.norms.values, rows)
        if index.field.metric == "COSINE":
            estimates /= norms
            estimates += 1.0
            errors = errors / norms + index.rounding
        elif index.field.metric == "IP":
            estimates *= norm
            estimates += 1.0
            errors = norms * (norm * index.rounding) + (norm * errors + 1e-15)
        else:
            squares = np.square(norms) + norm * norm
            estimates *= 2 * norm
            estimates += squares
            errors = squares * index.rounding + 2 * norm * errors
        return rows, estimates, errors

    def _exact(self, rows: Array) -> Array:
        if not len(rows):
            return np.zeros(0)
        query, metric, parts = self._vector, self.index.field.metric, []
        for stored in self._matrix.gather(rows):
            self._context.charge(20_000 + len(stored) * (60 + 3 * len(query)), _ADVICE)
            batch = stored.astype(np.float64)
            if metric == "L2":
                batch -= query
                parts.append(_sum(np.square(batch), 1))
            elif metric == "IP":
                parts.append(1.0 - _sum(batch * query, 1))
            else:
                squares = np.maximum(_sum(np.square(batch), 1), _SQUARE_MIN)
                squares *= max(float(_sum(np.square(query))), _SQUARE_MIN)
                distances = 1.0 - _sum(batch * query, 1) / np.sqrt(squares)
                parts.append(np.minimum(np.maximum(distances, 0.0), 2.0))
        return joined(parts)


def _times(vector: Array, batch: Array) -> Array:
    products: Array = batch.dot(vector)
    return products


def _undecided(parts: Iterator[Bounds], radius: float, inside: list[Array]) -> Array:
    """Add the rows that are certainly within a distance to `inside`; return those that may be."""
    undecided = []
    for rows, estimates, errors in parts:
        near = (estimates - errors <= radius).nonzero()[0]
        if len(near):
            rows, is_inside = rows[near], estimates[near] + errors[near] <= radius
            inside.append(rows[is_inside])
            undecided.append(rows[~is_inside])
    return joined(undecided) if undecided else NO_IDS


class InRadius(Condition):
    def __init__(self, context: Context, distances: Distances, radius: float) -> None:
        self.context, self._distances, self._radius = context, distances, radius
        self.size = len(context.documents) + 1  # the costliest test comes last

    def filter(self, ids: Array) -> Array:
        return self._distances.within(ids, self._radius)

    def test(self, ids: Array) -> Array:
        return self.context.contains(self.filter(ids), ids)
