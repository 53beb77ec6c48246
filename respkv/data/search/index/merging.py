"""Merges the hits of all partitions into what one index over all documents would give."""

from collections.abc import Callable, Iterator
from functools import partial
from heapq import merge
from itertools import islice
from typing import Any

import numpy as np

from respkv.base.steps import Steps
from respkv.data.search.aggregation.hybrid import Hybrid
from respkv.data.search.aggregation.request import Aggregation
from respkv.data.search.aggregation.rows import CHUNK_ROWS, Chunks, Rows
from respkv.data.search.aggregation.stages import Reversed
from respkv.data.search.aggregation.stored import Stored
from respkv.data.search.documents import size_of
from respkv.data.search.index.fusion import fused
from respkv.data.search.index.hits import ADDED_SCORE, unpacked_row
from respkv.data.search.index.results import check_size, is_long, search_reply
from respkv.data.search.index.search import check_page, final_scores
from respkv.data.search.parts import PAGE_BYTES, Hit, Part, hits_of
from respkv.data.search.query.request import Query, Request
from respkv.data.wire.reply import LARGE_BYTES, PerProtocol, Reply, stepped_if_large


class Page:
    """The results of FT.SEARCH. `unloaded` tells that some lack their fields."""

    def __init__(self, request: Request, total: int, hits: list[Hit], top: float) -> None:
        self.keys: list[bytes] = [hit[0] for hit in hits]
        self.unloaded = request.has_content and any([hit[4] is None for hit in hits])
        self._request, self._total, self._hits, self._top = request, total, hits, top

    def reply(self) -> Reply:
        request, hits = self._request, self._hits
        scores = _scores(request, hits, self._top) if request.has_scores else None
        contents = [hit[4] for hit in hits] if request.has_content else None
        check_size(size := sum([size_of(fields) for fields in contents or ()]))
        reply = PerProtocol(partial(search_reply, self._total, self.keys, scores, contents))
        return stepped_if_large(reply, LARGE_BYTES if is_long(len(hits), []) else size)


def merged_page(request: Request, parts: list[Part]) -> Steps[Page]:
    """Return the page of FT.SEARCH."""
    total = sum([part.total for part in parts])
    if request.nearest:
        total = min(total, request.nearest.count)
    check_page(request, total)
    start, stop = min(request.offset, total), min(request.offset + request.count, total)
    order: Callable[[Hit], Any] = _by_score
    if request.sort_by is not None:
        order = _by_descending_value if request.is_descending else _by_value
    if not request.nearest:
        hits = yield from _sliced(_merged(parts, order), start, stop)
        return Page(request, total, hits, max([part.top_score for part in parts]))
    hits = yield from _sliced(_merged(parts, _by_distance), 0, total)
    if request.sort_by is not None:
        hits.sort(key=order)
    return Page(request, total, hits[start:stop], _top(hits))


def merged_rows(request: Aggregation, parts: list[Part]) -> Steps[Rows]:
    """Return the rows that enter the pipeline of FT.AGGREGATE or FT.HYBRID."""
    size = sum([len(chunk) for part in parts for chunk in part.chunks])
    count, top = sum([part.total for part in parts]), max([part.top_score for part in parts])
    if isinstance(request, Hybrid):
        hits: list[Hit] = []
        for part in parts:
            hits += yield from _sliced(hits_of(part), 0, 2 * request.window)
        count, chunks = _fused_chunks(request, hits, top)
    elif request.nearest:
        hits = yield from _sliced(_merged(parts, _by_distance), 0, request.nearest.count)
        count, chunks = len(hits), _chunks(request, iter(hits), _top(hits))
    else:
        chunks = _chunks(request, _merged(parts, _by_key), top)
    return Rows(chunks, None, count, size, size > PAGE_BYTES or is_long(count, []), True, None)


def _chunks(request: Aggregation, hits: Iterator[Hit], top: float) -> Chunks:
    while batch := list(islice(hits, CHUNK_ROWS)):
        if request.has_scores:
            scores: list[Any] = list(map(Stored, _scores(request, batch, top)))
            yield [unpacked_row(hit[4], {ADDED_SCORE: scores[at]}) for at, hit in enumerate(batch)]
        else:
            yield [unpacked_row(hit[4], {}) for hit in batch]


def _fused_chunks(request: Hybrid, hits: list[Hit], top: float) -> tuple[int, Chunks]:
    """Return the number of rows, and the rows."""
    assert request.vector_side.nearest is not None
    best = sorted([hit for hit in hits if hit[2] is not None], key=_by_score)[: request.window]
    nearest = sorted([hit for hit in hits if hit[1] is not None], key=_by_distance)
    del nearest[request.vector_side.nearest.count :]
    by_text = dict(zip([hit[0] for hit in best], _scores(request, best, top), strict=True))
    by_clause = fused(request, by_text, {hit[0]: hit[1] for hit in nearest})
    combined = by_clause["COMBINE"]
    chosen = sorted([(-combined[hit[0]], hit[0], hit[4]) for hit in hits if hit[0] in combined])
    return len(chosen), _with_clauses(chosen, by_clause)


def _with_clauses(chosen: list[Any], by_clause: dict[str, dict[Any, float]]) -> Chunks:
    for start in range(0, len(chosen), CHUNK_ROWS):
        yield [
            unpacked_row(row, {clause: scores.get(key) for clause, scores in by_clause.items()})
            for _, key, row in chosen[start : start + CHUNK_ROWS]
        ]


def _scores(query: Query, hits: list[Hit], top: float) -> list[float]:
    scores: list[float] = final_scores(
        np.array([hit[2] for hit in hits]), query.scorer, top
    ).tolist()
    return scores


def _top(hits: list[Hit]) -> float:
    top: float = max([hit[2] or 0.0 for hit in hits], default=0.0)
    return top


def _merged(parts: list[Part], order: Callable[[Hit], Any]) -> Iterator[Hit]:
    return iter(merge(*[hits_of(part) for part in parts if part.chunks], key=order))


def _sliced(hits: Iterator[Hit], start: int, stop: int) -> Steps[list[Hit]]:
    kept: list[Hit] = []
    at = 0
    while batch := list(islice(hits, min(stop - at, CHUNK_ROWS))):
        kept += batch[max(start - at, 0) :]
        at += len(batch)
        if len(batch) == CHUNK_ROWS:
            yield 0
    return kept


def _by_key(hit: Hit) -> Any:
    return hit[0]


def _by_distance(hit: Hit) -> Any:
    return hit[1], hit[0]


def _by_score(hit: Hit) -> Any:
    return -hit[2], hit[0]


def _by_value(hit: Hit) -> Any:
    return (1, 0, hit[0]) if hit[3] is None else (0, hit[3], hit[0])


def _by_descending_value(hit: Hit) -> Any:
    return (1, 0, hit[0]) if hit[3] is None else (0, Reversed(hit[3]), hit[0])
