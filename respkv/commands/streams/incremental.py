"""Very many entries of a stream, turned into a reply in steps, as they were at one moment."""

from bisect import bisect_right
from typing import Any

from respkv.commands.streams.ids import show_id
from respkv.keyspace.types.stream import Stream
from respkv.keyspace.types.stream_node import Node
from respkv.steps import Steps
from respkv.wire.reply import PairMap, SteppedReply
from respkv.wire.streamed_reply import LONG_ITEMS

Shown = list[bytes | list[bytes]]


class Part:
    """Neighbouring entries of a node as of now: later the node may get more, or some be deleted."""

    def __init__(self, node: Node, first: int, end: int) -> None:
        self._node = node
        self._first = first
        self._end = end
        self._deleted = node.deleted
        within = (1 << end) - (1 << first)
        self.live: int = end - first - (node.deleted & within).bit_count()

    def shown(self, backwards: bool) -> list[Shown]:
        """Return the entries in the form of replies."""
        node, deleted = self._node, self._deleted
        found: list[Shown] = [
            [show_id(node.id_at(position)), node.items_at(position)]
            for position in range(self._first, self._end)
            if not deleted >> position & 1
        ]
        if backwards:
            found.reverse()
        return found


class Copied:
    """At most `count` entries with ids from `start` to `end`, as they are when this is made."""

    def __init__(
        self, stream: Stream, start: int, end: int, count: int, backwards: bool = False
    ) -> None:
        self._backwards = backwards
        self._parts: list[Part] = []
        for at in range(max(bisect_right(stream.firsts, start) - 1, 0), len(stream.nodes)):
            node = stream.nodes[at]
            if node.first > end:
                break
            first = node.position(start) if node.first < start else 0
            past = node.position(end + 1) if node.last > end else len(node.ends)
            if first < past:
                self._parts.append(Part(node, first, past))
        self.count: int = min(count, sum([part.live for part in self._parts]))
        if not backwards:
            self._parts.reverse()  # parts are taken from the end, which frees them on the way

    def reply(self) -> SteppedReply:
        """Return a reply with all entries."""
        held: list[list[Any]] = []
        return SteppedReply(self._steps(held), held)

    def _steps(self, held: list[list[Any]]) -> Steps[list[Shown]]:
        entries = yield from self.entries(held)
        held.clear()
        return entries

    def entries(self, held: list[list[Any]]) -> Steps[list[Shown]]:
        """Return all entries; `held` keeps the list until the caller takes it."""
        found: list[Shown] = []
        held += [self._parts, found]
        while self._parts and len(found) < self.count:
            found += self._parts.pop().shown(self._backwards)
            yield 0
        del found[self.count :]
        self._parts.clear()
        return found


def copied_if_long(
    stream: Stream, start: int, end: int, count: int, backwards: bool = False
) -> Copied | None:
    """Return the entries of a range if there are very many, else None."""
    if count < LONG_ITEMS or len(stream) < LONG_ITEMS:
        return None
    copied = Copied(stream, start, end, count, backwards)
    return copied if copied.count >= LONG_ITEMS else None


def long_read(ranges: list[tuple[bytes, Copied]]) -> SteppedReply:
    """Return the new entries of some streams; a stream named twice has one list for both."""
    held: list[list[Any]] = []
    return SteppedReply(_read(ranges, held), held)


def _read(ranges: list[tuple[bytes, Copied]], held: list[list[Any]]) -> Steps[PairMap]:
    found: list[tuple[bytes, list[Shown]]] = []
    shown: dict[int, list[Shown]] = {}
    for key, copied in ranges:
        if id(copied) not in shown:
            shown[id(copied)] = yield from copied.entries(held)
        found.append((key, shown[id(copied)]))
    held.clear()
    return PairMap(found)
