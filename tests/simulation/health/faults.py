"""Faults that last until they are healed."""

from collections import deque
from typing import TYPE_CHECKING

from respkv.testing.simulation.peers import Frame
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.gray.cluster import GrayNode

if TYPE_CHECKING:
    from tests.simulation.health.cluster import HealthCluster

HUNG, FULL, STALLING, BEHIND = "hung disk", "full disk", "stalling disk", "falling behind"
SLOW, DISTANT = "slow disk", "distant node"  # such a node keeps pace
CUT = "cut link"
DISABLING = (HUNG, FULL, STALLING, BEHIND)
FAULTS = (*DISABLING, CUT, SLOW, DISTANT)


class FaultyNode(GrayNode):
    """A node with at most one lasting fault."""

    def __init__(self, cluster: HealthCluster, number: int) -> None:
        super().__init__(cluster, number)
        self.fault = ""
        self._since = 0
        self._backlog: deque[Frame] = deque()

    def inject(self, fault: str, peer: GrayNode) -> None:
        """Begin a fault. `peer` is the other end of a cut link."""
        world, network = self.world, self.simulation.network
        world.count(fault)
        self.fault, self._since = fault, world.now
        if fault == HUNG:
            self.disk_hangs_until = world.now + 3600 * SECOND
        elif fault == FULL:
            self._keep_full()
        elif fault == STALLING:
            self.sync_us, self.quick_syncs = (1500 * MILLISECOND, 2500 * MILLISECOND), 0
        elif fault == SLOW:
            self.sync_us, self.quick_syncs = (100 * MILLISECOND, 250 * MILLISECOND), 0
        elif fault == DISTANT:
            for other in self.simulation.nodes:
                for link in ((self.id, other), (other, self.id)):
                    network.distances[link] = 80 * MILLISECOND
        elif fault == CUT:
            network.cut.add((self.id, peer.id))
            if world.happens(700):
                network.cut.add((peer.id, self.id))

    def recover(self) -> None:
        """End the part of the fault that `Faults.end` does not know."""
        self.fault = ""
        while self._backlog:
            self.handle(self._receive_oldest)

    def _keep_full(self) -> None:
        """Take the space that the node frees, as another program would."""
        if self.fault == FULL:
            self.disk.capacity = min(self.disk.capacity, self.disk.used)
            self.world.after(50 * MILLISECOND, self._keep_full)

    def crash(self, power_loss: bool) -> None:
        self._backlog.clear()
        super().crash(power_loss)

    def receive(self, frame: Frame) -> None:
        """A node that is falling behind takes its input in order, at half the rate of arrival."""
        if self.fault == BEHIND:
            self._backlog.append(frame)
            self.later(self.world.now - self._since, self._receive_oldest)
        else:
            super().receive(frame)

    def _receive_oldest(self) -> None:
        if self._backlog:
            super().receive(self._backlog.popleft())
