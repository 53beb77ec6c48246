"""Incremental replies for large stream ranges, consistent as of a single point in time."""

from typing import Any, Final, cast
from weakref import WeakValueDictionary

from respkv.base.steps import Steps
from respkv.data.commands.long_reads import is_long_read
from respkv.data.commands.streams.ids import format_id
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.streams.node import NODE_ENTRIES_MAX
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.wire.reply import PairMap, SteppedReply
from respkv.data.wire.streamed_reply import LONG_ITEMS

EntryReply = list[bytes | list[bytes]]


class SharedView:
    """Shared by the replies of one command, and of the blocked calls that it serves."""

    def __init__(self, stream: Stream) -> None:
        self.original = stream  # keeps its `id` unique
        self.stream = cast(Stream, stream.view())


_views: Final[WeakValueDictionary[tuple[int, ...], SharedView]] = WeakValueDictionary()


def shared_view(keyspace: Keyspace, stream: Stream) -> SharedView:
    """Return a view of the entries as the running logged command leaves them."""
    context = keyspace.context
    moment = id(stream), stream.last_id, context.term, context.index, context.position
    view = _views.get(moment)
    if view is None:
        view = _views[moment] = SharedView(stream)
    return view


class RangeSnapshot:
    """A point-in-time view of at most `count` entries with IDs from `start` to `end`."""

    def __init__(
        self, stream: Stream, start: int, end: int, count: int, backwards: bool = False
    ) -> None:
        self._view = cast(Stream, stream.view())
        self._start, self._end, self._count = start, end, count
        self._backwards = backwards
        self._items_min = stream.count_between(start, end, min(count, LONG_ITEMS))

    def reply(self) -> SteppedReply:
        """Return an incremental reply with all entries."""
        held: list[list[Any]] = []
        reply = SteppedReply(self._steps(held), held)
        reply.items_min = self._items_min
        return reply

    def _steps(self, held: list[list[Any]]) -> Steps[list[EntryReply]]:
        entries = yield from self.entries(held)
        held.clear()
        return entries

    def entries(self, held: list[list[Any]]) -> Steps[list[EntryReply]]:
        """Format all entries. The result is added to `held`, so it is freed lazily on abort."""
        found: list[EntryReply] = []
        held.append(found)
        view, start, end = self._view, self._start, self._end
        read = view.reverse_range if self._backwards else view.range
        step = min(view.part_items(), NODE_ENTRIES_MAX)
        while some := read(start, end, min(step, self._count - len(found))):
            found += [[format_id(entry_id), items] for entry_id, items in some]
            start, end = (start, some[-1][0] - 1) if self._backwards else (some[-1][0] + 1, end)
            yield 0
        return found


def is_long_range(stream: Stream, start: int, end: int, count: int) -> bool:
    """Return whether a range has at least LONG_ITEMS entries, or would take as long to read."""
    count = min(count, len(stream))
    if count < LONG_ITEMS and not is_long_read(stream, count):
        return False
    count = stream.count_between(start, end, min(count, LONG_ITEMS))
    return count >= LONG_ITEMS or is_long_read(stream, count)


def incremental_read(ranges: list[tuple[bytes, RangeSnapshot]]) -> SteppedReply:
    """Return the incremental XREAD reply; a range that is named twice is formatted once."""
    held: list[list[Any]] = []
    return SteppedReply(_read(ranges, held), held)


def _read(ranges: list[tuple[bytes, RangeSnapshot]], held: list[list[Any]]) -> Steps[PairMap]:
    found: list[tuple[bytes, list[EntryReply]]] = []
    replies: dict[int, list[EntryReply]] = {}
    for key, snapshot in ranges:
        if id(snapshot) not in replies:
            replies[id(snapshot)] = yield from snapshot.entries(held)
        found.append((key, replies[id(snapshot)]))
    held.clear()
    return PairMap(found)
