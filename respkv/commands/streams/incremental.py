"""Incremental replies for large stream ranges, consistent as of a single point in time."""

from bisect import bisect_right
from typing import Any

from respkv.commands.streams.ids import format_id
from respkv.keyspace.types.stream import Stream
from respkv.keyspace.types.stream_node import Node
from respkv.steps import Steps
from respkv.wire.reply import PairMap, SteppedReply
from respkv.wire.streamed_reply import LONG_ITEMS

EntryReply = list[bytes | list[bytes]]


class NodeSlice:
    """A point-in-time view of consecutive entries in one stream node.

    The node is shared, not copied. It can change only by appends and deletion marks, so recording
    the bounds and the marks is enough.
    """

    def __init__(self, node: Node, first: int, end: int) -> None:
        self._node = node
        self._first = first
        self._end = end
        self._deleted = node.deleted
        within = (1 << end) - (1 << first)
        self.live: int = end - first - (node.deleted & within).bit_count()

    def replies(self, backwards: bool) -> list[EntryReply]:
        """Format the entries that were live when the slice was created."""
        node, deleted = self._node, self._deleted
        found: list[EntryReply] = [
            [format_id(node.id_at(position)), node.items_at(position)]
            for position in range(self._first, self._end)
            if not deleted >> position & 1
        ]
        if backwards:
            found.reverse()
        return found


class RangeSnapshot:
    """A point-in-time view of at most `count` entries with IDs from `start` to `end`."""

    def __init__(
        self, stream: Stream, start: int, end: int, count: int, backwards: bool = False
    ) -> None:
        self._backwards = backwards
        self._slices: list[NodeSlice] = []
        for at in range(max(bisect_right(stream.firsts, start) - 1, 0), len(stream.nodes)):
            node = stream.nodes[at]
            if node.first > end:
                break
            first = node.position(start) if node.first < start else 0
            past = node.position(end + 1) if node.last > end else len(node.ends)
            if first < past:
                self._slices.append(NodeSlice(node, first, past))
        self.count: int = min(count, sum([node_slice.live for node_slice in self._slices]))
        if not backwards:
            self._slices.reverse()  # slices are popped from the end, which frees them one by one

    def reply(self) -> SteppedReply:
        """Return an incremental reply with all entries."""
        held: list[list[Any]] = []
        return SteppedReply(self._steps(held), held)

    def _steps(self, held: list[list[Any]]) -> Steps[list[EntryReply]]:
        entries = yield from self.entries(held)
        held.clear()
        return entries

    def entries(self, held: list[list[Any]]) -> Steps[list[EntryReply]]:
        """Format all entries. The result is added to `held`, so it is freed lazily on abort."""
        found: list[EntryReply] = []
        held += [self._slices, found]
        while self._slices and len(found) < self.count:
            found += self._slices.pop().replies(self._backwards)
            yield 0
        del found[self.count :]
        self._slices.clear()
        return found


def snapshot_if_long(
    stream: Stream, start: int, end: int, count: int, backwards: bool = False
) -> RangeSnapshot | None:
    """Return a snapshot of a range with at least LONG_ITEMS entries, or None for a shorter one."""
    if count < LONG_ITEMS or len(stream) < LONG_ITEMS:
        return None
    snapshot = RangeSnapshot(stream, start, end, count, backwards)
    return snapshot if snapshot.count >= LONG_ITEMS else None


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
