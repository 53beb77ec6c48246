"""The reducers of GROUPBY. Each gets the values of one group in order, without nulls."""

import math
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from sortedcontainers import SortedList

from respkv.data.search.aggregation.rows import Held
from respkv.data.search.aggregation.values import Value, as_number, size_of_value, sort_key
from respkv.data.search.arguments import (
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

    def __init__(self, held: Held) -> None:
        self._held = held
        self._count = 0

    def add(self, value: Value, by: Value) -> None:
        """Add a row, by its values of the fields that `parse_reducer` has returned."""
        self._count += 1

    def result(self) -> Value:
        return float(self._count)


class _Statistic(Reducer):
    """Values that are not numbers do not count. The variance is by Welford's method."""

    def __init__(self, name: str, held: Held) -> None:
        super().__init__(held)
        self._name = name
        self._sum = self._mean = self._squares = 0.0
        self._sign = 1.0 if name == "MIN" else -1.0 if name == "MAX" else 0.0
        self._least = math.inf  # of the numbers times `_sign`
        self._extreme: Value = math.copysign(math.inf, self._sign)

    def add(self, value: Value, by: Value) -> None:
        if (found := as_number(value)) is not None:
            number: float = found
            self._count += 1
            self._sum += number
            if self._sign and self._sign * number < self._least:
                self._least, self._extreme = self._sign * number, found
            distance = number - self._mean
            self._mean += distance / self._count
            self._squares += distance * (number - self._mean)

    def result(self) -> Value:
        if self._name == "STDDEV":
            return math.sqrt(abs(self._squares) / max(self._count - 1, 1))
        if self._name == "AVG":
            return self._sum / self._count if self._count else math.nan
        if self._name == "SUM":
            return self._sum
        return self._extreme


class _Distinct(Reducer):
    def __init__(self, finish: Callable[[Any], Value], held: Held) -> None:
        super().__init__(held)
        self._finish = finish
        self._values: dict[Value, None] = {}

    def add(self, value: Value, by: Value) -> None:
        for each in value if isinstance(value, tuple) else [value]:
            if each is not None and each not in self._values:
                self._held.add(size_of_value(each))
                self._values[each] = None

    def result(self) -> Value:
        return self._finish(self._values)


class _Quantile(Reducer):
    def __init__(self, share: float, held: Held) -> None:
        super().__init__(held)
        self._share = share
        self._numbers = SortedList()  # sorting them at the end would be one long step

    def add(self, value: Value, by: Value) -> None:
        number = as_number(value)
        if number is not None and not math.isnan(number):
            self._held.add(size_of_value(number))
            self._numbers.add(number)

    def result(self) -> Value:
        rank = max(math.ceil(self._share * len(self._numbers)) - 1, 0)
        return self._numbers[rank] if self._numbers else math.nan


class _Sample(Reducer):
    """Takes evenly spaced values, so that every node gives the same reply."""

    def __init__(self, size: int, held: Held) -> None:
        super().__init__(held)
        self._size = size
        self._values: list[Value] = []

    def add(self, value: Value, by: Value) -> None:
        if value is not None:
            self._held.add(size_of_value(value))
            self._values.append(value)

    def result(self) -> Value:
        values, size = self._values, min(self._size, len(self._values))
        return tuple([values[at * len(values) // size] for at in range(size)])


class _First(Reducer):
    def __init__(self, is_descending: bool, held: Held) -> None:
        super().__init__(held)
        self._is_descending = is_descending
        self._value: Value = None
        self._rank: Any = None
        self._size = 2 * size_of_value(None)  # which the group has counted

    def add(self, value: Value, by: Value) -> None:
        rank = None if by is None else sort_key(by)
        is_better = rank is not None and (
            self._rank is None or (rank > self._rank if self._is_descending else rank < self._rank)
        )
        if is_better or not self._count:
            self._value, self._rank = value, rank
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
        return Reducer, []
    arguments = Arguments(items)
    fields = [arguments.take(name).removeprefix(b"@")]
    new: NewReducer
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
        if arguments.accept(b"BY"):
            fields.append(arguments.take("BY").removeprefix(b"@"))
        new = partial(_First, not arguments.accept(b"ASC") and arguments.accept(b"DESC"))
    else:
        raise unsupported(f"the reducer {quoted(name)}")
    if arguments.remaining:
        raise invalid(f"Unknown argument {quoted(arguments.take(name))} of REDUCE {name}")
    return new, fields
