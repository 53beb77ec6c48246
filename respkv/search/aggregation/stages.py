"""The stages of a pipeline. Each turns chunks of rows into chunks of rows."""

from dataclasses import dataclass, field
from heapq import merge
from itertools import islice, product
from typing import Any, Final

from respkv.search.aggregation.expressions import Expression
from respkv.search.aggregation.reducers import NewReducer, Reducer
from respkv.search.aggregation.rows import CHUNK_ROWS, Chunks, Held, Row
from respkv.search.aggregation.values import Value, size_of_value, sort_key

_STEP_PARTS: Final = 4_000  # of expressions, evaluated in one step
_RUN_ROWS: Final = 2_048  # sorted in one step
_REDUCER_BYTES: Final = 300


class Stage:
    def run(self, chunks: Chunks) -> Chunks:
        raise NotImplementedError


@dataclass
class Evaluate(Stage):
    """APPLY, or FILTER if it has no `name`. `size` counts the parts of the expression."""

    expression: Expression
    size: int
    name: bytes | None

    def run(self, chunks: Chunks) -> Chunks:
        step = max(_STEP_PARTS // self.size, 1)
        for chunk in chunks:
            for start in range(0, len(chunk) or 1, step):
                rows = chunk[start : start + step]
                if self.name is None:
                    rows = list(filter(self.expression, rows))
                else:
                    for row in rows:
                        row[self.name] = self.expression(row)
                yield rows


@dataclass
class Limit(Stage):
    """Afterwards, `total` is the number of rows that it got."""

    offset: int
    count: int
    total: int = 0

    def run(self, chunks: Chunks) -> Chunks:
        for rows in chunks:
            start = self.offset - self.total
            self.total += len(rows)
            yield rows[max(start, 0) : max(start + self.count, 0)]


@dataclass
class Group(Stage):
    """Groups come in the order of their first rows. A list puts its row into several groups."""

    fields: list[bytes]
    reducers: dict[bytes, NewReducer] = field(default_factory=dict)

    def run(self, chunks: Chunks) -> Chunks:
        groups: dict[tuple[Value, ...], list[Reducer]] = {}
        held, work = Held(), 0
        for rows in chunks:
            for row in rows:
                choices = [_choices(row.get(name)) for name in self.fields]
                for key in product(*choices):
                    if key not in groups:
                        held.add(size_of_value(key) + _REDUCER_BYTES * len(self.reducers))
                        groups[key] = [new(held) for new in self.reducers.values()]
                    for reducer in groups[key]:
                        reducer.add(row)
                    if (work := work + 1 + len(self.reducers)) > _STEP_PARTS:
                        work = 0
                        yield []
            yield []
        keys = list(groups)
        for start in range(0, len(keys), CHUNK_ROWS // 8):
            yield [self._row(key, groups.pop(key)) for key in keys[start : start + CHUNK_ROWS // 8]]

    def _row(self, key: tuple[Value, ...], reducers: list[Reducer]) -> Row:
        values = [*key, *[reducer.result() for reducer in reducers]]
        return dict(zip([*self.fields, *self.reducers], values, strict=True))


def _choices(value: Value) -> tuple[Value, ...]:
    if isinstance(value, tuple):
        return tuple(dict.fromkeys(value)) or (None,)
    return (value if value == value else b"nan",)  # NaN would equal no group


@dataclass
class Sort(Stage):
    """A stable merge sort. Null comes last in either direction."""

    order: list[tuple[bytes, bool]]  # fields, and whether they descend

    def run(self, chunks: Chunks) -> Chunks:
        runs: list[list[Row]] = [[]]
        held = Held()
        for rows in chunks:
            held.add_rows(rows)
            runs[-1] += rows
            if len(runs[-1]) * len(self.order) >= _RUN_ROWS:
                runs[-1].sort(key=self._key)
                runs.append([])
            yield []
        runs[-1].sort(key=self._key)
        merged = merge(*runs, key=self._key)
        while rows := list(islice(merged, CHUNK_ROWS // 2)):
            yield rows

    def _key(self, row: Row) -> list[Any]:
        key: list[Any] = []
        for name, is_descending in self.order:
            if (value := row.get(name)) is None:
                key += 9, 0
                continue
            kind, rank = sort_key(value)
            if is_descending:
                kind, rank = -kind, -rank if kind < 2 else _Reversed(rank)
            key += kind, rank
        return key


@dataclass(slots=True)
class _Reversed:
    rank: Any

    def __lt__(self, other: "_Reversed") -> bool:
        return bool(other.rank < self.rank)
