"""Begins one FT.AGGREGATE: copies what it needs of the matches, and makes rows of that in steps."""

from collections.abc import Callable, Iterator
from math import inf
from typing import Any, Final

from pyroaring import BitMap

from respkv.data.modules.json.budget import Budget
from respkv.data.modules.json.paths import Path, compile_paths
from respkv.data.modules.json.value import print_json
from respkv.data.search.aggregation.request import KEY, SCORE, Aggregation
from respkv.data.search.aggregation.rows import CHUNK_ROWS, Chunks, Columns, Row, Rows
from respkv.data.search.aggregation.stored import Numbers, Stored
from respkv.data.search.arguments import invalid, number_or_nan, quoted
from respkv.data.search.documents import Load, Source, View, select_fields, size_of, view_for
from respkv.data.search.index.documents import Documents, content_of, loaded
from respkv.data.search.index.fields.base import FirstValues
from respkv.data.search.index.fields.numeric import stored_numbers
from respkv.data.search.index.results import check_size, format_value, is_long
from respkv.data.search.index.search import Matches
from respkv.data.search.index.structures.columns import Array

_CHUNK_BYTES: Final = 256 << 10
_CHUNK_VALUES: Final = 4_000
_PROBED_BYTES: Final = 1 << 20
_ADVICE: Final = "select fewer documents, or use only TAG and NUMERIC fields, which need no loading"


class Aggregate(Matches):
    """Rows are ordered by distance in a KNN query, and otherwise by key."""

    def __init__(self, documents: Documents, request: Aggregation, load: Load) -> None:
        super().__init__(documents, request, load)
        self._request = request

    def rows(self) -> Rows:
        copy, count = self._copy(), len(self._matches)
        size = 8 * self._documents.keys.ids.end * (4 + 2 * len(copy.columns))
        in_steps = copy.view is not None or is_long(count, copy.sources)
        columns = None if copy.identifiers or self._request.loads_all else copy.in_columns()
        return Rows(copy.chunks(), columns, count, size, in_steps, not copy.sources, copy.view)

    def _copy(self) -> RowCopy:
        ids, request, keys = self._matches, self._request, self._documents.keys
        self._context.charge(100 * len(ids))
        copy = RowCopy(ids, keys.strings.copy_of(ids), request)
        if (order := self._order()) is not None:
            copy.ranks, copy.is_by_key = order, False
        elif keys.has_cheap_order(ids):
            copy.ranks, copy.has_ties = keys.exact_ranks(ids), False
        else:
            copy.ranks = keys.coarse_ranks(ids)
        computed, shown = self._computed()
        copy.columns = {name: computed[name] for name in shown}
        copy.empty_row = dict.fromkeys(copy.columns)
        for label, name in request.inputs(set(copy.columns)):
            if name in computed and name != KEY:
                copy.columns[label] = computed[name]
            else:
                self._add(copy, label, name)
            copy.empty_row[label] = None
        distances = [computed[name] for name in self._plan.distances]
        copy.nulls |= {label: BitMap() for label, at in copy.columns.items() if at in distances}
        if copy.identifiers or request.loads_all:
            fields = tuple({identifier: None for identifier, _ in copy.identifiers.values()})
            copy.view = view_for(
                self._load, len(ids), request.schema, None if request.loads_all else fields
            )
            if copy.view is None:
                select_fields(self._load, None if request.loads_all else fields)
                copy.sources = self._sources(keys.strings.take(ids.tolist()), _ADVICE)
        if self._documents.schema.is_json:
            paths = [identifier for identifier, _ in copy.identifiers.values()]
            copy.paths = dict(zip(paths, compile_paths(paths), strict=True))
        return copy

    def _order(self) -> Array | None:
        """Return a number for each match, if rows are not in the order of their keys."""
        return self._by_distance(self._matches) if self._by_distance else None

    def _computed(self) -> tuple[dict[bytes, FirstValues], list[bytes]]:
        """Return the fields that no document has, and the names of those that need no LOAD."""
        ids = self._matches
        columns = {
            name: _numbers(self._distance(name)(ids) if len(ids) else ids)
            for name in self._plan.distances
        }
        if self._request.has_scores:
            columns[SCORE] = _numbers(self._final_scores(ids))
        return columns, list(columns)

    def _add(self, copy: RowCopy, label: bytes, name: bytes) -> None:
        request, schema = self._request, self._request.schema
        field, index = schema.fields.get(name), self._documents.fields.get(name)
        work = 20 * len(copy.ids)
        if not schema.is_json and 2 * work > self._context.work_left:
            index = None  # the documents have the same values, and are read in steps
        if schema.is_json and request.loads(label):
            index = None  # it keeps only the first element of an array
            if request.dialect >= 3 and not request.reads(label):
                copy.as_arrays.add(label)
        if name == KEY:
            copy.columns[label] = copy.keys_at
        elif field is None:
            if schema.is_json and not name.startswith(b"$"):
                raise invalid(f"Property {quoted(name)} not loaded nor in schema; LOAD a JSON path")
            copy.identifiers[label] = name, False
        elif index and (values := index.first_values(copy.ids)):
            self._context.charge(work)
            copy.columns[label] = values
            if index.absent:
                copy.nulls[label] = index.missing - index.absent
        else:
            copy.identifiers[label] = field.identifier, field.kind == "NUMERIC"


def _numbers(values: Array) -> FirstValues:
    return stored_numbers(values, lambda numbers: numbers == inf)


class RowCopy:
    """No later change of the index or the keyspace affects its rows."""

    def __init__(self, ids: Array, keys_at: FirstValues, request: Aggregation) -> None:
        self.ids, self.keys_at = ids, keys_at
        self.ranks = ids  # order the rows, except that keys break their ties
        self.has_ties = True
        self.empty_row: Row = {}  # gives the fields the order in which the request names them
        self.columns: dict[bytes, FirstValues] = {}
        # For the columns that some documents lack: the documents in which None is null instead
        self.nulls: dict[bytes, BitMap] = {}
        self.identifiers: dict[bytes, tuple[bytes, bool]] = {}  # with: it is a NUMERIC field
        self.paths: dict[bytes, Path] = {}
        self.sources: list[Source | Callable[[], Source]] = []
        self.view: View | None = None  # in place of `sources`
        self.as_arrays: set[bytes] = set()  # the labels that get all values of their path, as JSON
        self._loads_all = request.loads_all
        self.is_by_key = True

    def in_columns(self) -> Iterator[Columns]:
        for places in self.ordered(max(_CHUNK_VALUES // (1 + len(self.columns)), 1)):
            yield len(places), {label: column(places) for label, column in self.columns.items()}

    def chunks(self) -> Chunks:
        for places in self.ordered(CHUNK_ROWS):
            yield from self.chunks_at(places)

    def chunks_at(self, places: Array) -> Chunks:
        """Return the rows at the next places that `ordered` has yielded."""
        rows = [self.empty_row.copy() for _ in range(len(places))]
        for label, column in self.columns.items():
            for row, value in zip(rows, column(places), strict=True):
                row[label] = value
        for label, nulls in self.nulls.items():
            for row, document in zip(rows, self.ids[places].tolist(), strict=True):
                if row[label] is None and document not in nulls:
                    del row[label]
        if self.view is not None:
            return self._from_view(self.view, rows, self.keys_at(places))
        if self.sources:
            return self._filled(rows, map(self._take_source, places.tolist()))
        return iter([rows])

    def _take_source(self, place: int) -> Source:
        source, self.sources[place] = self.sources[place], b""
        return loaded(source)

    def _from_view(self, view: View, rows: list[Row], keys: list[bytes]) -> Chunks:
        while keys:
            if self.is_by_key:
                view.lowest_key = keys[0]
            count = view.probe(keys, _PROBED_BYTES)
            yield []
            part = rows[:count]
            del rows[:count]
            yield from self._filled(part, map(view.take, keys[:count]))
            del keys[:count]

    def _filled(self, rows: list[Row], sources: Iterator[Source]) -> Chunks:
        """Consume `rows`, so that only one chunk of loaded fields is in memory."""
        chunk: list[Row] = []
        work = 0
        rows.reverse()
        for source in sources:
            chunk.append(rows.pop())
            check_size(size := self._fill(chunk[-1], source))
            if (work := work + size + size_of(source) + 2_000) > _CHUNK_BYTES:
                yield chunk
                chunk, work = [], 0
        yield chunk

    def ordered(self, size: int) -> Iterator[Array]:
        """Yield the places of the rows in their order, about `size` at a time."""
        order = self.ranks.argsort()
        if len(order) > size:
            yield order[:0]
        ranks, start = self.ranks[order], 0
        while start < len(order):
            stop = min(start + size, len(order))
            if self.has_ties:
                stop = int(ranks.searchsorted(ranks[stop - 1], "right"))
                places = order[start:stop]
                by_key = sorted(range(stop - start), key=self.keys_at(places).__getitem__)
                if not self.is_by_key:
                    by_key.sort(key=ranks[start:stop].tolist().__getitem__)
                yield places[by_key]
            else:
                yield order[start:stop]
            start = stop

    def _fill(self, row: Row, source: Source) -> int:
        """Add the fields of a document to its row; return their size."""
        found: Row = {}
        content, budget = content_of(source) if self.identifiers else source, Budget()
        for label, (identifier, is_numeric) in self.identifiers.items():
            if isinstance(source, bytes):
                if not (values := self.paths[identifier].values(content, budget)):
                    row.pop(label, None)
                elif label in self.as_arrays:
                    found[label] = print_json(values)
                else:
                    found[label] = _first_value(values, is_numeric)
            elif (value := source.get(identifier)) is not None:
                found[label] = Stored(number_or_nan(value)) if is_numeric else value
            else:
                row.pop(label, None)
        if self._loads_all:
            whole = {b"$": source} if isinstance(source, bytes) else source
            found = {
                name: value for name, value in whole.items() if name not in self.empty_row
            } | found
        row |= found
        return sum([len(value) for value in found.values() if isinstance(value, bytes)])


def _first_value(values: list[Any], is_numeric: bool) -> bytes | float | None:
    if values[0] is None:
        return None
    if is_numeric and isinstance(values[0], list):
        first = next((each for each in values[0] if each is not None), None)
        if first is None:
            return None
        array = Numbers(print_json(values[0]))
        array.first = float(first)
        return array
    is_number = type(values[0]) is float or (isinstance(values[0], int) and abs(values[0]) <= 2**53)
    return Stored(values[0]) if is_number else format_value(values[0])
