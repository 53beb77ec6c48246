"""Nodes stay down for long enough to be repaired, and each decision to repair is checked."""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from respkv.replication.cluster.topology import ACTIVE, METADATA, Topology
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster
    from tests.simulation.model.node import SimulatedNode

AFTER_SECONDS = 2  # cluster-repair-after
OUTAGE_MS = (3_000, 9_000)
BETWEEN_OUTAGES_MS = (4_000, 16_000)
PAIRS = 250  # per mille of the outages


class Repairs:
    """The outages and repairs of one run."""

    def __init__(self, cluster: Cluster) -> None:
        self.outages: dict[int, int] = {}  # how long a machine that is crashing stays down
        self._cluster = cluster
        self._world = cluster.world

    def start(self) -> None:
        """Shorten the wait for a repair, and schedule outages."""
        for node in self._cluster.nodes.values():
            node.config.set("cluster-repair-after", f"{AFTER_SECONDS}", "simulation")
        self._schedule()

    def _schedule(self) -> None:
        self._world.after(self._world.between(*BETWEEN_OUTAGES_MS) * MILLISECOND, self._outage)

    def _outage(self) -> None:
        world, faults = self._world, self._cluster.faults
        if faults.over:
            return
        self._schedule()
        for _ in range(2 if world.happens(PAIRS) else 1):
            node = faults.any_node()
            if node.booted:
                self.outages[node.id] = world.between(*OUTAGE_MS) * MILLISECOND
                node.crash(power_loss=True)

    def watch(self, node: SimulatedNode) -> None:
        """Check the plans that a node makes as the metadata group's leader."""
        repair = node.coordinator.metadata.planning
        repair.reports.stable_ms = 1000 * AFTER_SECONDS
        vars(repair)["revise"] = partial(self._checked, node, repair.revise)

    def _checked(
        self, node: SimulatedNode, revise: Callable[[Topology], Topology], before: Topology
    ) -> Topology:
        after = revise(before)
        self._world.count(
            "repaired nodes back", len(before.repaired.keys() - after.repaired.keys())
        )
        if not after.repaired.keys() - before.repaired.keys():
            return after
        self._world.count("repairs")
        self._world.count("repairs during splits", before.is_splitting)
        up = [node.number, *node.member.view.reachable_peers()]
        down = [at for at, each in before.members.items() if each.state == ACTIVE and at not in up]
        if len(down) > 1:  # in so small a cluster, two are many
            raise Violation(f"a repair begins although nodes {down} are unreachable")
        if sum([after.is_voter(number) for number in after.repaired]) > 1:
            raise Violation(f"nodes {list(after.repaired)} are repaired at once")
        for group, placement in before.placements.items():
            needed = min(len(placement.target()), before.replication_factor)
            if group != METADATA and len(after.placements[group].target()) < needed:
                raise Violation(f"a repair leaves partition {group} with too few replicas")
        return after

    def check_ended(self) -> None:
        """Check that a lost node has no replicas any more, and that all others are in use again."""
        cluster, topology = self._cluster, self._cluster.topology()
        for number in () if topology.on_every_node else list(topology.members):
            node = cluster.nodes[cluster.machine_of[number]]
            if node.is_lost and topology.is_voter(number):
                raise Violation(f"after healing the lost node {node.id} is not repaired")
            if not node.is_lost and number in topology.repaired:
                raise Violation(f"after healing the repaired node {node.id} has no share")
