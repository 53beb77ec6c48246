"""Subscriber counts of the other nodes in replicated mode, for PUBLISH and PUBSUB replies."""

from typing import Final

from respkv.server.pubsub.pattern_index import PatternIndex

CHANNELS: Final = b""  # the values of `broker.Kind.letter`
PATTERNS: Final = b"p"
SHARD_CHANNELS: Final = b"s"


class RemoteSubscribers:
    """The subscriber counts that peers have reported. Empty except in replicated mode."""

    def __init__(self) -> None:
        # kind → channel or pattern → node → number of subscribers
        self._counts: dict[bytes, dict[bytes, dict[int, int]]] = {
            CHANNELS: {},
            PATTERNS: {},
            SHARD_CHANNELS: {},
        }
        self._patterns = PatternIndex()

    def set_count(self, node: int, kind: bytes, name: bytes, count: int) -> None:
        """Record a peer's current number of subscribers of a channel or pattern."""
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
        """Drop a peer's counts, because it is gone or is about to resend all of them."""
        for kind, names in self._counts.items():
            for name in [name for name, nodes in names.items() if node in nodes]:
                self.set_count(node, kind, name, 0)

    def names(self, kind: bytes) -> list[bytes]:
        """Return the channels or patterns that have remote subscribers."""
        return list(self._counts[kind])

    def count(self, kind: bytes, name: bytes) -> int:
        """Return the number of remote subscribers of a channel or pattern."""
        nodes = self._counts[kind].get(name)
        return 0 if nodes is None else sum(nodes.values())

    def receivers(self, channel: bytes) -> int:
        """Return how many deliveries a message to this channel causes on other nodes."""
        patterns = self._patterns.matching(channel)
        return self.count(CHANNELS, channel) + sum(
            [self.count(PATTERNS, pattern) for pattern in patterns]
        )
