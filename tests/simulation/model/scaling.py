"""Nodes join, leave and are emptied, and copies move, in the midst of all other troubles.

An operator gives one order after the other, any of which may come at a bad time. A removed node comes
back with an empty disk, and asks to join. In the end the copies lie where the register wants them, and
nowhere else.
"""

from respkv.cluster.replacements import newcomer_number
from respkv.cluster.topology import DRAINED, HOLDING, LEAVING, METADATA
from respkv.errors import CommandError
from respkv.log.snapshot import SNAPSHOT_PREFIX
from respkv.simulation.host import PORT_BASE
from respkv.simulation.machine import DIRECTORY
from respkv.simulation.world import MILLISECOND, SECOND, Violation
from respkv.wire.reply import Reply
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.node import SimulatedNode

FIRST_ORDER = 4 * SECOND
BETWEEN_ORDERS_MS = (100, 4000)
SPARES = 2

ORDERS = ("ADD", "ADD", "ADD", "REMOVE", "REMOVE", "DRAIN", "MOVE", "MOVE", "REBALANCE", "CANCEL")


class GrowingCluster(Cluster):
    """An operator looks after it."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, SPARES)
        self.troubles.wipes = False
        self.troubles.destructions = 0
        self.world.after(FIRST_ORDER, self._order_something)

    def _order_something(self) -> None:
        world = self.world
        if self.troubles.over:
            return
        world.after(world.between(*BETWEEN_ORDERS_MS) * MILLISECOND, self._order_something)
        running = [node for node in self.nodes.values() if node.booted and not node.paused]
        if not running:
            return
        asked = running[world.chance.below(len(running))]
        verb = ORDERS[world.chance.below(len(ORDERS))]
        members = asked.member.register.members
        words = []
        if verb == "ADD":
            waiting = [node for node in self.nodes.values() if node.alive and not node.booted]
            chosen = [node.told_id for node in waiting if node.told_id]
            chosen += [each.member.node_id for each in members.values() if each.duty == DRAINED]
            for node in waiting:
                self.places[newcomer_number(node.told_id or "0")] = node.id
            if not chosen:
                return
            words = [chosen[world.chance.below(len(chosen))]]
        elif verb not in ("REBALANCE", "CANCEL"):
            number = sorted(members)[world.chance.below(len(members))]
            if verb == "REMOVE" and not self._may_remove(asked, number):
                return
            words = [members[number].member.node_id]
            if verb == "MOVE":
                words.insert(0, str(world.chance.below(self.partitions)))
        order = [verb.encode(), *[word.encode() for word in words]]
        asked.handle(lambda: asked.member.metadata.order(order, self._answered))

    def _may_remove(self, asked: SimulatedNode, number: int) -> bool:
        """Return whether three are left, and it is not given up although it comes back.

        The node that decides may take it for lost all the same.
        """
        return asked.member.view.nodes[number].up and len(self.register().members) > 3

    def _answered(self, reply: Reply) -> None:
        self.world.count("orders refused" if isinstance(reply, CommandError) else "orders done")

    def retired(self, node: SimulatedNode) -> None:
        """Its machine is used again, with an empty disk."""
        self.world.count("nodes removed")
        self.gone.add(node.id)
        node.forget_everything()
        addresses = [
            f"127.0.0.1:{PORT_BASE + number}" for number in self.nodes if number != node.id
        ]
        node.config.set("cluster-peers", "", "simulation")
        node.config.set("cluster-join", " ".join(addresses), "simulation")

    def _check_peace(self) -> None:
        super()._check_peace()
        register = self.register()
        for partition, place in register.places.items():
            if place.wanted or place.others:
                raise Violation(f"after healing partition {partition} moves on: {vars(place)}")
            self.world.count("copies moved", place.stamp > 0)
        for node in self.nodes.values():
            number = node.number
            if not node.booted or number not in register.members:
                continue  # one that was removed may not have heard of it
            held = {at for at, place in register.places.items() if number in place.voters}
            named = {
                int(name.removeprefix(SNAPSHOT_PREFIX).split("-")[0])
                for name in node.disk.names(DIRECTORY)
                if name.startswith(SNAPSHOT_PREFIX)
            }
            if set(node.groups) != held or not named <= held:
                raise Violation(f"node {node.id} holds {set(node.groups)}, {named} and not {held}")
        if any([each.duty == LEAVING for each in register.members.values()]):
            raise Violation("after healing somebody is still to leave")
        if METADATA not in register.places or all(
            [each.duty != HOLDING for each in register.members.values()]
        ):
            raise Violation("nobody is left")
