"""An operator requests and cancels splits, and faults strike at their critical moments."""

from functools import partial
from typing import TYPE_CHECKING

from respkv.base.entry import Entry
from respkv.data.keyspace.slots import Layout
from respkv.replication.replica.replica import Replica
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster
    from tests.simulation.model.node import SimulatedNode

PARTITIONS = 4  # in the end
FIRST_REQUEST_MS = (3_000, 12_000)
BETWEEN_REQUESTS_MS = (200, 4_000)
CANCELS = 30  # per mille of the logged steps


def has_splits(seed: int, is_replicated: bool) -> bool:
    """Return whether a seed splits; replicated mode shards first. 7 divides no other cycle."""
    return seed % 7 < (1 if is_replicated else 4)


class Splits:
    """The splits of one run."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._strikes = 0  # per mille of the critical moments
        self._applied: set[tuple[int, int]] = set()  # node and child

    def start(self) -> None:
        """Schedule the requests."""
        world = self._world
        self._strikes = (100, 300, 600)[world.rng.below(3)]
        self._cluster.faults.limits.split_keys = (1, 2, 8)[world.rng.below(3)]
        self._cluster.faults.limits.partitions = PARTITIONS
        world.after(world.between(*FIRST_REQUEST_MS) * MILLISECOND, self._request)

    def _request(self) -> None:
        world, count = self._world, self._cluster.partitions
        if count < PARTITIONS and not self._cluster.faults.over:
            world.after(world.between(*BETWEEN_REQUESTS_MS) * MILLISECOND, self._request)
            self._submit([b"PARTITIONS", b"%d" % min(2 * count, PARTITIONS)])

    def _submit(self, order: list[bytes]) -> None:
        node = self._cluster.faults.any_node()
        if not node.booted or node.paused:
            return
        if node.node.in_cluster_mode:
            node.handle(lambda: node.coordinator.metadata.submit(order, lambda _: None))
        else:
            node.handle(lambda: node.coordinator.sharding.request(lambda _: None))

    def check_ended(self) -> None:
        """Check that every node knows of every split, and that none is unfinished."""
        cluster, topology = self._cluster, self._cluster.topology()
        if not topology.partitions == topology.wanted_partitions == cluster.partitions:
            raise Violation(
                f"after healing there are {cluster.partitions} partitions; the topology has "
                f"{topology.partitions} and wants {topology.wanted_partitions}"
            )
        for node in cluster.nodes.values():
            if node.booted and node.number in topology.members:
                is_copying = any([each.keyspace.split.halves for each in node.replicas()])
                is_unsharded = bool(self._applied) and not node.node.in_cluster_mode
                if is_copying or is_unsharded or node.member.view.partitions != cluster.partitions:
                    raise Violation(f"after healing a split is unfinished on node {node.id}")

    # --- critical moments ----------------------------------------------------------------------

    def step_logged(self, node: SimulatedNode, step: bytes) -> None:
        """Possibly cancel the split, or aim faults and commands at an uncommitted step."""
        world = self._world
        world.count("split steps")
        if not self._cluster.faults.over and world.happens(CANCELS):
            world.after(0, lambda: self._submit([b"CANCEL"]))
        if step in (b"FINISH", b"SHARD") or world.happens(100):
            self._may_strike(node, 3)
            for client in self._cluster.clients:
                world.after(world.between(0, 3 * MILLISECOND), partial(client.hurry, node))

    def finished(self, node: SimulatedNode, parent: Replica, entry: Entry) -> None:
        """Record a split that a replica has applied, and possibly strike before the child is saved."""
        cluster, count = self._cluster, parent.keyspace.split.partitions
        self._world.count("conversions to cluster mode", count == 1 and not self._applied)
        if count > cluster.partitions:
            self._world.count("splits")
            self._world.count("splits finished by a later leader", parent.raft.term > entry.term)
            cluster.set_layout(Layout(cluster.layout.initial, count))
            cluster.invariants.add_child(count - 1, parent, entry.index)
        if (node.id, count) in self._applied:
            self._world.count("splits replayed")
        else:
            self._applied.add((node.id, count))
            self._may_strike(node, (3, 30, 300)[self._world.rng.below(3)])

    def _may_strike(self, node: SimulatedNode, within_ms: int) -> None:
        world = self._world
        if world.happens(self._strikes):
            world.after(world.between(0, within_ms * MILLISECOND), partial(self._strike, node))

    def _strike(self, node: SimulatedNode) -> None:
        world, faults = self._world, self._cluster.faults
        if faults.over or not node.booted:
            return
        world.count("faults aimed at splits")
        kind = world.rng.below(8)
        if kind == 0:
            for each in self._cluster.nodes.values():
                each.crash(power_loss=True)
        elif kind == 1:
            node.crash(power_loss=world.happens(700))
        elif kind == 2:
            node.disk.crash_at = node.disk.operations + world.between(0, 30)
        elif kind == 3:
            faults.pause(node, world.between(100, 3000))
        elif kind == 4:
            faults.fill_disk(node)
        elif kind == 5:
            node.handle(node.save)
        else:
            faults.deafen(node)
            if node.led:
                faults.transfer(node)
