"""VECTOR fields, with exact nearest-neighbour and range search.

BLAS rounds a row's product differently depending on where the row is, which differs between nodes.
So its products only give bounds on the distances. Whatever they leave undecided, and every distance
in a reply, is computed again in double precision and in a fixed order.
"""

from math import sqrt
from typing import Any, Final

import numpy as np

from respkv.search.arguments import invalid, quoted
from respkv.search.index.fields.base import NotIndexable, paced
from respkv.search.index.fields.rows import RowIndex
from respkv.search.index.matching import Condition, Context
from respkv.search.index.ordering import nth_smallest
from respkv.search.index.structures.columns import Array, Column, Memory
from respkv.search.index.structures.matrix import Matrix
from respkv.search.schema import Field, Schema

_ENCODINGS: Final = {
    "FLOAT32": "<f4", "FLOAT64": "<f8", "FLOAT16": "<f2", "BFLOAT16": "<u2",
    "INT8": "i1", "UINT8": "u1",
}  # fmt: skip
_COMPONENT_MAX: Final = 1e36  # a product with a unit vector then fits single precision
_NORM_MIN: Final = 1e-60  # the square of a product of two norms then fits double precision
_UNDERFLOW: Final = 1e-33  # the most that a product loses to underflow
_SAMPLED_ONE_IN: Final = 32
_ADVICE: Final = "add a filter that selects fewer vectors"


class VectorIndex(RowIndex):
    def __init__(self, field: Field, schema: Schema, memory: Memory) -> None:
        super().__init__(field, schema, memory)
        self._encoding = np.dtype(_ENCODINGS[field.data_type])
        self.dtype = np.dtype("f8" if field.data_type == "FLOAT64" else "f4")
        self.matrix = Matrix(memory, field.dimensions, self.dtype)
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

    def of(self, ids: Array) -> Array:
        """Return the exact distances of documents; infinity for those without a vector."""
        rows = self.index.rows_of(self._context, ids)
        return self._least_by_document(ids, rows, self._exact(rows))

    def candidates(self, ids: Array, count: int) -> Array:
        """Return, sorted, a few documents that include the `count` nearest and their ties."""
        rows = self.index.rows_of(self._context, ids)
        if 0 < count < min(len(rows), len(ids)):
            estimates, norms = self._estimates(rows)
            is_multi_valued = self.index.is_multi_valued(self._context)
            if not is_multi_valued and 4 * _SAMPLED_ONE_IN * count < len(rows):
                near = self._near(estimates, norms, count)
                rows, estimates, norms = rows[near], estimates[near], norms[near]
            low, high = self._bounds(estimates, norms)
            if is_multi_valued:
                high = self._least_by_document(ids, rows, high)
            rows = rows[low <= nth_smallest(high, count - 1)]
        return self._context.distinct(self._matrix.owners.values.take(rows if count else rows[:0]))

    def are_within(self, ids: Array, radius: float) -> Array:
        rows = self.index.rows_of(self._context, ids)
        if len(rows):
            low, high = self._bounds(*self._estimates(rows))
            inside = high <= radius
            undecided = (low <= radius) & ~inside
            inside[undecided] = self._exact(rows[undecided]) <= radius
            rows = rows[inside]
        return self._context.contains(self._matrix.owners.values.take(rows), ids)

    def _least_by_document(self, ids: Array, rows: Array, values: Array) -> Array:
        self._context.charge(50 * (len(ids) + len(rows)))
        order, least = ids.argsort(), np.full(len(ids), np.inf)
        owners = self._matrix.owners.values.take(rows)
        np.minimum.at(least, order[self._context.positions(ids[order], owners)], values)
        return least

    def _near(self, estimates: Array, norms: Array, count: int) -> Array:
        """Return positions that include those of the `count` nearest rows, in few passes.

        The nearest of any sample are no nearer than those of all, and the least or the greatest
        norm has the largest error. Both sides of the comparison may have that error.
        """
        error = self._errors(np.array([norms.min(), norms.max()])).max()
        farthest = nth_smallest(estimates[::_SAMPLED_ONE_IN], count - 1)
        return np.flatnonzero(estimates <= farthest + 2 * error)

    def _estimates(self, rows: Array) -> tuple[Array, Array]:
        """Return the approximate distance of each row, and its norm."""
        index, norm = self.index, _norm(self._vector)
        # In place, because allocating an array of this size takes longer than the arithmetic.
        estimates = self._products(rows, (self._vector / -norm).astype(index.dtype)).astype(float)
        norms = _at_rows(index.norms.values, rows)
        if index.field.metric == "COSINE":
            estimates /= norms
            estimates += 1
        elif index.field.metric == "IP":
            estimates *= norm
            estimates += 1
        else:
            estimates *= 2 * norm
            estimates += np.square(norms) + norm * norm
        return estimates, norms

    def _errors(self, norms: Array) -> Array:
        """Return the largest errors of the estimates for rows with these norms."""
        index, norm = self.index, _norm(self._vector)
        rounding = (index.field.dimensions + 8) * (float(np.finfo(index.dtype).eps) + 1e-15)
        errors: Array
        if index.field.metric == "COSINE":
            errors = _UNDERFLOW / norms + rounding
        elif index.field.metric == "IP":
            errors = norms * (norm * rounding) + (norm * _UNDERFLOW + 1e-15)
        else:
            errors = (np.square(norms) + norm * norm) * rounding + norm * _UNDERFLOW
        return errors

    def _bounds(self, estimates: Array, norms: Array) -> tuple[Array, Array]:
        """Return a lower and an upper bound for each distance."""
        errors = self._errors(norms)
        return estimates - errors, np.add(estimates, errors, out=errors)

    def _products(self, rows: Array, unit: Array) -> Array:
        matrix = self._matrix
        read = min(3 * len(rows), matrix.rows.end)  # copying a row first takes three times as long
        self._context.charge(50_000 + 40 * len(rows) + read * (5 + matrix.row_bytes / 12), _ADVICE)
        if read < matrix.rows.end:
            return np.concatenate([batch @ unit for batch in matrix.gather(rows)])
        return _at_rows(matrix.products(unit), rows)

    def _exact(self, rows: Array) -> Array:
        query, metric, parts = self._vector, self.index.field.metric, [np.zeros(0)]
        self._context.charge(len(rows) * (60 + 3 * len(query)), _ADVICE)
        for stored in self._matrix.gather(rows):
            self._context.charge(20_000, _ADVICE)
            batch = stored.astype(np.float64)
            if metric == "L2":
                parts.append(np.square(batch - query).sum(axis=1))
            elif metric == "IP":
                parts.append(1 - (batch * query).sum(axis=1))
            else:
                norms = np.sqrt(_squared_norms(batch) * _squared_norms(query))
                parts.append((1 - (batch * query).sum(axis=1) / norms).clip(0, 2))
        return np.concatenate(parts)


def _at_rows(values: Array, rows: Array) -> Array:
    """Return the values of some rows, whose numbers ascend. Without gaps, that needs no copy."""
    first, last = rows.item(0), rows.item(-1)
    return values[first : last + 1] if last - first + 1 == len(rows) else values.take(rows)


def _squared_norms(vectors: Array) -> Array:
    squares: Array = np.maximum(np.square(vectors).sum(axis=-1), _NORM_MIN**2)
    return squares


class InRadius(Condition):
    def __init__(self, context: Context, distances: Distances, radius: float) -> None:
        self.context, self._distances, self._radius = context, distances, radius
        self.size = len(context.documents) + 1  # the costliest test comes last

    def test(self, ids: Array) -> Array:
        return self._distances.are_within(ids, self._radius)
