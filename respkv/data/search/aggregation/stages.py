"""The stages of a pipeline. Each turns chunks of rows into chunks of rows."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from heapq import merge
from itertools import islice, product
from typing import Any, Final

from respkv.data.search.aggregation.expressions import Expression
from respkv.data.search.aggregation.reducers import NewReducer, Reducer
from respkv.data.search.aggregation.rows import CHUNK_ROWS, Chunks, Columns, Held, Row
from respkv.data.search.aggregation.values import Value, size_of_value, sort_key
from respkv.data.search.query.words import lowercase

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
    # By name; with the fields that each reads.
    reducers: dict[bytes, tuple[NewReducer, list[bytes]]] = field(default_factory=dict)

    def run(self, chunks: Chunks) -> Chunks:
        return self.run_on_columns(map(self._columns_of, chunks))

    def _columns_of(self, rows: list[Row]) -> Columns:
        names = {*self.fields, *[name for _, read in self.reducers.values() for name in read]}
        return len(rows), {name: [row.get(name) for row in rows] for name in names}

    def run_on_columns(self, chunks: Iterator[Columns]) -> Chunks:
        """Like `run`, for rows in their other form."""
        groups: dict[Value, list[Reducer]] = {}
        held, step = Held(), max(_STEP_PARTS // (1 + len(self.reducers)), 1)
        for count, columns in chunks:
            grouped = [columns[name] for name in self.fields]
            has_lists = any([_has_list(column) for column in grouped])
            keys = _keys(grouped, count)
            places: list[int] = []
            members: list[list[Reducer]] = []  # the group of each of `places`
            for at in range(count):
                group = None if has_lists else groups.get(keys[at])
                if group is not None and len(places) < step:
                    places.append(at)
                    members.append(group)
                    continue
                for key in self._expanded(keys[at]):
                    if len(places) >= step:
                        self._reduce(columns, places, members, held)
                        places, members = [], []
                        yield []
                    if key not in groups:
                        held.add(size_of_value(key) + _REDUCER_BYTES * len(self.reducers))
                        groups[key] = [new(held) for new, _ in self.reducers.values()]
                    places.append(at)
                    members.append(groups[key])
            self._reduce(columns, places, members, held)
            yield []
        keys = list(groups)
        for start in range(0, len(keys), CHUNK_ROWS // 8):
            yield [self._row(key, groups.pop(key)) for key in keys[start : start + CHUNK_ROWS // 8]]

    def _expanded(self, key: Value) -> Iterable[Value]:
        """Return the keys of all groups that a row belongs to."""
        if len(self.fields) == 1:
            return _choices(key)
        return product(*[_choices(value) for value in key])

    def _reduce(
        self,
        chunk: dict[bytes, list[Value]],
        places: list[int],
        members: list[list[Reducer]],
        held: Held,
    ) -> None:
        """Add some rows of a chunk to their groups."""
        for number, (_, read) in enumerate(self.reducers.values()):
            values = chunk[read[0]] if read else []
            others = chunk[read[1]] if len(read) > 1 else []
            for at, group in zip(places, members):  # noqa: B905 - compiled, `strict` is slow
                group[number].add(values[at] if values else None, others[at] if others else None)
        self.held_bytes = held.size

    def _row(self, key: Value, reducers: list[Reducer]) -> Row:
        row: Row = {}
        for at, name in enumerate(self.fields):
            row[name] = key if len(self.fields) == 1 else key[at]
        for at, name in enumerate(self.reducers):
            row[name] = reducers[at].result()
        return row


def _keys(columns: list[list[Value]], count: int) -> list[Value]:
    """Return each row's key: a tuple of its values, or else the only one."""
    if len(columns) == 1:
        return columns[0]
    return list(zip(*columns, strict=True)) if columns else [()] * count


def _has_list(column: list[Value]) -> bool:
    return any(type(value) is tuple for value in column)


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
                merged, held, count = self._merged(runs, wanted), Held(), wanted
                runs = [[]] if wanted * len(self.order) < _RUN_ROWS else [[], []]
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
        ordered = iter(runs[0]) if len(runs) == 1 else merge(*map(_consumed, runs), key=self._key)
        merged = islice(ordered, count)
        while rows := list(islice(merged, CHUNK_ROWS // 2)):
            yield rows

    def _key(self, row: Row) -> list[Any]:
        key: list[Any] = []
        for name, is_descending in self.order:
            if (value := row.get(name)) is None:
                key += [9, 0]
                continue
            is_caseless = name in self.caseless and type(value) is bytes
            kind, rank = sort_key(lowercase(value) if is_caseless else value)
            if is_descending:
                kind, rank = -kind, -rank if kind < 2 else Reversed(rank)
            key += [kind, rank]
        return key


def _consumed(rows: list[Row]) -> Iterator[Row]:
    """Remove and yield each row, so that they are not all freed in one step."""
    rows.reverse()
    while rows:
        yield rows.pop()


class Reversed:
    """Sorts in the opposite order of its value."""

    def __init__(self, rank: Any) -> None:
        self.rank = rank

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Reversed) and bool(other.rank == self.rank)

    def __lt__(self, other: Reversed) -> bool:
        return bool(other.rank < self.rank)
