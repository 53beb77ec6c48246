"""Runs a pipeline, and shapes the replies of FT.AGGREGATE and FT.CURSOR READ."""

from functools import partial
from typing import Final

from respkv.errors import CommandError
from respkv.search.aggregation.cursors import Cursor, Cursors
from respkv.search.aggregation.request import Aggregation
from respkv.search.aggregation.rows import CHUNK_ROWS, Held, Row, Rows
from respkv.search.aggregation.stages import Evaluate, Group, Limit
from respkv.search.aggregation.values import printed
from respkv.search.arguments import invalid
from respkv.steps import Steps
from respkv.wire.reply import MapReply, PerProtocol, Reply, SteppedReply

ROWS_MAX: Final = 100_000  # of one reply
_INLINE_STEPS: Final = 16


def aggregated(request: Aggregation, rows: Rows, cursors: Cursors) -> Reply:
    """Return the reply; it is computed in steps unless a few of them suffice."""
    steps = _run(request, rows, cursors)
    try:
        for _ in range(0 if rows.is_long else _INLINE_STEPS):
            next(steps)
    except StopIteration as end:
        return end.value
    return SteppedReply(steps, [])


def _run(request: Aggregation, rows: Rows, cursors: Cursors) -> Steps[Reply]:
    chunks, held = rows.chunks, Held()
    for stage in request.stages:
        chunks = stage.run(chunks)
    # As in Redis, a field that a document lacks is left out, but a group may be that of null.
    kept = {name for each in request.stages if isinstance(each, Group) for name in each.fields}
    results: list[Reply] = []
    try:
        for chunk in chunks:
            held.add_rows(chunk)
            for row in chunk:
                results.append((yield from _printing(row, kept)))
            if len(results) > ROWS_MAX and not request.cursor_rows:
                raise invalid(f"a reply may have at most {ROWS_MAX} rows; add LIMIT or WITHCURSOR")
            yield 0
        total = _total(request, len(results))
        if not request.cursor_rows:
            return PerProtocol(partial(_shape, total, results))
        results.reverse()
        cursor = Cursor(results, total, held.size, request.cursor_rows, request.idle_ms)
        return next_part(cursors, cursor, 0)
    except CommandError as error:
        return CommandError(error.text)


def _printing(row: Row, kept: set[bytes]) -> Steps[Reply]:
    fields: dict[bytes, Reply] = {}
    for name, value in row.items():
        if isinstance(value, tuple) and len(value) > CHUNK_ROWS:
            items: list[Reply] = []
            fields[name] = items
            for start in range(0, len(value), CHUNK_ROWS):
                items += printed(value[start : start + CHUNK_ROWS])
                yield 0
        elif value is not None or name in kept:
            fields[name] = printed(value)
    return fields


def _total(request: Aggregation, rows: int) -> int:
    """Return the number of rows before the final LIMIT or MAX."""
    for stage in reversed(request.stages):
        if isinstance(stage, Group) or (isinstance(stage, Evaluate) and stage.name is None):
            break
        if isinstance(stage, Limit):
            rows = stage.total
    return rows


def next_part(cursors: Cursors, cursor: Cursor, number: int) -> Reply:
    """Return a cursor's next rows, and its ID unless they are the last."""
    count = min(cursor.count, ROWS_MAX)
    part = cursor.rows[: -count - 1 : -1]
    del cursor.rows[-count:]
    return PerProtocol(partial(_shape_part, cursor.total, part, cursors.keep(cursor, number)))


def _shape_part(total: int, rows: list[Reply], number: int, protocol: int) -> Reply:
    return [_shape(total, rows, protocol), number]


def _shape(total: int, rows: list[Reply], protocol: int) -> Reply:
    if protocol == 2:
        return [total, *rows]
    results = [MapReply([b"extra_attributes", b"values"], [row, ()]) for row in rows]
    parts = [b"attributes", b"format", b"results", b"total_results", b"warning"]
    return MapReply(parts, [[], b"STRING", results, total, []])
