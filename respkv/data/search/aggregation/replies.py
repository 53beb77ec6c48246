"""Runs a pipeline, and shapes the replies of FT.AGGREGATE, FT.HYBRID and FT.CURSOR READ."""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.errors import CommandError, copy_of
from respkv.base.steps import Steps, finish
from respkv.data.search.aggregation.cursors import NOT_FOUND, Cursor, Cursors, Output
from respkv.data.search.aggregation.request import Aggregation
from respkv.data.search.aggregation.rows import CHUNK_ROWS, Row, Rows, size_of_row
from respkv.data.search.aggregation.stages import Evaluate, Group, Limit
from respkv.data.search.aggregation.values import printed
from respkv.data.search.arguments import invalid
from respkv.data.search.result_guard import ResultGuard
from respkv.data.wire.reply import LARGE_BYTES, MapReply, PerProtocol, Reply, SteppedReply

ROWS_MAX: Final = 100_000  # of one reply
AHEAD_BYTES_MAX: Final = 4 << 20  # of the rows that a cursor computes before they are asked for
_INLINE_STEPS: Final = 16


Shape = Callable[[int, list[Reply]], Reply]  # takes the total and the rows


def aggregate_reply(total: int, rows: list[Reply]) -> Reply:
    """Return the reply of FT.AGGREGATE without a cursor."""
    return PerProtocol(partial(_shape, total, rows))


def hybrid_reply(elapsed_ms: Callable[[], float], total: int, rows: list[Reply]) -> Reply:
    """Return the reply of FT.HYBRID. A result is never partial, so there are no warnings."""
    return {"total_results": total, "results": rows, "warnings": [], "execution_time": elapsed_ms()}


def aggregated(
    request: Aggregation,
    rows: Rows,
    cursors: Cursors,
    guard: ResultGuard,
    shape: Shape = aggregate_reply,
) -> Reply:
    """Return the reply; it is computed in steps unless a few of them suffice."""
    steps = _or_error(_run(request, rows, cursors, guard, shape))
    try:
        for _ in range(0 if rows.is_long else _INLINE_STEPS):
            next(steps)
    except StopIteration as end:
        return end.value
    return SteppedReply(steps, [])


def _or_error(steps: Steps[Reply]) -> Steps[Reply]:
    try:
        return (yield from steps)
    except CommandError as error:
        return copy_of(error)


def _run(
    request: Aggregation, rows: Rows, cursors: Cursors, guard: ResultGuard, shape: Shape
) -> Steps[Reply]:
    count: int | None = rows.count
    for stage in request.stages:
        count = None if count is None else stage.expect(count)
    output = Output()
    pipeline = _pipeline(request, rows, output)
    cursor = Cursor(output, None, rows.size, 0, request.cursor_rows, request.idle_ms)
    # The first reply has the total, so the pipeline can only be suspended if that is known.
    may_suspend = request.cursor_rows and count is not None and rows.can_wait
    for step in pipeline:
        if len(output.rows) > ROWS_MAX and not request.cursor_rows:
            raise invalid(f"a reply may have at most {ROWS_MAX} rows; add LIMIT or WITHCURSOR")
        guard.check(sum([stage.held_bytes for stage in request.stages], output.held.size))
        yield step
        if may_suspend and output.held.size > max(AHEAD_BYTES_MAX, rows.size):
            cursor.pipeline = pipeline
            break
    cursor.total = _total(request, len(output.rows) if count is None else count)
    if not request.cursor_rows:
        guard.check(output.held.size, output.held.size)
        return shape(cursor.total, list(output.rows))
    return (yield from _reading(cursors, cursor, cursor.count, guard))


def _pipeline(request: Aggregation, rows: Rows, output: Output) -> Steps[None]:
    chunks = rows.chunks
    for stage in request.stages:
        if chunks is rows.chunks and isinstance(stage, Group) and rows.columns is not None:
            chunks = stage.run_on_columns(rows.columns)
        else:
            chunks = stage.run(chunks)
    # As in Redis, a field that a document lacks is left out, but a group may be that of null.
    kept = {name for each in request.stages if isinstance(each, Group) for name in each.fields}
    for chunk in chunks:
        for row in chunk:
            output.add((yield from _printing(row, kept)), size_of_row(row))
        yield 0 if rows.view is None else rows.view.next_step()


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


def next_part(cursors: Cursors, cursor: Cursor, guard: ResultGuard) -> Reply:
    """Return a cursor's next rows, and its ID unless they are the last."""
    steps = _or_error(_reading(cursors, cursor, cursor.count, guard))
    is_short = cursor.pipeline is None and cursor.output.size_of(cursor.count) < LARGE_BYTES
    return finish(steps) if is_short else SteppedReply(steps, [])


def _reading(cursors: Cursors, cursor: Cursor, count: int, guard: ResultGuard) -> Steps[Reply]:
    """Several of these may run for one cursor. One more row than `count` shows that it goes on."""
    count = min(count, ROWS_MAX)
    while cursor.pipeline is not None and len(cursor.output.rows) <= count:
        cursors.renew(cursor)
        guard.check(cursor.output.held.size)  # a refusal leaves the cursor as it is
        try:
            step = next(cursor.pipeline)
        except StopIteration:
            cursor.pipeline = None
        except Exception:
            cursor.has_failed = True  # no other reader may take this for the end of the rows
            cursors.remove(cursor)
            raise
        else:
            yield step
    if cursor.has_failed:
        raise CommandError(NOT_FOUND)
    guard.check(0, cursor.output.size_of(count))
    part = cursor.output.take(count)
    return PerProtocol(partial(_shape_part, cursor.total, part, cursors.keep(cursor)))


def _shape_part(total: int, rows: list[Reply], number: int, protocol: int) -> Reply:
    return [_shape(total, rows, protocol), number]


def _shape(total: int, rows: list[Reply], protocol: int) -> Reply:
    if protocol == 2:
        return [total, *rows]
    results = [MapReply([b"extra_attributes", b"values"], [row, ()]) for row in rows]
    parts = [b"attributes", b"format", b"results", b"total_results", b"warning"]
    return MapReply(parts, [[], b"STRING", results, total, []])
