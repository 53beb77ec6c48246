"""Reads many elements of a paged collection in steps, from a view of the present moment."""

from collections.abc import Callable
from typing import Any, Final, cast

from respkv.base.semantics import PARTS_SEMANTICS
from respkv.base.steps import Prefetch, Steps
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.collection import Collection, Rows
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import Container
from respkv.data.keyspace.types.zset_index import ScoreOrder
from respkv.data.storage.prefetch import Probe
from respkv.data.wire.reply import LARGE_BYTES, Reply, SteppedReply
from respkv.data.wire.streamed_reply import LONG_ITEMS, PART_BYTES

INDEX_BYTES: Final = 24  # for a record of a paged value
SERVED_WHOLE_MAX: Final = 4  # blocked calls
FEW: Final = 8  # elements, which are read at once whatever their size
CACHED_ITEMS_MAX: Final = 65_536  # collecting this many from the cache takes a few milliseconds
CACHED_BYTES_MAX: Final = 16 << 20

Read = Callable[[Any, int, int], Rows]  # takes the collection, the start and the end
Build = Callable[[list[bytes], Any], Reply]  # takes the two parts of the rows
Held = list[list[Any]]  # see `SteppedReply`


def by_position(value: Any, start: int, end: int) -> Rows:
    """Read the rows of an `IndexedContainer`."""
    return cast(Rows, value.rows(start, end))


def by_rank(zset: Any, start: int, end: int) -> Rows:
    """Read the members and scores of a sorted set in their order."""
    order: ScoreOrder = zset.order
    return order.members(start, end), order.scores(start, end)


def members_by_rank(zset: Any, start: int, end: int) -> Rows:
    """Like `by_rank`, without the scores."""
    return zset.order.members(start, end), []


def is_long_read(value: Container, count: int) -> bool:
    """Return whether reading this many elements at once would take more than some milliseconds."""
    if count <= FEW or not value.is_paged():
        return False
    size = value.nodes.memory_bytes() if isinstance(value, Stream) else value.memory_bytes()
    return count >= LONG_ITEMS or count * (size // len(value)) > LARGE_BYTES


def may_reply_in_parts(keyspace: Keyspace) -> bool:
    """Return whether a write may leave its long reply to be read from a view.

    RESPKV.ONCE stores no such reply, so what counts as long must not depend on the value's form.
    """
    return keyspace.context.semantics >= PARTS_SEMANTICS and not keyspace.context.in_script


def serves_many(keyspace: Keyspace) -> bool:
    """Return whether the replies to the blocked calls of one command could fill the memory limit.

    Nodes may decide differently, so this is false for a reply that RESPKV.ONCE stores.
    """
    is_limited = keyspace.node.memory_budget is not None and not keyspace.blocked.stores_reply
    return is_limited and len(keyspace.blocked.answered) >= SERVED_WHOLE_MAX


def index_bytes(value: Container) -> int:
    """Return the memory that a copy or a view of a paged value may take."""
    records: int = sum([subtable.table.count for subtable in value.subtables()])
    return INDEX_BYTES * records


def pops_in_parts(keyspace: Keyspace, value: Collection, count: int, has_blocked: bool) -> bool:
    """Return whether the reply to a pop of `count` existing elements is read from a view."""
    bytes_max = LARGE_BYTES
    if has_blocked and serves_many(keyspace) and value.is_paged():
        bytes_max = min(index_bytes(value) + PART_BYTES, bytes_max)
    is_large = count > FEW and count * (value.payload_bytes // len(value)) > bytes_max
    return (is_large or count >= LONG_ITEMS) and may_reply_in_parts(keyspace)


def replays_older(keyspace: Keyspace) -> bool:
    """Return whether a reply must be in steps just where it is in release 0.5, for RESPKV.ONCE."""
    return keyspace.context.applying and keyspace.context.semantics < PARTS_SEMANTICS


def having(count: int, reply: Reply) -> Reply:
    """Note that a reply has this many items, so that RESPKV.ONCE need not run its steps."""
    if isinstance(reply, SteppedReply):
        reply.items_min = count
    return reply


def reply_of(
    value: Container, start: int, end: int, build: Build, read: Read = by_position
) -> Reply:
    """Return what `build` makes of some rows."""
    if not is_long_read(value, end - start):
        members, others = read(value, start, end)
        return build(members, others)
    held: Held = []
    return SteppedReply(_built(reading(value, start, end, held, read), held, build), held)


def reading(value: Container, start: int, end: int, held: Held, read: Read) -> Steps[Rows]:
    """Return steps whose result is the present rows. Their lists are added to `held`."""
    if is_long_read(value, end - start) and not _is_quick(value, end - start, read):
        view = view_by_rank(value) if read in (by_rank, members_by_rank) else value.view()
        return _collecting(view, start, end, held, read)
    return at_once(read(value, start, end))


def _is_quick(value: Container, count: int, read: Read) -> bool:
    """Return whether all rows are cached, and few enough for one step. They then need no view."""
    if read is by_position:  # copies no string, and a view would copy each dirty row
        names = value.subtables()[0]
        return bool(names.is_complete() and count <= max(CACHED_ITEMS_MAX, names.dirty_count))
    return (
        (read is by_rank or read is members_by_rank)
        and count <= CACHED_ITEMS_MAX
        and count * (value.memory_bytes() // len(value)) <= CACHED_BYTES_MAX
        and bool(value.subtables()[1].is_complete())
    )


def at_once(rows: Rows) -> Steps[Rows]:
    """Return rows that are read already, as `reading` does."""
    yield 0
    return rows


def view_by_rank(zset: Container) -> Container:
    """Return a view of a paged sorted set, of which only the `order` may be read."""
    names, pages = zset.subtables()
    return zset.with_subtables([names, pages.view()])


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


def _built(rows: Steps[Rows], held: Held, build: Build) -> Steps[Reply]:
    found = yield from rows
    held.clear()
    reply = build(found[0], found[1])
    if not isinstance(reply, SteppedReply):
        return reply
    try:
        return (yield from reply.steps)
    finally:
        held += reply.held
