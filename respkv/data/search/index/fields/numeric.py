"""NUMERIC fields."""

from array import array
from collections.abc import Callable
from math import isnan, nan
from typing import Any

import numpy as np

from respkv.data.search.aggregation.stored import Stored
from respkv.data.search.arguments import number_or_nan
from respkv.data.search.index.fields.base import (
    FieldIndex,
    FirstValues,
    Loader,
    NotIndexable,
    paced,
)
from respkv.data.search.index.matching import Condition, Context
from respkv.data.search.index.ordering import Criterion
from respkv.data.search.index.structures.columns import (
    BYTES_OVERHEAD,
    Array,
    Column,
    Memory,
    ObjectColumn,
)
from respkv.data.search.index.structures.sorted_numbers import SortedNumbers
from respkv.data.search.query.tree import Range
from respkv.data.search.schema import Field, Schema


class NumericIndex(FieldIndex[list[float]]):
    def __init__(self, field: Field, schema: Schema, memory: Memory) -> None:
        super().__init__(field, schema, memory)
        self.sorted = SortedNumbers(memory)
        self.first = Column(memory, np.float64)  # NaN for none
        self._others = ObjectColumn(memory, b"")
        self.multi_valued = 0  # the number of such documents

    def parse(self, values: list[Any]) -> list[float]:
        return list({_number(value): None for value in paced(values)})

    def add(self, document: int, parsed: list[float]) -> None:
        self.first.set(document, parsed[0] if parsed else nan)
        for value in paced(parsed):
            self.sorted.add(value, document)
        if len(parsed) > 1:
            self._others.set(document, array("d", parsed[1:]).tobytes())
            self.multi_valued += 1
            self._memory.used += BYTES_OVERHEAD + 8 * len(parsed)

    def remove(self, document: int) -> None:
        if not isnan(first := self.first.values.item(document)):
            self.sorted.remove(first, document)
        if self.multi_valued and (others := self._others.get(document)):
            for value in paced(array("d", others)):
                self.sorted.remove(value, document)
            self._others.set(document, b"")
            self.multi_valued -= 1
            self._memory.used -= BYTES_OVERHEAD + 8 + len(others)

    def first_values(self, ids: Array) -> FirstValues:
        return stored_numbers(self.first.values.take(ids), np.isnan)

    def criteria(self, context: Context, load: Loader) -> list[Criterion]:
        return [self.first.values.take]

    def sort_keys(self, context: Context, load: Loader, ids: Array) -> list[Any]:
        numbers: list[float] = self.first.values.take(ids).tolist()
        return numbers


def stored_numbers(numbers: Array, is_null: Callable[[Array], Array]) -> FirstValues:
    """Return numbers as the values of rows."""
    return lambda places: _stored(numbers[places], is_null)


def _stored(numbers: Array, is_null: Callable[[Array], Array]) -> list[Any]:
    values: list[Any] = list(map(Stored, numbers.tolist()))
    for at in is_null(numbers).nonzero()[0].tolist():
        values[at] = None
    return values


def _number(value: Any) -> float:
    if type(value) is float or (type(value) is int and value.bit_length() < 1024):
        return float(value)
    if isinstance(value, bytes) and not isnan(number := number_or_nan(value)):
        return number
    raise NotIndexable("expected a number")


class InRange(Condition):
    def __init__(self, context: Context, index: NumericIndex, node: Range) -> None:
        self.context, self._index, self._node = context, index, node
        self._span, self.size = index.sorted.span(node.low, node.high)

    def matches(self) -> Array:
        ids = self._index.sorted.documents(self._span)
        self.context.charge(4 * len(ids))
        return self.context.distinct(ids) if self._index.multi_valued else ids

    def test(self, ids: Array) -> Array:
        if self._index.multi_valued:
            return self.context.contains(self._index.sorted.documents(self._span), ids)
        self.context.charge(6 * len(ids))
        values = self._index.first.values.take(ids)
        return (values >= self._node.low) & (values <= self._node.high)
