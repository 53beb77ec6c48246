"""Sends scripts through all nodes of a replicated group, beside the other workloads and all faults.

python -m tests waves [--seed N | --seeds A..B] [--seconds 60]

The other clients' commands then often run ahead, in a wave. The scripts and plain commands increment
one counter, whose replies must be unique and must grow in real time.
"""

from typing import Any

from respkv.simulation.violation import Violation
from respkv.simulation.world import MILLISECOND, SECOND
from tests.simulation.gray.probe import Probe
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.faults import share_of
from tests.simulation.model.node import SimulatedNode
from tests.simulation.runs import run_seeds

SHOWN = (
    *("increments", "speculative batches", "batches with another in their wave"),
    *("plain batches run ahead", "states lost", "leaders"),
)
SHAPES = ((3, 1, 2), (3, 1, 2), (5, 1, 2))
COMMANDS = "EVAL return(redis.call('INCR',KEYS[1])) 1 waves", "INCR waves"
TIMEOUT = 3 * SECOND


class _Incrementer(Probe):
    """A connection with one increment in flight at a time. It ends at a timeout or a crash."""

    def __init__(self, cluster: "WaveCluster", node: SimulatedNode) -> None:
        super().__init__(node)
        self.sent_at = node.world.now
        self._cluster = cluster
        self._floor = 0  # the highest reply before this request
        node.world.after(MILLISECOND, self._increment)

    def _increment(self) -> None:
        world = self.node.world
        if not (self.is_closed or all([client.stopped for client in self._cluster.clients])):
            self.sent_at, self._floor = world.now, self._cluster.highest
            self.send(COMMANDS[world.happens(300)])

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        while self._replies:
            if isinstance(reply := self._replies.popleft(), int):
                self._cluster.check_increment(reply, self._floor)
            self.node.world.after(self.node.world.between(0, 60) * MILLISECOND, self._increment)


class WaveCluster(Cluster):
    """A replicated group with one more client at each node."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, 0, SHAPES)
        self.highest = 0
        self._seen: set[int] = set()
        self._is_checked = share_of(seed) != "shortages"  # eviction may remove the counter
        self._incrementers: dict[int, _Incrementer] = {}
        self.world.after(SECOND, self._connect)

    def _connect(self) -> None:
        if all([client.stopped for client in self.clients]):
            return
        for node in self.nodes.values():
            client = self._incrementers.get(node.id)
            if client is not None and self.world.now - client.sent_at > TIMEOUT:
                client.close()
            if node.booted and (client is None or client.is_closed):
                self._incrementers[node.id] = _Incrementer(self, node)
        self.world.after(200 * MILLISECOND, self._connect)

    def check_increment(self, reply: int, floor: int) -> None:
        """Fail if an increment has seen a state that lacks an acknowledged one."""
        self.world.count("increments")
        if self._is_checked and (reply <= floor or reply in self._seen):
            raise Violation(f"an increment returned {reply} after another had returned {floor}")
        self._seen.add(reply)
        self.highest = max(self.highest, reply)

    def node_died(self, node: Any, power_loss: bool) -> None:
        """Reset the node's incrementer too."""
        super().node_died(node, power_loss)
        if node.id in self._incrementers:
            self._incrementers.pop(node.id).wire.reset()


def main() -> int:
    return run_seeds("tests waves", WaveCluster, 60, SHOWN)
