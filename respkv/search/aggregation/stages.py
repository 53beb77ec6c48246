"""The stages of a pipeline. Each turns chunks of rows into chunks of rows."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from heapq import merge
from itertools import islice, product
from typing import Any, Final

from respkv.search.aggregation.expressions import Expression
from respkv.search.aggregation.reducers import NewReducer, Reducer
from respkv.search.aggregation.rows import CHUNK_ROWS, Chunks, Held, Row
from respkv.search.aggregation.values import Value, size_of_value, sort_key
from respkv.search.query.words import lowercase

_STEP_PARTS: Final = 4_000  # of expressions, evaluated in one step
_RUN_ROWS: Final = 2_048  # sorted in one step
_REDUCER_BYTES: Final = 300


class Stage:
    held_bytes = 0  # as of its last step

    def run(self, chunks: Chunks) -> Chunks:
        raise NotImplementedError

    def expect(self, count: int) -> int | None:
        """Learn the number of rows that it will get; return how many it yields, if that follows."""
        return None


@dataclass
class Evaluate(Stage):
    """APPLY, or FILTER if it has no `name`. `size` counts the parts of the expression."""

    expression: Expression
    size: int
    name: bytes | None

    def expect(self, count: int) -> int | None:
        return None if self.name is None else count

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
    """Afterwards, `total` is the number of rows before the limit."""

    offset: int
    count: int
    total: int = 0
    _knows_total: bool = False  # so it need not read the rows after its last

    def expect(self, count: int) -> int:
        self.total, self._knows_total = count, True
        return max(min(count - self.offset, self.count), 0)

    def run(self, chunks: Chunks) -> Chunks:
        seen = 0
        for rows in chunks:
            start = self.offset - seen
            seen += len(rows)
            self.total = max(self.total, seen)
            yield rows[max(start, 0) : max(start + self.count, 0)]
            if self._knows_total and seen >= self.offset + self.count:
                return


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
                        work, self.held_bytes = 0, held.size
                        yield []
            self.held_bytes = held.size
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
    caseless: set[bytes]  # those of them whose case is ignored
    limit: Limit | None = None  # the next stage; rows that cannot pass it are dropped early

    def run(self, chunks: Chunks) -> Chunks:
        runs: list[list[Row]] = [[]]
        held, total, count = Held(), 0, 0
        wanted = None if self.limit is None else self.limit.offset + self.limit.count
        for rows in chunks:
            held.add_rows(rows)
            self.held_bytes = held.size
            total, count = total + len(rows), count + len(rows)
            runs[-1] += rows
            if len(runs[-1]) * len(self.order) >= _RUN_ROWS:
                runs[-1].sort(key=self._key)
                runs.append([])
            yield []
            if wanted is not None and count > 2 * wanted:
                merged, runs, held, count = self._merged(runs, wanted), [[], []], Held(), wanted
                for best in merged:
                    held.add_rows(best)
                    runs[0] += best
                    yield []
        if self.limit is not None:
            self.limit.expect(total)
        yield from self._merged(runs, count)

    def _merged(self, runs: list[list[Row]], count: int) -> Chunks:
        """Yield the first rows of the runs, of which only the last is not sorted yet."""
        runs[-1].sort(key=self._key)
        merged = islice(merge(*map(_consumed, runs), key=self._key), count)
        while rows := list(islice(merged, CHUNK_ROWS // 2)):
            yield rows

    def _key(self, row: Row) -> list[Any]:
        key: list[Any] = []
        for name, is_descending in self.order:
            if (value := row.get(name)) is None:
                key += 9, 0
                continue
            is_caseless = name in self.caseless and type(value) is bytes
            kind, rank = sort_key(lowercase(value) if is_caseless else value)
            if is_descending:
                kind, rank = -kind, -rank if kind < 2 else _Reversed(rank)
            key += kind, rank
        return key


def _consumed(rows: list[Row]) -> Iterator[Row]:
    """Remove and yield each row, so that they are not all freed in one step."""
    rows.reverse()
    while rows:
        yield rows.pop()


@dataclass(slots=True)
class _Reversed:
    rank: Any

    def __lt__(self, other: "_Reversed") -> bool:
        return bool(other.rank < self.rank)
