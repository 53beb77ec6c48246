"""Nodes are added, drained and removed, and replicas move, under all other faults.

An operator sends admin requests at random times. A removed node restarts with an empty disk and
asks to join. At the end, the replicas must be exactly where the topology places them.
"""

from collections.abc import Sequence

from respkv.base.errors import CommandError
from respkv.data.log.snapshot import SNAPSHOT_PREFIX
from respkv.data.wire.reply import Reply
from respkv.replication.cluster.replacements import joined_node_number
from respkv.replication.cluster.topology import ACTIVE, DRAINED, LEAVING, METADATA
from respkv.testing.simulation.host import PORT_BASE
from respkv.testing.simulation.machine import DIRECTORY
from respkv.testing.simulation.world import MILLISECOND, SECOND, Violation
from tests.simulation.model.cluster import Cluster, Shape
from tests.simulation.model.node import SimulatedNode

FIRST_REQUEST = 4 * SECOND
BETWEEN_REQUESTS_MS = (100, 4000)
SPARES = 2

SUBCOMMANDS = (
    "ADD",
    "ADD",
    "ADD",
    "REMOVE",
    "REMOVE",
    "DRAIN",
    "MOVE",
    "MOVE",
    "COPIES",
    "REBALANCE",
    "CANCEL",
)


class ScalingCluster(Cluster):
    """A cluster that receives random admin requests."""

    members_min = 3

    def __init__(
        self, seed: int, shapes: Sequence[Shape] = (), spares: int = SPARES, calm: bool = False
    ) -> None:
        super().__init__(seed, spares, shapes, calm)
        self.faults.wipes = self.faults.with_bit_flips = False
        self.faults.destructions = 0
        self.world.after(FIRST_REQUEST, self._keep_requesting)

    def _keep_requesting(self) -> None:
        world = self.world
        if self.faults.over:
            return
        world.after(world.between(*BETWEEN_REQUESTS_MS) * MILLISECOND, self._keep_requesting)
        self.send_admin_request()

    def send_admin_request(self, subcommands: Sequence[str] = SUBCOMMANDS) -> None:
        """Send one of these requests to a random node, with random arguments."""
        world = self.world
        running = [node for node in self.nodes.values() if node.booted and not node.paused]
        if not running:
            return
        contact = running[world.rng.below(len(running))]
        subcommand = subcommands[world.rng.below(len(subcommands))]
        members = contact.member.topology.members
        words = []
        if subcommand == "ADD":
            waiting = [node for node in self.nodes.values() if node.alive and not node.booted]
            chosen = [node.discovery.membership.node_id for node in waiting]
            chosen += [each.member.node_id for each in members.values() if each.state == DRAINED]
            for node in waiting:
                self.machine_of[joined_node_number(node.discovery.membership.node_id)] = node.id
            if not chosen:
                return
            words = [chosen[world.rng.below(len(chosen))]]
        elif subcommand == "COPIES":
            words = [str(3 + world.rng.below(3))]
        elif subcommand not in ("REBALANCE", "CANCEL"):
            number = sorted(members)[world.rng.below(len(members))]
            if subcommand == "REMOVE" and not self._may_remove(contact, number):
                return
            words = [members[number].member.node_id]
            if subcommand == "MOVE":
                words.insert(0, str(world.rng.below(self.partitions)))
        order = [subcommand.encode(), *[word.encode() for word in words]]
        contact.handle(lambda: contact.coordinator.metadata.submit(order, self._answered))

    def _may_remove(self, contact: SimulatedNode, number: int) -> bool:
        """Return whether the node is up and enough members would remain.

        The metadata leader may still consider it lost, and remove it without moving its replicas.
        """
        is_up = contact.member.view.nodes[number].up
        return is_up and len(self.topology().members) > self.members_min

    def _answered(self, reply: Reply) -> None:
        self.world.count(
            "admin requests refused" if isinstance(reply, CommandError) else "admin requests done"
        )

    def retired(self, node: SimulatedNode) -> None:
        """Reuse a removed node's machine, with an empty disk."""
        self.world.count("nodes removed")
        self.gone.add(node.id)
        node.forget_everything()
        addresses = [
            f"127.0.0.1:{PORT_BASE + number}" for number in self.nodes if number != node.id
        ]
        node.config.set("cluster-peers", "", "simulation")
        node.config.set("cluster-join", " ".join(addresses), "simulation")

    def _check_healed(self) -> None:
        super()._check_healed()
        topology = self.topology()
        for partition, placement in topology.placements.items():
            if placement.wanted or placement.others:
                raise Violation(
                    f"after healing partition {partition} still moves: {vars(placement)}"
                )
            if topology.is_misplaced(partition):
                raise Violation(f"after healing partition {partition} has {placement.voters}")
            self.world.count("replicas moved", placement.config_epoch > 0)
        for node in self.nodes.values():
            number = node.number
            if not node.booted or number not in topology.members:
                continue  # a removed node may not know of its removal
            held = {
                at for at, placement in topology.placements.items() if number in placement.voters
            }
            named = {
                int(name.removeprefix(SNAPSHOT_PREFIX).split("-")[0])
                for name in node.disk.names(DIRECTORY)
                if name.startswith(SNAPSHOT_PREFIX)
            }
            if set(node.groups) != held or not named <= held:
                raise Violation(f"node {node.id} holds {set(node.groups)}, {named} and not {held}")
        if any([each.state == LEAVING for each in topology.members.values()]):
            raise Violation("after healing a member is still leaving")
        if METADATA not in topology.placements or all(
            [each.state != ACTIVE for each in topology.members.values()]
        ):
            raise Violation("no member holds replicas, or the metadata group is gone")
