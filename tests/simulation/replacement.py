"""Members lose their disks and are replaced one at a time, under all other faults.

python -m tests replacement [--seed N | --seeds A..B] [--seconds 90]

A machine restarts with an empty disk and asks to join, and an operator runs `respkv cluster
replace`. The next disk is lost only when no replacement is in progress, so a majority of the voters
always holds every acknowledged write.
"""

from functools import partial

from respkv.base.errors import CommandError
from respkv.data.wire.reply import Reply
from respkv.replication.cluster.replacements import joined_node_number
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.node import SimulatedNode
from tests.simulation.runs import run_seeds

FIRST_LOSS = 6 * SECOND
BETWEEN_LOSSES_MS = (500, 6000)
RETRY_INTERVAL = 300 * MILLISECOND
AFTER_RESTART = 8 * SECOND

SHOWN = ("members lost", "replacements decided", "leaders", "snapshots installed", "ok")


class ReplacementCluster(Cluster):
    """A cluster whose operator replaces each member that loses its disk."""

    needs_peers = True

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.faults.wipes = self.faults.with_bit_flips = False
        self.faults.destructions = 0
        self.world.after(FIRST_LOSS, self._lose_one)

    def is_intact(self) -> bool:
        """Return whether each partition's leader has committed the current members as voters."""
        if any(node.is_lost or not node.booted for node in self.nodes.values()):
            return False
        for partition, placement in self.topology().placements.items():
            serving = self.leading(partition)
            if not serving:
                return False
            raft = max((replica.raft for replica in serving), key=lambda raft: raft.term)
            members = {self.nodes[self.machine_of[number]].number for number in placement.target()}
            if not raft.configuration_is_committed or set(raft.voters) != members:
                return False
        return True

    def _lose_one(self) -> None:
        world = self.world
        if self.faults.over:
            return
        world.after(world.between(*BETWEEN_LOSSES_MS) * MILLISECOND, self._lose_one)
        node = self.nodes[world.between(1, self.size)]
        if node.booted and self.is_intact():
            world.count("members lost")
            old_id = node.announced_id
            node.wipe()
            self._replace(node, old_id)

    def _replace(self, node: SimulatedNode, old_id: str) -> None:
        """Repeat the request until it is committed, as `respkv cluster replace` does."""
        for contact in self.nodes.values():
            if contact.booted and old_id in contact.member.topology.removed:
                self.world.count("replacements decided")
                return
        self.world.after(RETRY_INTERVAL, lambda: self._replace(node, old_id))
        for contact in self.nodes.values():
            if contact.booted:
                contact.handle(partial(self._request_replacement, contact, node, old_id))
                break

    def _request_replacement(
        self, contact: SimulatedNode, node: SimulatedNode, old_id: str
    ) -> None:
        if node.announced_id:
            self.readmitted.add(node.announced_id)
            self.machine_of[joined_node_number(node.announced_id)] = node.id
            order = [b"REPLACE", old_id.encode(), node.announced_id.encode()]
            contact.coordinator.metadata.submit(order, self._answered)

    def _answered(self, reply: Reply) -> None:
        self.world.count("replacements deferred", isinstance(reply, CommandError))

    def _check_healed(self) -> None:
        super()._check_healed()
        if not self.is_intact():
            raise Violation("after healing a replacement is not done")
        for node in self.nodes.values():
            node.crash(power_loss=True)
        self.world.run_until(self.world.now + AFTER_RESTART)
        for partition, placement in self.topology().placements.items():
            for replica in self.replicas(partition):
                self.world.count("voters compared")
                if set(replica.raft.voters) != set(placement.voters):
                    raise Violation(
                        f"a replica of {partition}, restarted, has {replica.raft.voters} as "
                        "its voters"
                    )


def main() -> int:
    return run_seeds("tests replacement", ReplacementCluster, 90, SHOWN)
