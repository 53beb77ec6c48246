"""The simulated `PeerNetwork`: like the real one, it sends one frame per peer and turn."""

from typing import Protocol

from respkv.base.steps import Waits
from respkv.replication.cluster.view import ClusterView
from respkv.replication.replica.protocol.codec import PeerMessage
from respkv.server.network.peer.protocol import PeerCounters


class Frame:
    """Messages from one turn for one peer, which are lost or delayed together.

    Messages are addressed by member number, and frames by machine number.
    """

    __slots__ = ("incarnation", "messages", "recipient", "sender")

    def __init__(
        self,
        sender: int,
        recipient: int,
        messages: list[tuple[int, PeerMessage]],
        incarnation: int = 0,
    ) -> None:
        self.incarnation = incarnation  # of the sender; 0: not recorded
        self.sender = sender
        self.recipient = recipient
        self.messages = messages


class Wires(Protocol):
    """The transport for one node's messages. Peers are identified by member number."""

    def dial(self, number: int) -> None:
        """Open a link, if the peer is running."""

    def send_announcement(self, number: int, announcement: bytes) -> None:
        """Send an announcement."""

    def carry(self, number: int, messages: list[tuple[int, PeerMessage]]) -> None:
        """Send the messages of one turn."""

    def publish(self, number: int, channel: bytes, message: bytes) -> None:
        """Send a pub/sub message."""


class SimulatedLink:
    """The part of a peer link's interface that a member uses."""

    def __init__(self, view: ClusterView, number: int) -> None:
        self._view = view
        self._number = number

    @property
    def up(self) -> bool:
        """Whether the link is connected."""
        return self._view.nodes[self._number].up


class SimulatedPeers:
    """A fake for a member's `PeerNetwork`."""

    def __init__(self, view: ClusterView, wires: Wires) -> None:
        self.counters = PeerCounters()
        self.links: dict[int, SimulatedLink] = {}  # by member number
        self.announcement = b""
        self.replaced: set[str] = set()
        self.taken_over: dict[str, list[int]] = {}
        self.last_received: dict[int, float] = {}
        self._view = view
        self._wires = wires
        self._queues: dict[int, list[tuple[int, PeerMessage]]] = {}

    def set_peer(self, number: int, *_: object, wants_tls: bool = False) -> None:
        """Add a link to a member; the address is ignored."""
        if number not in self.links:
            self.links[number] = SimulatedLink(self._view, number)
            self._wires.dial(number)

    def use_semantics(self, semantics: int) -> None:
        """Do nothing: all simulated nodes run the same release."""

    def announce(self, announcement: bytes) -> None:
        """Send an announcement to all peers now, and to each peer whose link opens later."""
        self.announcement = announcement
        for number in self.links:
            self._wires.send_announcement(number, announcement)

    def send_announcement(self, number: int, announcement: bytes) -> None:
        """Send an announcement to one peer."""
        if number in self.links:
            self._wires.send_announcement(number, announcement)

    def send(self, partition: int, message: PeerMessage) -> None:
        """Queue a message for its recipient, until `flush`."""
        self._queues.setdefault(message.recipient, []).append((partition, message))

    def flush(self) -> None:
        """Send the messages queued in this turn."""
        if not self._queues:
            return
        queues, self._queues = self._queues, {}
        for number, messages in queues.items():
            if number in self.links:  # otherwise the peer is no longer a member
                self._wires.carry(number, messages)

    def publish(
        self, channel: bytes, message: bytes, recipient: int = 0, is_counted: bool = True
    ) -> None:
        """Send a pub/sub message to one peer or, by default, to all."""
        for number in self.links:
            if recipient in (0, number):
                self._wires.publish(number, channel, message)

    def draining(self, seconds_max: float) -> Waits:
        """Wait for nothing: a resumed machine handles its frames in the order of their arrival."""
        return iter(())

    def connections(self) -> list[tuple[int, bool, int, int]]:
        """Return an empty list: there are no sockets."""
        return []
