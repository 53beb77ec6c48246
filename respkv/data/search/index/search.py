"""Runs one FT.SEARCH: finds the matches, orders them, and loads one page."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

import numpy as np
from pyroaring import BitMap

from respkv.data.search.arguments import invalid, quoted
from respkv.data.search.documents import Load, Source, pause_for, select_fields, size_of, view_for
from respkv.data.search.index.documents import Documents, content_of, loaded
from respkv.data.search.index.matching import Among, Context
from respkv.data.search.index.ordering import Criterion, by_values, descending, select_page
from respkv.data.search.index.planner import Plan
from respkv.data.search.index.results import Results
from respkv.data.search.index.structures.columns import Array, ascending
from respkv.data.search.query.request import Query, Request
from respkv.data.wire.reply import Reply

PAGE_MAX: Final = 100_000
_LOAD_WORK: Final = 6000
_PAGE_ADVICE: Final = "ask for a smaller page with LIMIT"


def final_scores(raw: Array, scorer: str, top: float) -> Array:
    """Return the scores of a reply. `top` is the highest raw score of all matches."""
    if scorer == "BM25STD.NORM":
        return raw / (top or 1)
    scores: Array = np.tanh(raw / 4) if scorer == "BM25STD.TANH" else raw
    return scores


def check_page(request: Request, total: int) -> None:
    """Refuse a page that is too large, given the number of matches."""
    if min(request.count, total - request.offset) > PAGE_MAX:
        raise invalid(f"a reply may have at most {PAGE_MAX} results; {_PAGE_ADVICE}")


class Matches:
    """The documents that a query selects, with their scores and distances."""

    def __init__(
        self, documents: Documents, query: Query, load: Load, context: Context | None = None
    ) -> None:
        """`context` is that of another query of the same command, whose limit this one shares."""
        self._documents, self._query, self._load = documents, query, load
        self._context = context or Context(
            documents.ids, documents.marks.values, query.scorer, pause_for(load, query)
        )
        self._plan = Plan(self._context, documents, query)
        self._matches = self._plan.root.matches()
        self._by_distance: Criterion | None = None
        self._nearest: list[int] = []  # the matches of KNN, in order
        self._scores: Criterion | None = None
        if self._plan.nearest and query.nearest:
            ids, distances = self._plan.nearest.nearest(self._matches, query.nearest.count)
            self._by_distance = by_values(self._context, ids, distances)
            self._nearest = self._select(ids, [self._by_distance], 0, query.nearest.count)
            self._matches = np.array(self._nearest, np.uint32)
        if self._plan.root.is_scored:
            self._matches = ascending(self._matches)

    def best(self, count: int) -> dict[int, float]:
        """Return the first matches in order, each with its KNN distance or else its score."""
        ids, values_of = self._ranked(0, count), self._by_distance or self._final_scores
        return dict(zip(ids, values_of(np.array(ids, np.uint32)).tolist(), strict=True))

    def _ranked(self, start: int, stop: int) -> list[int]:
        """Return a page in the default order: by the KNN distance, or else by score."""
        if self._by_distance:
            return self._nearest[start:stop]
        ids = self._matches
        needs_scores = self._is_ranked() and len(ids) > 1 and start < min(stop, len(ids))
        return self._select(
            ids, [descending(self._by_score())] if needs_scores else [], start, stop
        )

    def _select(self, ids: Array, criteria: list[Criterion], start: int, stop: int) -> list[int]:
        return select_page(self._context, self._documents.keys, ids, criteria, start, stop)

    def _distance(self, name: bytes) -> Criterion:
        distances = self._plan.distances[name]
        if self._by_distance and distances is self._plan.nearest:
            return self._by_distance
        return distances.of

    def _by_score(self) -> Criterion:
        if self._scores is None:
            scores = self._plan.root.scores(self._matches)
            if self._query.scorer != "DISMAX" and self._documents.schema.score != 1:
                scores = scores * self._documents.schema.score
            self._scores = by_values(self._context, self._matches, scores)
        return self._scores

    def _is_ranked(self) -> bool:
        return self._plan.root.is_scored and self._query.scorer != "DOCSCORE"

    def _raw_scores(self, ids: Array) -> Array:
        if not len(ids) or not self._is_ranked():
            return np.full(
                len(ids), self._documents.schema.score * (self._query.scorer == "DOCSCORE")
            )
        return self._by_score()(ids)

    def _top_score(self) -> float:
        """Return the highest raw score if the scorer needs that, and otherwise 0."""
        if self._query.scorer != "BM25STD.NORM" or not len(self._matches):
            return 0.0
        return float(self._raw_scores(self._matches).max())

    def _final_scores(self, ids: Array) -> Array:
        top = self._top_score() if len(ids) else 0.0
        return final_scores(self._raw_scores(ids), self._query.scorer, top)

    def _sources(self, keys: list[bytes], advice: str) -> list[Source | Callable[[], Source]]:
        """Take the documents as they are now. Only those that must be copied cost by their size."""
        self._context.pause = None
        self._context.charge(_LOAD_WORK * len(keys), advice)
        sources: list[Source | Callable[[], Source]] = []
        size = 0
        for key in keys:
            source = self._load(key)
            sources.append(source)
            if (
                isinstance(source, dict)
                and (size := size + 200 * len(source)) > self._context.work_left
            ):
                self._context.charge(size, advice)
        return sources


class Search(Matches):
    def __init__(self, documents: Documents, request: Request, load: Load) -> None:
        super().__init__(documents, request, load)
        self._request = request

    def reply(self) -> Reply:
        request = self._request
        check_page(request, len(self._matches))
        page = self._page(request.offset, request.offset + request.count)
        return self._results(page).reply(self._load)

    def _results(self, page: list[int]) -> Results:
        request, total = self._request, len(self._matches)
        keys = self._documents.keys.strings.take(page)
        distances = {}
        for name in self._plan.distances if request.has_content else ():
            self._context.charge(500 * len(page) * len(request.returned or [name]), _PAGE_ADVICE)
            distances[name] = self._distance(name)(np.array(page, np.uint32)).tolist()
        results = Results(request.schema, request, total, keys, distances)
        if request.has_scores:
            results.scores = self._final_scores(np.array(page, np.uint32)).tolist()
        if request.has_content and results.needs_sources():
            if view := view_for(self._load, len(keys), request.schema, results.needed_fields()):
                results.sources = [partial(view.take, key) for key in keys]
            else:
                select_fields(self._load, results.needed_fields())
                results.sources = self._sources(keys, _PAGE_ADVICE)
        return results

    def _page(self, start: int, stop: int) -> list[int]:
        name = self._request.sort_by
        if name is None:
            return self._ranked(start, stop)
        if name in self._plan.distances:
            return self._page_by_distance(name, start, stop)
        return self._page_by_field(name, start, stop)

    def _page_by_field(self, name: bytes, start: int, stop: int) -> list[int]:
        index = self._documents.fields.get(name)
        if index is None:
            raise invalid(f"Property {quoted(name)} not loaded nor in schema; SORTBY needs a field")
        ids, missing = self._split(index.missing)
        select_fields(self._load, self._documents.schema.hash_fields)
        criteria = index.criteria(self._context, self._load_content)
        page = self._select(ids, self._directed(criteria), start, stop)
        return page + self._select(missing, [], max(start - len(ids), 0), stop - len(ids))

    def _page_by_distance(self, name: bytes, start: int, stop: int) -> list[int]:
        distances = self._plan.distances[name]
        if distances is self._plan.nearest and not self._request.is_descending:
            return self._ranked(start, stop)
        ids, missing = self._split(distances.index.missing)
        few = ids if self._request.is_descending else distances.nearest(ids, stop)[0]
        page = self._select(few, self._directed([self._distance(name)]), start, stop)
        return page + self._select(missing, [], max(start - len(ids), 0), stop - len(ids))

    def _split(self, missing: BitMap) -> tuple[Array, Array]:
        """Return the matches that have a value to sort by, and the others, which come last."""
        if not missing:
            return self._matches, self._matches[:0]
        is_missing = Among(self._context, missing).test(self._matches)
        return self._matches[~is_missing], self._matches[is_missing]

    def _directed(self, criteria: list[Criterion]) -> list[Criterion]:
        return list(map(descending, criteria)) if self._request.is_descending else criteria

    def _load_content(self, document: int) -> Any:
        source = loaded(self._load(self._documents.keys.strings.get(document)))
        self._context.charge(5 * size_of(source), "define the field of SORTBY as SORTABLE")
        return content_of(source)
