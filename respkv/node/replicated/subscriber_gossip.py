"""Replicated mode: gossips pub/sub subscriber counts between nodes.

Messages to each peer carry sequence numbers. A node that has missed one, or has just started,
requests the full state.
"""

from collections.abc import Callable, Iterator
from typing import Final

from respkv.node.pubsub.broker import KINDS, Kind, PubSub
from respkv.node.pubsub.remote_subscribers import RemoteSubscribers
from respkv.wire.run import Argv

PART_BYTES: Final = 32 << 10  # approximate size limit of one message


class SubscriberGossip:
    """Sends changes of the local subscriber counts to peers, and records the peers' counts.

    `send(node, sequence, is_reset, fields)` transmits one message. `fields` holds triples of kind,
    name and count. With `is_reset`, the receiver first discards the sender's earlier counts.
    """

    def __init__(
        self,
        pubsub: PubSub,
        nodes: Callable[[], list[int]],
        call_soon: Callable[[Callable[[], None]], object],
        send: Callable[[int, int, bool, Argv], None],
        starts: int,
    ) -> None:
        """`nodes` returns the reachable peers."""
        self._pubsub = pubsub
        self._remote: RemoteSubscribers = pubsub.remote_subscribers
        self._nodes = nodes
        self._call_soon = call_soon
        self._transmit = send
        self._first = starts << 32  # above every sequence number of earlier processes
        self._sent: dict[int, int] = {}  # by node: the last sequence number sent
        self._received: dict[int, int] = {}  # by node: the last sequence number received
        self._changed: dict[tuple[Kind, bytes], None] = {}

    def last_sent(self, node: int) -> int:
        """Return the sequence number of the last message sent to a node."""
        return self._sent.get(node, self._first)

    def has_all(self, node: int, sequence: int) -> bool:
        """Return whether all of a peer's messages up to `sequence` were received."""
        return self._received.get(node) == sequence

    def receive(self, node: int, sequence: int, is_reset: bool, fields: Argv) -> None:
        """Record a peer's subscriber counts, unless there is a gap in the sequence."""
        if is_reset:
            self._remote.forget(node)
        elif self._received.get(node) != sequence - 1:
            self._received.pop(node, None)
            return
        self._received[node] = sequence
        for at in range(0, len(fields), 3):
            self._remote.set_count(node, fields[at], fields[at + 1], int(fields[at + 2]))

    def forget(self, node: int) -> None:
        """Discard the counts of a peer that has become unreachable."""
        if self._received.pop(node, None) is not None:
            self._remote.forget(node)

    def send_all(self, node: int) -> None:
        """Send a peer the full state."""
        subscribers = self._pubsub.subscribers
        names = [(kind, name) for kind in KINDS for name in subscribers[kind]]
        is_reset = True
        for fields in self._parts(names) if names else [[]]:
            self._send(node, is_reset, fields)
            is_reset = False

    def note_change(self, kind: Kind, name: bytes) -> None:
        if not self._changed:
            self._call_soon(self._send_changes)
        self._changed[kind, name] = None

    def _send_changes(self) -> None:
        changed, self._changed = self._changed, {}
        for fields in self._parts(list(changed)):
            for node in self._nodes():
                self._send(node, False, fields)

    def _send(self, node: int, is_reset: bool, fields: Argv) -> None:
        self._sent[node] = self.last_sent(node) + 1
        self._transmit(node, self._sent[node], is_reset, fields)

    def _parts(self, names: list[tuple[Kind, bytes]]) -> Iterator[Argv]:
        fields: Argv = []
        size = 0
        for kind, name in names:
            count = len(self._pubsub.subscribers[kind].get(name, ()))
            fields += (kind.letter, name, b"%d" % count)
            size += len(name) + 30
            if size > PART_BYTES:
                yield fields
                fields, size = [], 0
        if fields:
            yield fields
