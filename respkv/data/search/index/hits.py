"""Runs a query on one partition, and returns hits that `merging.py` can order among all others."""

from collections.abc import Iterator
from math import inf
from typing import Any, Final

import numpy as np

from respkv.data.search.aggregation.hybrid import Hybrid
from respkv.data.search.aggregation.request import SCORE, Aggregation
from respkv.data.search.aggregation.rows import CHUNK_ROWS, Row
from respkv.data.search.aggregation.stored import Numbers, Stored
from respkv.data.search.documents import Load, pause_for, size_of
from respkv.data.search.index.aggregate import Aggregate, RowCopy
from respkv.data.search.index.documents import Documents
from respkv.data.search.index.fields.base import FirstValues
from respkv.data.search.index.fusion import Fusion
from respkv.data.search.index.matching import Context
from respkv.data.search.index.planner import Plan
from respkv.data.search.index.results import Results
from respkv.data.search.index.search import Search, check_page
from respkv.data.search.index.structures.columns import Array
from respkv.data.search.parts import PAGE_BYTES, Hit, Hits, Part, PartRequest, Statistics
from respkv.data.search.query.needed_fields import fields_of
from respkv.data.search.query.request import Query, Request

# With more hits than this outside the page, a later pass fetches the fields of those inside it.
SPARE_LOADS_MAX: Final = 100
ADDED_SCORE: Final = (
    "ADDSCORES"  # in a row, the name of a clause stands for the score that it gives
)


def find_hits(
    documents: Documents, query: Query, load: Load, request: PartRequest, part: Part
) -> Hits | None:
    """Fill in `part`, and return the hits; or only its statistics, if the request lacks the sums."""
    query.statistics = request.statistics
    if request.statistics is None and _needs_statistics(query):
        context = Context(
            documents.ids, documents.marks.values, query.scorer, pause_for(load, query)
        )
        matches = [word.count() for word in Plan(context, documents, query).words]
        length = sum([index.total_length for index in documents.text_fields])
        part.statistics = Statistics(len(documents.ids), length, matches)
        return None
    if isinstance(query, Hybrid):
        return _FusionPart(documents, query, load).hits(part)
    if isinstance(query, Aggregation):
        return _AggregatePart(documents, query, load).hits(part)
    assert isinstance(query, Request)
    return _SearchPart(documents, query, load).hits(request, part)


def _needs_scores(query: Query) -> bool:
    if isinstance(query, Request):
        is_ranked = query.sort_by is None and query.nearest is None
        return query.count > 0 and (query.has_scores or is_ranked)
    return isinstance(query, Hybrid) or (isinstance(query, Aggregation) and query.has_scores)


def _needs_statistics(query: Query) -> bool:
    """All partitions must agree on this, so it does not depend on their terms."""
    if query.scorer in ("DISMAX", "DOCSCORE") or not _needs_scores(query):
        return False
    fields = query.schema.fields
    return any([name is None or fields[name].kind == "TEXT" for name in fields_of(query.root)])


class _SearchPart(Search):
    """Its hits are all its nearest in a KNN query, and otherwise those up to the end of the page."""

    def hits(self, asked: PartRequest, part: Part) -> Hits:
        request, part.total = self._request, len(self._matches)
        check_page(request, len(self._matches))
        stop = request.offset + request.count if request.count else 0
        page = self._page(0, 0 if request.nearest else stop)  # also refuses an unsuitable SORTBY
        if request.nearest and stop:
            page = self._nearest
        ids, keys = np.array(page, np.uint32), self._documents.keys.strings.take(page)
        nulls: list[Any] = [None] * len(page)
        distances = self._by_distance(ids).tolist() if self._by_distance and page else nulls
        scores = self._raw_scores(ids).tolist() if _needs_scores(request) else nulls
        if request.has_scores and page:
            part.top_score = self._top_score()
        values = self._sort_values(request.sort_by, page) if request.sort_by is not None else nulls
        if asked.loaded is not None:
            wanted = set(asked.loaded)
            places = [at for at, key in enumerate(keys) if key in wanted]
        else:
            is_wasteful = len(page) - request.count > SPARE_LOADS_MAX and not asked.loads_all
            places = [] if is_wasteful else list(range(len(page)))
        results = self._results([page[at] for at in places])
        columns = keys, distances, scores, values
        return Hits(_search_batches(columns, results, places if request.has_content else []))

    def _sort_values(self, name: bytes, page: list[int]) -> list[Any]:
        if not page:
            return []
        if name in self._plan.distances:
            distances = self._distance(name)(np.array(page, np.uint32)).tolist()
            return [None if each == inf else each for each in distances]
        index = self._documents.fields[name]
        present = [each for each in page if each not in index.missing]
        values = index.sort_keys(self._context, self._load_content, np.array(present, np.uint32))
        return list(map(dict(zip(present, values, strict=True)).get, page))


def _search_batches(
    columns: tuple[list[bytes], list[Any], list[Any], list[Any]],
    results: Results,
    places: list[int],
) -> Iterator[list[Hit]]:
    """The `results` are those of the hits at these `places`."""
    keys, distances, scores, values = columns
    batch: list[Hit] = []
    size, loaded = 0, 0
    for at, key in enumerate(keys):
        fields = None
        if loaded < len(places) and places[loaded] == at:
            fields = results.fields(loaded)
            size, loaded = size + size_of(fields), loaded + 1
        batch.append([key, distances[at], scores[at], values[at], fields])
        if size >= PAGE_BYTES or len(batch) == CHUNK_ROWS:
            yield batch
            batch, size = [], 0
    yield batch


class _AggregatePart(Aggregate):
    """Its hits are all its rows."""

    def hits(self, part: Part) -> Hits:
        ids, has_scores = self._matches, self._request.has_scores
        part.total, part.top_score = len(ids), self._top_score() if has_scores else 0.0
        distances = _listed(self._by_distance(ids)) if self._by_distance and len(ids) else None
        scores = _listed(self._raw_scores(ids)) if has_scores else None
        copy = self._copy()
        return Hits(_row_batches(copy, distances, scores), copy.view)

    def _computed(self) -> tuple[dict[bytes, FirstValues], list[bytes]]:
        columns, shown = super()._computed()
        if self._request.has_scores:
            columns[SCORE] = _placeholder(ADDED_SCORE)
        return columns, shown


class _FusionPart(Fusion):
    """Its hits are the best of either side. Each has a score, a distance or both."""

    def hits(self, part: Part) -> Hits:
        ids: list[int] = self._matches.tolist()
        part.top_score = max([0.0, *self._by_clause["SEARCH"].values()])
        distances = _listed(np.array(list(map(self._distances.get, ids)), object))
        scores = _listed(np.array(list(map(self._by_clause["SEARCH"].get, ids)), object))
        copy = self._copy()
        return Hits(_row_batches(copy, distances, scores), copy.view)

    def _final_scores(self, ids: Array) -> Array:
        return self._raw_scores(ids)

    def _column(self, clause: str) -> FirstValues:
        return _placeholder(clause)


def _listed(values: Array) -> FirstValues:
    return lambda places: values[places].tolist()


def _placeholder(clause: str) -> FirstValues:
    return lambda places: [clause] * len(places)


def _row_batches(
    copy: RowCopy, distances: FirstValues | None, scores: FirstValues | None
) -> Iterator[list[Hit]]:
    for places in copy.ordered(CHUNK_ROWS):
        keys, at = copy.keys_at(places), 0
        nulls: list[Any] = [None] * len(keys)
        by_distance = nulls if distances is None else distances(places)
        by_score = nulls if scores is None else scores(places)
        for rows in copy.chunks_at(places):
            batch: list[Hit] = []
            for row in rows:
                batch.append([keys[at], by_distance[at], by_score[at], None, _packed(row)])
                at += 1
            yield batch


def _packed(row: Row) -> Row:
    """Give the values types that MessagePack has: a plain float is a stored number."""
    for name, value in row.items():
        kind = type(value)
        if kind is Stored:
            row[name] = value.real
        elif kind is float:
            row[name] = [value]
        elif kind is Numbers:
            row[name] = [value.first, bytes(value)]
    return row


def unpacked_row(row: Row, scores: dict[str, Any]) -> Row:
    """Undo `_packed`, and fill in the scores, which are given by clause."""
    for name, value in row.items():
        kind = type(value)
        if kind is float:
            row[name] = Stored(value)
        elif kind is str:
            row[name] = scores[value]
        elif kind is list and len(value) == 1:
            row[name] = value[0]
        elif kind is list:
            array = row[name] = Numbers(value[1])
            array.first = value[0]
    return row
