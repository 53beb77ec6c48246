"""A simulated node's end of the network: one frame for each peer and turn, as `PeerNetwork` has it."""

from collections.abc import Callable
from typing import Protocol

from respkv.cluster.view import ClusterView
from respkv.network.peer.fault_hook import Gate
from respkv.network.peer.protocol import PeerCounters
from respkv.replica.protocol.codec import PeerMessage


class Frame:
    """What one node says to another at the end of a turn, or a part of it: lost or late as a whole.

    Messages are from member to member, frames from machine to machine.
    """

    __slots__ = ("messages", "recipient", "sender")

    def __init__(
        self, sender: int, recipient: int, messages: list[tuple[int, PeerMessage]]
    ) -> None:
        self.sender = sender
        self.recipient = recipient
        self.messages = messages


class Wires(Protocol):
    """What carries one node's messages; others are named by their numbers as members."""

    def dial(self, number: int) -> None:
        """Open a link, if the other runs."""

    def tell(self, number: int, announcement: bytes) -> None:
        """Carry an announcement."""

    def carry(self, number: int, messages: list[tuple[int, PeerMessage]]) -> None:
        """Carry the messages of a turn."""

    def publish(self, number: int, channel: bytes, message: bytes) -> None:
        """Carry a message for subscribers."""


class SimulatedLink:
    """What is asked of a link with another member."""

    def __init__(self, view: ClusterView, number: int) -> None:
        self._view = view
        self._number = number

    @property
    def up(self) -> bool:
        """Whether it is connected."""
        return self._view.nodes[self._number].up


class SimulatedPeers:
    """Stands where `node.cluster` has its `PeerNetwork`."""

    def __init__(self, view: ClusterView, wires: Wires) -> None:
        self.counters = PeerCounters()
        self.links: dict[int, SimulatedLink] = {}  # by the member's number
        self.announcement = b""
        self.replaced: set[str] = set()
        self.on_introduction: object = None  # nobody introduces himself here
        self.on_announcement: object = None
        self.on_publication: Callable[[bytes, bytes], object] = lambda channel, message: None
        self.gate = Gate()
        self.heard: dict[int, float] = {}
        self._view = view
        self._wires = wires
        self._queues: dict[int, list[tuple[int, PeerMessage]]] = {}

    def set_peer(self, number: int, *_: object, wants_tls: bool = False) -> None:
        """Have a link with a member, wherever it is."""
        if number not in self.links:
            self.links[number] = SimulatedLink(self._view, number)
            self._wires.dial(number)

    def use_semantics(self, semantics: int) -> None:
        """All nodes are of one release."""

    def announce(self, announcement: bytes) -> None:
        """Tell all peers now, and each whose link opens later."""
        self.announcement = announcement
        for number in self.links:
            self._wires.tell(number, announcement)

    def tell(self, number: int, announcement: bytes) -> None:
        """Send an announcement to one peer, unless the link is cut now."""
        if number in self.links:
            self._wires.tell(number, announcement)

    def send(self, partition: int, message: PeerMessage) -> None:
        """Queue a message for its recipient, until `flush`."""
        self._queues.setdefault(message.recipient, []).append((partition, message))

    def flush(self) -> None:
        """Everything queued in this turn leaves."""
        if not self._queues:
            return
        queues, self._queues = self._queues, {}
        for number, messages in queues.items():
            if number in self.links:  # else it is no member any more
                self._wires.carry(number, messages)

    def publish(self, channel: bytes, message: bytes) -> None:
        """Send a message to the subscribers at all peers."""
        for number in self.links:
            self._wires.publish(number, channel, message)

    def connections(self) -> list[tuple[int, bool, int, int]]:
        """Return none: there are no sockets."""
        return []
