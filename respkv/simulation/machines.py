"""The machines of one simulated cluster, and what passes between them."""

from collections.abc import Callable
from functools import partial
from typing import Generic, TypeVar

from respkv.cluster.join import Answer
from respkv.network.peer.link import link_grace_ms
from respkv.replica.protocol.snapshot_transfer import SnapshotChunk
from respkv.simulation.host import PORT_BASE
from respkv.simulation.machine import Machine
from respkv.simulation.peers import Frame
from respkv.simulation.world import MILLISECOND, Addressed, Network, World

RESENT = 200 * MILLISECOND  # what TCP takes to repeat a lost packet

Kind = TypeVar("Kind", bound=Machine)


def addresses_of(count: int) -> str:
    """Return `cluster-peers` for the first so many machines."""
    return " ".join([f"127.0.0.1:{PORT_BASE + number}" for number in range(1, count + 1)])


class Machines(Generic[Kind]):
    """Whoever extends it fills `nodes`, by numbers from 1 to `count`, and boots them."""

    def __init__(self, world: World, count: int) -> None:
        self.world = world
        self.network = Network(world, self._deliver, count)
        self.nodes: dict[int, Kind] = {}
        self.places = {number: number for number in range(1, count + 1)}  # where each member runs

    def node_joined(self, node: Kind) -> None:
        """Its peers reach it, and it reaches those that run."""
        self.world.count("nodes joined")
        for number in node.member.network.links:
            other = self.nodes[self.places[number]]
            is_there = other.booted and other.number == number
            node.member.partitions.peer_state(number, is_there)
            if is_there:
                other.later(MILLISECOND, partial(self._link_opens, other, node))
                self.tell(node, number, node.member.network.announcement)

    def dialed(self, node: Kind, number: int) -> None:
        """A node that runs has heard of another member, and reaches it if that runs too.

        The other one may have been dialing in vain: it is let in from now on.
        """
        other = self.nodes[self.places[number]]

        def open_link() -> None:
            if node.booted and other.booted and other.number == number:
                self._link_opens(node, other)
                back = other.member.network.links.get(node.number)
                if back is not None and not back.up:
                    other.handle(partial(self._link_opens, other, node))

        node.later(MILLISECOND, open_link)

    def _link_opens(self, node: Kind, peer: Kind) -> None:
        """A member that runs hears of one that has started, if it knows it for one."""
        node.member.partitions.peer_state(peer.number, True)
        self.tell(node, peer.number, node.member.network.announcement)

    def tell(self, node: Kind, number: int, announcement: bytes) -> None:
        """Carry an announcement to a member: once nothing is cut, if it is the last one by then."""
        target = self.nodes[self.places[number]]

        def arrive() -> None:
            if target.booted and target.number == number:
                target.handle(lambda: target.member._take_announcement(announcement))

        def try_again() -> None:
            if announcement is node.member.network.announcement:
                self.tell(node, number, announcement)

        if (node.id, target.id) in self.network.cut:
            node.later(100 * MILLISECOND, try_again)
        elif announcement:
            self.world.after(MILLISECOND, arrive)

    def publish(self, node: Kind, number: int, channel: bytes, message: bytes) -> None:
        """Carry a message to the subscribers at a member: in order, or not at all."""
        target = self.nodes[self.places[number]]
        if target.booted and (node.id, target.id) not in self.network.cut:
            target.later(
                MILLISECOND, partial(target.member.network.on_publication, channel, message)
            )

    def node_died(self, node: Kind, power_loss: bool) -> None:
        """The others notice it, sooner or later."""
        number = node.number

        def look(other: Kind) -> None:
            if not (node.booted and node.number == number):
                other.member.partitions.peer_state(number, False)

        for other in self.nodes.values():
            if other.booted:
                grace_ms = link_grace_ms(other.config["cluster-election-timeout-ms"])
                delay_ms = grace_ms if power_loss else 1  # a machine that runs refuses at once
                other.later(delay_ms * MILLISECOND, partial(look, other))

    def restart(self, node: Kind) -> None:
        """Start a node again, unless it runs, or is gone for good."""
        if not (node.alive or node.stopped):
            self.world.count("restarts")
            node.boot()

    def ask(
        self,
        asker: Kind,
        number: int,
        argv: list[bytes],
        take: Callable[[Answer], None],
    ) -> None:
        """Carry a question to a node's client port, and its answer back, if nothing is cut."""
        world, network = self.world, self.network
        incarnation = asker.incarnation

        def way(sender: int, recipient: int, call: Callable[[], None]) -> None:
            delay = world.between(200, 2 * MILLISECOND)
            if world.happens(network.loss):
                delay += RESENT
            if (sender, recipient) not in network.cut:
                world.after(delay, call)

        def back(answer: Answer) -> None:
            if asker.alive and asker.incarnation == incarnation:
                asker.handle(lambda: take(answer))

        def arrive() -> None:
            target = self.nodes[number]

            def reply() -> None:
                answer = target.answer(argv)
                way(number, asker.id, lambda: back(answer))

            if target.alive:
                target.handle(reply)
            else:
                way(number, asker.id, lambda: back(None))

        world.count("forming questions")
        way(asker.id, number, arrive)

    def _deliver(self, frame: Addressed) -> None:
        assert isinstance(frame, Frame)
        node = self.nodes[frame.recipient]
        if node.alive:
            for _, message in frame.messages:
                if isinstance(message, SnapshotChunk):
                    self.world.count("snapshot chunks")
            node.handle(lambda: node.receive(frame))
