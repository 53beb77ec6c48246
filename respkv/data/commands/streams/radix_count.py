"""Keeps `radix-tree-nodes` of XINFO STREAM up to date, without a pass over the stream for each call.

There is no such tree. What a range of nodes would add to it depends only on their own first IDs, and
on where the paths to their two neighbours branch. At most 17 IDs on each side show that.
"""

from typing import Final

from respkv.data.commands.streams.ids import radix_nodes
from respkv.data.keyspace.types.streams.node import Nodes
from respkv.data.keyspace.types.streams.stream import Stream

COUNTED_AT_ONCE: Final = 4_096  # nodes


def count_radix_nodes(stream: Stream) -> int:
    """Return the `radix_nodes` of a stream, reading only the nodes added since the last call."""
    nodes = stream.nodes
    known = nodes.before_removal
    count = known if isinstance(known, _Count) else _Count()
    if count.catch_up(nodes, stream.last_id):
        nodes.before_removal = count
        return count.total
    nodes.before_removal = None
    return radix_nodes(nodes.firsts(0, nodes.count))


class _Count:
    """`total` is the `radix_nodes` of the first `_counted` nodes of a stream."""

    def __init__(self) -> None:
        self.total = radix_nodes([])
        self._counted = 0

    def catch_up(self, nodes: Nodes, last_id: int) -> bool:
        """Count the later nodes. Return False if XSETID has let IDs descend, now or in future."""
        for start in range(self._counted, nodes.count, COUNTED_AT_ONCE):
            ids = nodes.firsts(max(start - 1, 0), min(start + COUNTED_AT_ONCE, nodes.count))
            if ids[-1] > last_id or ids != sorted(set(ids)):
                return False
        while (start := self._counted) < nodes.count:
            self._counted = min(start + COUNTED_AT_ONCE, nodes.count)
            self.total += self._added_by(nodes, start, self._counted)
        return True

    def __call__(self, nodes: Nodes, start: int, stop: int) -> None:
        """Subtract nodes that are about to be removed."""
        stop = min(stop, self._counted)
        if 2 * (stop - start) > self._counted:  # counting the others again is less work
            nodes.before_removal = None
        elif start < stop:
            self.total -= self._added_by(nodes, start, stop)
            self._counted -= stop - start

    def _added_by(self, nodes: Nodes, start: int, stop: int) -> int:
        below, above = self._branches(nodes, start - 1, -1)[::-1], self._branches(nodes, stop, 1)
        return radix_nodes(below + nodes.firsts(start, stop) + above) - radix_nodes(below + above)

    def _branches(self, nodes: Nodes, index: int, direction: int) -> list[int]:
        """Return a node's ID, and one more for each depth at which its path branches to one side."""
        ids: list[int] = []
        while 0 <= index < self._counted:
            ids += nodes.firsts(index, index + 1)
            differing_bytes = ((ids[0] ^ ids[-1]).bit_length() + 7) // 8
            suffix = (1 << 8 * differing_bytes) - 1
            if direction > 0:
                index = nodes.index_of(ids[0] | suffix) + 1
            else:
                lowest = ids[0] & ~suffix
                index = nodes.index_of(lowest - 1) if lowest else -1
        return ids
