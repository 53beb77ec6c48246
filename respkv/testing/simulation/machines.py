"""The machines of one simulated cluster, and the traffic between them."""

from collections.abc import Callable
from functools import partial

from respkv.replication.cluster.join import Answer
from respkv.replication.replica.protocol.snapshot_transfer import SnapshotChunk
from respkv.server.network.peer.link import link_grace_ms
from respkv.testing.simulation.bandwidth import LimitedLink
from respkv.testing.simulation.host import PORT_BASE
from respkv.testing.simulation.machine import Machine
from respkv.testing.simulation.peers import Frame
from respkv.testing.simulation.world import MILLISECOND, Addressed, Network, World

RETRANSMIT_DELAY = 200 * MILLISECOND  # TCP's retransmission delay for a lost packet


def addresses_of(count: int) -> str:
    """Return the `cluster-peers` value for the first `count` machines."""
    return " ".join([f"127.0.0.1:{PORT_BASE + number}" for number in range(1, count + 1)])


class Machines[Kind: Machine]:
    """Connects the machines. A subclass fills `nodes`, numbered 1 to `count`, and boots them."""

    def __init__(self, world: World, count: int) -> None:
        self.world = world
        self.network = Network(world, self._deliver, count)
        self.nodes: dict[int, Kind] = {}
        self.limited_links: dict[tuple[int, int], LimitedLink] = {}  # by sender and recipient
        self.machine_of = {
            number: number for number in range(1, count + 1)
        }  # member number -> machine

    def node_joined(self, node: Kind) -> None:
        """Open the links between a node that has just started and its running peers."""
        self.world.count("nodes joined")
        for number in () if node.is_standalone else node.member.network.links:
            other = self.nodes[self.machine_of[number]]
            is_there = other.booted and other.number == number
            node.member.partitions.peer_state(number, is_there)
            if is_there:
                other.later(MILLISECOND, partial(self._link_opens, other, node))
                self.send_announcement(node, number, node.member.network.announcement)

    def dialed(self, node: Kind, number: int) -> None:
        """Open the link to a member that `node` has just learned of, if both are running.

        The reverse link opens too, because `node` accepts that member's connections from now on.
        """
        other = self.nodes[self.machine_of[number]]

        def open_link() -> None:
            if node.booted and other.booted and other.number == number:
                self._link_opens(node, other)
                back = other.member.network.links.get(node.number)
                if back is not None and not back.up:
                    other.handle(partial(self._link_opens, other, node))

        node.later(MILLISECOND, open_link)

    def _link_opens(self, node: Kind, peer: Kind) -> None:
        """Mark a peer as up on `node`, and send it the node's announcement."""
        node.member.partitions.peer_state(peer.number, True)
        self.send_announcement(node, peer.number, node.member.network.announcement)

    def send_announcement(self, node: Kind, number: int, announcement: bytes) -> None:
        """Deliver an announcement; while the link is cut, retry unless it has been superseded.

        The last one for a removed node is never superseded. It stands in for the refused handshake
        from which a real node learns of its removal.
        """
        target = self.nodes[self.machine_of[number]]

        def arrive() -> None:
            if target.booted and target.number == number and not self._refuses(target, node):
                target.handle(lambda: target.member.gossip._handle_announcement(announcement))

        def try_again() -> None:
            peers = node.member.network
            if announcement is peers.announcement or number not in peers.links:
                self.send_announcement(node, number, announcement)

        if (node.id, target.id) in self.network.cut:
            node.later(100 * MILLISECOND, try_again)
        elif announcement:
            self.world.after(MILLISECOND, arrive)

    def publish(self, node: Kind, number: int, channel: bytes, message: bytes) -> None:
        """Deliver a pub/sub message to a member: in order, and at most once."""
        target = self.nodes[self.machine_of[number]]
        if target.booted and (node.id, target.id) not in self.network.cut:
            deliver = partial(target.member.relay.receive, channel, message)
            target.later(self.latency(node.id, target.id), deliver)

    def latency(self, sender: int, recipient: int) -> int:
        """Return how long a pub/sub message takes from one machine to another."""
        return MILLISECOND

    def node_died(self, node: Kind, power_loss: bool) -> None:
        """Let the other nodes detect the crash after a realistic delay."""
        number = node.number
        for ends, link in self.limited_links.items():
            if node.id in ends:
                link.clear()

        def check(other: Kind) -> None:
            if not (node.booted and node.number == number):
                other.member.partitions.peer_state(number, False)

        for other in self.nodes.values():
            if other.booted:
                grace_ms = link_grace_ms(other.config["cluster-election-timeout-ms"])
                delay_ms = grace_ms if power_loss else 1  # a live host refuses connections at once
                other.later(delay_ms * MILLISECOND, partial(check, other))

    def restart(self, node: Kind) -> None:
        """Restart a node, unless it is running or permanently stopped."""
        if not (node.alive or node.stopped):
            self.world.count("restarts")
            node.boot()

    def ask(
        self,
        origin: Kind,
        number: int,
        argv: list[bytes],
        on_answer: Callable[[Answer], None],
    ) -> None:
        """Deliver a bootstrap request to a node's client port and return the answer, unless cut."""
        world, network = self.world, self.network
        incarnation = origin.incarnation

        def transmit(sender: int, recipient: int, call: Callable[[], None]) -> None:
            delay = world.between(200, 2 * MILLISECOND)
            if world.happens(network.loss):
                delay += RETRANSMIT_DELAY
            if (sender, recipient) not in network.cut:
                world.after(delay, call)

        def back(answer: Answer) -> None:
            if origin.alive and origin.incarnation == incarnation:
                origin.handle(lambda: on_answer(answer))

        def arrive() -> None:
            target = self.nodes[number]

            def reply() -> None:
                answer = target.answer(argv)
                transmit(number, origin.id, lambda: back(answer))

            if target.alive:
                target.handle(reply)
            else:
                transmit(number, origin.id, lambda: back(None))

        world.count("bootstrap requests")
        transmit(origin.id, number, arrive)

    def _refuses(self, node: Kind, sender: Kind) -> bool:
        """Return whether a takeover has removed the sender; if so, answer as a handshake would."""
        if not node.booted or node.is_standalone or not node.member.network.taken_over:
            return False
        survivors = node.member.network.taken_over.get(sender.discovery.membership.node_id)
        if survivors and sender.booted and (node.id, sender.id) not in self.network.cut:
            witness_id = node.member.membership.node_id
            sender.later(
                MILLISECOND, partial(sender.member.gossip.handle_takeover, witness_id, survivors)
            )
        return survivors is not None

    def _deliver(self, frame: Addressed) -> None:
        assert isinstance(frame, Frame)
        node, sender = self.nodes[frame.recipient], self.nodes[frame.sender]
        # A node accepts a peer's new process only after the links of the old one have closed. The
        # protocol relies on that order only if a restart can lose acknowledged entries.
        is_overtaken = sender.booted and 0 < frame.incarnation < sender.incarnation
        if is_overtaken and sender.config["appendfsync"] != "always":
            return
        if node.alive and not self._refuses(node, sender):
            for _, message in frame.messages:
                if isinstance(message, SnapshotChunk):
                    self.world.count("snapshot chunks")
            node.handle(lambda: node.receive(frame))
