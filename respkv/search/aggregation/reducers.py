"""The reducers of GROUPBY. Each gets the values of one group in order, without nulls."""

import math
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from sortedcontainers import SortedList

from respkv.search.aggregation.rows import Held, Row
from respkv.search.aggregation.values import Value, as_number, size_of_value, sort_key
from respkv.search.arguments import (
    Arguments,
    invalid,
    parse_amount,
    parse_count,
    quoted,
    unsupported,
)

SAMPLE_MAX: Final = 1_000


class Reducer:
    """The state for one group. This class is COUNT."""

    def __init__(self, field: bytes, held: Held) -> None:
        self._field, self._held = field, held
        self._count = 0

    def add(self, row: Row) -> None:
        self._count += 1

    def result(self) -> Value:
        return float(self._count)


class _Statistic(Reducer):
    """Values that are not numbers do not count. The variance is by Welford's method."""

    def __init__(self, name: str, field: bytes, held: Held) -> None:
        super().__init__(field, held)
        self._name = name
        self._sum = self._mean = self._squares = 0.0
        self._low, self._high = math.inf, -math.inf

    def add(self, row: Row) -> None:
        if (number := as_number(row.get(self._field))) is not None:
            self._count += 1
            self._sum += number
            self._low, self._high = min(self._low, number), max(self._high, number)
            distance = number - self._mean
            self._mean += distance / self._count
            self._squares += distance * (number - self._mean)

    def result(self) -> Value:
        if self._name == "STDDEV":
            return math.sqrt(abs(self._squares) / max(self._count - 1, 1))
        mean = self._sum / self._count if self._count else math.nan
        return {"SUM": self._sum, "AVG": mean, "MIN": self._low, "MAX": self._high}[self._name]


class _Distinct(Reducer):
    def __init__(self, finish: Callable[[Any], Value], field: bytes, held: Held) -> None:
        super().__init__(field, held)
        self._finish = finish
        self._values: dict[Value, None] = {}

    def add(self, row: Row) -> None:
        value = row.get(self._field)
        for each in value if isinstance(value, tuple) else (value,):
            if each is not None and each not in self._values:
                self._held.add(size_of_value(each))
                self._values[each] = None

    def result(self) -> Value:
        return self._finish(self._values)


class _Quantile(Reducer):
    def __init__(self, share: float, field: bytes, held: Held) -> None:
        super().__init__(field, held)
        self._share = share
        self._numbers = SortedList()  # sorting them at the end would be one long step

    def add(self, row: Row) -> None:
        number = as_number(row.get(self._field))
        if number is not None and not math.isnan(number):
            self._held.add(size_of_value(number))
            self._numbers.add(number)

    def result(self) -> Value:
        rank = max(math.ceil(self._share * len(self._numbers)) - 1, 0)
        return self._numbers[rank] if self._numbers else math.nan


class _Sample(Reducer):
    """Takes evenly spaced values, so that every node gives the same reply."""

    def __init__(self, size: int, field: bytes, held: Held) -> None:
        super().__init__(field, held)
        self._size = size
        self._values: list[Value] = []

    def add(self, row: Row) -> None:
        if (value := row.get(self._field)) is not None:
            self._held.add(size_of_value(value))
            self._values.append(value)

    def result(self) -> Value:
        values, size = self._values, min(self._size, len(self._values))
        return tuple([values[at * len(values) // size] for at in range(size)])


class _First(Reducer):
    def __init__(self, by: bytes | None, is_descending: bool, field: bytes, held: Held) -> None:
        super().__init__(field, held)
        self._by, self._is_descending = by, is_descending
        self._value: Value = None
        self._rank: Any = None
        self._size = 2 * size_of_value(None)  # which the group has counted

    def add(self, row: Row) -> None:
        by = None if self._by is None else row.get(self._by)
        rank = None if by is None else sort_key(by)
        is_better = rank is not None and (
            self._rank is None or (rank > self._rank if self._is_descending else rank < self._rank)
        )
        if is_better or not self._count:
            self._value, self._rank = row.get(self._field), rank
            size = size_of_value(self._value) + size_of_value(by)
            self._held.add(size - self._size)
            self._size = size
        self._count += 1

    def result(self) -> Value:
        return self._value


NewReducer = Callable[[Held], Reducer]


def parse_reducer(name: str, items: list[bytes]) -> tuple[NewReducer, list[bytes]]:
    """Return what makes a group's reducer, and the fields that it reads."""
    if name == "COUNT":
        if items:
            raise invalid("REDUCE COUNT takes no arguments")
        return partial(Reducer, b""), []
    arguments = Arguments(items)
    fields = [arguments.take(name).removeprefix(b"@")]
    new: Callable[[bytes, Held], Reducer]
    if name in ("SUM", "AVG", "MIN", "MAX", "STDDEV"):
        new = partial(_Statistic, name)
    elif name in ("COUNT_DISTINCT", "COUNT_DISTINCTISH"):
        new = partial(_Distinct, lambda values: float(len(values)))
    elif name == "TOLIST":
        new = partial(_Distinct, tuple)
    elif name == "QUANTILE":
        new = partial(_Quantile, parse_amount(arguments.take(name), name, 1))
    elif name == "RANDOM_SAMPLE":
        new = partial(_Sample, parse_count(arguments.take(name), name, 0, SAMPLE_MAX))
    elif name == "FIRST_VALUE":
        by = arguments.take("BY").removeprefix(b"@") if arguments.accept(b"BY") else None
        fields += [] if by is None else [by]
        new = partial(_First, by, not arguments.accept(b"ASC") and arguments.accept(b"DESC"))
    else:
        raise unsupported(f"the reducer {quoted(name)}")
    if arguments.remaining:
        raise invalid(f"Unknown argument {quoted(arguments.take(name))} of REDUCE {name}")
    return partial(new, fields[0]), fields
