"""Replicated mode: gossips pub/sub subscriber counts between nodes.

Messages to each peer carry sequence numbers. A node that has missed one, or has just started,
requests the full state. A client's confirmation waits until the peers have acknowledged its change,
so PUBLISH can count the subscribers of all nodes without asking them.
"""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from respkv.data.wire.run import Argv
from respkv.server.pubsub.broker import KINDS, Kind, Publisher, PubSub
from respkv.server.pubsub.remote_subscribers import RemoteSubscribers

PART_BYTES: Final = 32 << 10  # approximate size limit of one message
ACKNOWLEDGE_TICKS: Final = 10  # no confirmation waits longer for a peer


class Report(NamedTuple):
    """One message to a peer."""

    sequence: int
    is_reset: bool  # the receiver first discards the sender's earlier counts
    is_awaited: bool  # the receiver acknowledges it
    fields: Argv  # triples of kind, name and count


class _Confirmations(NamedTuple):
    """The clients that changed their subscriptions in one turn."""

    number: int
    clients: list[Publisher]
    sequences: dict[int, int]  # by node: the report that has the changes
    tick: int


class SubscriberGossip:
    """Sends changes of the local subscriber counts to peers, and records the peers' counts."""

    def __init__(
        self,
        pubsub: PubSub,
        nodes: Callable[[], list[int]],
        call_soon: Callable[[Callable[[], None]], object],
        send: Callable[[int, Report], None],
        starts: int,
    ) -> None:
        """`nodes` returns the peers that get reports."""
        self._pubsub = pubsub
        self._remote: RemoteSubscribers = pubsub.remote_subscribers
        self._nodes = nodes
        self._call_soon = call_soon
        self._transmit = send
        self._first = starts << 32  # above every sequence number of earlier processes
        self._sent: dict[int, int] = {}  # by node: the last sequence number sent
        self._received: dict[int, int] = {}  # by node: the last sequence number received
        self._changed: dict[tuple[Kind, bytes], None] = {}
        self._awaited: list[int] = []  # the peers that confirmations wait for, unless they lag
        self._lagging: set[int] = set()  # those that took too long, and have not caught up since
        self._requested: dict[int, int] = {}  # by node: the last sequence number to acknowledge
        self._acknowledged: dict[int, int] = {}  # by node
        self._clients: dict[Publisher, None] = {}  # those that wait for `_changed`
        self._confirmations: deque[_Confirmations] = deque()
        self._last_number = 0  # of `_confirmations`
        self._ticks = 0

    def last_sent(self, node: int) -> int:
        """Return the sequence number of the last message sent to a node."""
        return self._sent.get(node, self._first)

    def has_all(self, node: int, sequence: int) -> bool:
        """Return whether all of a peer's messages up to `sequence` were received."""
        return self._received.get(node) == sequence

    def has_counts(self, node: int) -> bool:
        """Return whether a peer's full state was received, and every change up to its last one."""
        return node in self._received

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
            self._send(node, is_reset, node in self._awaited, fields)
            is_reset = False

    def note_change(self, kind: Kind, name: bytes) -> None:
        if not self._changed:
            self._call_soon(self._send_changes)
        self._changed[kind, name] = None

    def withhold_output(self, client: Publisher) -> None:
        """Keep a client's confirmation back until the peers have the changes of this turn."""
        if self._changed and self._awaited:
            self._clients[client] = None
            client.awaited_report = self._last_number + 1

    def await_only(self, nodes: list[int]) -> None:
        """Set the peers that confirmations wait for."""
        self._awaited = nodes
        self._confirm()

    def acknowledged(self, node: int, sequence: int) -> None:
        """Record that a peer has all reports up to `sequence`."""
        self._acknowledged[node] = sequence
        if sequence == self._requested.get(node):
            self._lagging.discard(node)
        self._confirm()

    def tick(self) -> None:
        """Stop waiting for the peers that have not acknowledged in time."""
        self._ticks += 1
        if self._confirmations and self._ticks - self._confirmations[0].tick >= ACKNOWLEDGE_TICKS:
            self._lagging.update(self._missing(self._confirmations[0]))
            self._confirm()

    def _missing(self, confirmations: _Confirmations) -> list[int]:
        return [
            node
            for node, sequence in confirmations.sequences.items()
            if self._acknowledged.get(node, 0) < sequence
            and node in self._awaited
            and node not in self._lagging
        ]

    def _confirm(self) -> None:
        while self._confirmations and not self._missing(self._confirmations[0]):
            confirmations = self._confirmations.popleft()
            for client in confirmations.clients:
                client.release_confirmations(confirmations.number)

    def _send_changes(self) -> None:
        changed, self._changed = self._changed, {}
        clients, self._clients = list(self._clients), {}
        nodes = self._nodes()
        for fields in self._parts(list(changed)):
            for node in nodes:
                self._send(node, False, bool(clients), fields)
        if clients:
            self._last_number += 1
            sequences = {node: self.last_sent(node) for node in nodes}
            self._confirmations.append(
                _Confirmations(self._last_number, clients, sequences, self._ticks)
            )
            self._confirm()

    def _send(self, node: int, is_reset: bool, is_awaited: bool, fields: Argv) -> None:
        sequence = self._sent[node] = self.last_sent(node) + 1
        if is_awaited:
            self._requested[node] = sequence
        self._transmit(node, Report(sequence, is_reset, is_awaited, fields))

    def _parts(self, names: list[tuple[Kind, bytes]]) -> Iterator[Argv]:
        fields: Argv = []
        size = 0
        for kind, name in names:
            count = self._pubsub.reported_count(kind, name)
            fields += (kind.letter, name, b"%d" % count)
            size += len(name) + 30
            if size > PART_BYTES:
                yield fields
                fields, size = [], 0
        if fields:
            yield fields
