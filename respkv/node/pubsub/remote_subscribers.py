"""How many subscribers there are at other nodes, where several nodes look like one server."""

from typing import Final

from respkv.node.pubsub.pattern_index import PatternIndex

CHANNELS: Final = b""  # the letters of `pubsub.Kind`
PATTERNS: Final = b"p"
SHARD_CHANNELS: Final = b"s"


class Elsewhere:
    """What the other nodes have told; in other modes there is nothing here."""

    def __init__(self) -> None:
        # By kind and name: the nodes that have subscribers, and how many.
        self._counts: dict[bytes, dict[bytes, dict[int, int]]] = {
            CHANNELS: {},
            PATTERNS: {},
            SHARD_CHANNELS: {},
        }
        self._patterns = PatternIndex()

    def note(self, node: int, kind: bytes, name: bytes, count: int) -> None:
        """Another node has so many subscribers to this now."""
        names = self._counts[kind]
        if count:
            if name not in names:
                names[name] = {}
                if kind == PATTERNS:
                    self._patterns.add(name)
            names[name][node] = count
        elif name in names:
            names[name].pop(node, None)
            if not names[name]:
                del names[name]
                if kind == PATTERNS:
                    self._patterns.remove(name)

    def forget(self, node: int) -> None:
        """A node is gone, or tells everything anew."""
        for kind, names in self._counts.items():
            for name in [name for name, nodes in names.items() if node in nodes]:
                self.note(node, kind, name, 0)

    def names(self, kind: bytes) -> list[bytes]:
        """Return what has subscribers."""
        return list(self._counts[kind])

    def count(self, kind: bytes, name: bytes) -> int:
        """Return how many clients have subscribed to this."""
        nodes = self._counts[kind].get(name)
        return 0 if nodes is None else sum(nodes.values())

    def receivers(self, channel: bytes) -> int:
        """Return how many times a message of a channel is sent at other nodes."""
        patterns = self._patterns.matching(channel)
        return self.count(CHANNELS, channel) + sum(
            [self.count(PATTERNS, pattern) for pattern in patterns]
        )
