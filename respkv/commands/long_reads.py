"""Reads many elements of a paged collection in steps, from a view of the present moment."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, cast

from respkv.keyspace.types.collection import Rows
from respkv.keyspace.types.values import Container
from respkv.steps import Prefetch, Steps
from respkv.storage.prefetch import Probe
from respkv.wire.reply import LARGE_BYTES, Reply, SteppedReply
from respkv.wire.streamed_reply import LONG_ITEMS

FEW: Final = 8  # elements, which are read at once whatever their size

Read = Callable[[Any, int, int], Rows]  # takes the collection, the start and the end
Build = Callable[[list[bytes], Any], Reply]  # takes the two parts of the rows
Held = list[list[Any]]  # see `SteppedReply`


def by_position(value: Any, start: int, end: int) -> Rows:
    """Read the rows of an `IndexedContainer`."""
    return cast(Rows, value.rows(start, end))


def by_rank(zset: Any, start: int, end: int) -> Rows:
    """Read the members and scores of a sorted set in their order."""
    return zset.order.members(start, end), zset.order.scores(start, end)


def is_long_read(value: Container, count: int) -> bool:
    """Return whether reading this many elements at once would take more than some milliseconds."""
    if count <= FEW or not value.is_paged():
        return False
    return count >= LONG_ITEMS or count * (value.memory_bytes() // len(value)) > LARGE_BYTES


def reply_of(
    value: Container, start: int, end: int, build: Build, read: Read = by_position
) -> Reply:
    """Return what `build` makes of some rows."""
    if not is_long_read(value, end - start):
        members, others = read(value, start, end)
        return build(members, others)
    held: Held = []
    steps = [reading(value, start, end, held, read)]
    return SteppedReply(_built(steps, held, partial(_of_first, build)), held)


def reading(value: Container, start: int, end: int, held: Held, read: Read) -> Steps[Rows]:
    """Return steps whose result is the present rows. Their lists are added to `held`."""
    if is_long_read(value, end - start):
        return _collecting(value.view(), start, end, held, read)
    return at_once(read(value, start, end))


def at_once(rows: Rows) -> Steps[Rows]:
    """Return rows that are read already, as `reading` does."""
    yield 0
    return rows


def _collecting(view: Container, start: int, end: int, held: Held, read: Read) -> Steps[Rows]:
    members, others = read(view, start, start)
    held += [members, others] if isinstance(others, list) else [members]
    step = view.part_items()
    for first in range(start, end, step):
        probe, past = Probe(), min(first + step, end)
        if read is by_position:
            view.subtables()[0].probe_rows(first, past, probe)
        yield Prefetch(probe) if probe.cold else 0
        rows = read(view, first, past)
        members += rows[0]
        others += rows[1]
    return members, others


def _of_first(build: Build, found: list[Rows]) -> Reply:
    return build(found[0][0], found[0][1])


def _built(
    readings: list[Steps[Rows]], held: Held, build: Callable[[list[Rows]], Reply]
) -> Steps[Reply]:
    found: list[Rows] = []
    for steps in readings:
        found.append((yield from steps))
    held.clear()
    reply = build(found)
    if not isinstance(reply, SteppedReply):
        return reply
    try:
        return (yield from reply.steps)
    finally:
        held += reply.held
