"""Sends scripts through all nodes of a distant group, beside the other workloads and all faults.

python -m tests waves [--seed N | --seeds A..B] [--seconds 60]

The group has three or five voters, with slow links and slow disks. The other clients' commands often
run ahead, in a wave. The scripts and plain commands increment one counter, whose replies must be
unique and must grow in real time. Each reply is followed at once by a read at another node.
"""

import sys

from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.gray.probe import Probe
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.faults import share_of
from tests.simulation.model.node import SimulatedNode
from tests.simulation.runs import run_seeds

SHOWN = (
    *("increments", "speculative batches", "batches with another in their wave"),
    *("plain batches run ahead", "own entries run ahead", "commits by a follower"),
    *("reads after an increment", "states lost", "leaders", "seeds with five voters"),
    *("pipelines checked for holes", "passing refusals in pipelines"),
    *("commands behind a busy script", "scripts undone"),
)
SHAPES = ((3, 1, 2), (3, 1, 2), (5, 1, 2))
COMMANDS = "EVAL return(redis.call('INCR',KEYS[1])) 1 waves", "INCR waves"
TIMEOUT = 3 * SECOND


class _Counter(Probe):
    """A connection with one request in flight at a time. It ends at a timeout or a crash."""

    def __init__(self, checker: _Checker, node: SimulatedNode, is_reader: bool) -> None:
        super().__init__(node)
        self.incarnation = node.incarnation
        self.sent_at = 0  # of the request in flight
        self._checker = checker
        self._is_reader = is_reader
        self._floor = 0  # the highest reply before that request
        if not is_reader:
            node.world.after(MILLISECOND, self.request)

    @property
    def has_ended(self) -> bool:
        """Whether the connection is closed, or its process is gone."""
        return self.is_closed or not self.node.alive or self.node.incarnation != self.incarnation

    def request(self) -> None:
        """Read or increment the counter, unless a request is in flight."""
        world = self.node.world
        if not (self.has_ended or self.sent_at or self._checker.faults.over):
            self.sent_at, self._floor = world.now, self._checker.highest
            self.send("GET waves" if self._is_reader else COMMANDS[world.happens(500)])

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        while self._replies:
            reply, self.sent_at = self._replies.popleft(), 0
            if self._is_reader:
                if reply is None or isinstance(reply, bytes):
                    self._checker.check_read(int(reply or 0), self._floor)
                continue
            if isinstance(reply, int):
                self._checker.check_increment(reply, self._floor)
            self.node.world.after(self.node.world.between(0, 150) * MILLISECOND, self.request)


class _Checker:
    """Keeps a writer and a reader at each node until the faults are healed, and checks their replies."""

    def __init__(self, cluster: Cluster) -> None:
        self.world, self.faults, self._nodes = cluster.world, cluster.faults, cluster.nodes
        self.highest = 0
        self._seen: set[int] = set()
        self._cluster = cluster
        self._counters: dict[tuple[int, bool], _Counter] = {}  # by node, and whether it reads

    @property
    def _is_checked(self) -> bool:
        """Eviction may remove the key, and a power loss under `everysec` its last increments."""
        return share_of(self.world.seed) != "shortages" and not self._cluster.has_lost_writes

    def connect(self) -> None:
        """Replace the connections that have ended or timed out, now and periodically."""
        if self.faults.over:
            return
        for node in self._nodes.values():
            for is_reader in (False, True):
                client = self._counters.get((node.id, is_reader))
                if (
                    client
                    and not client.has_ended
                    and 0 < client.sent_at < self.world.now - TIMEOUT
                ):
                    client.close()
                if node.booted and (client is None or client.has_ended):
                    self._counters[node.id, is_reader] = _Counter(self, node, is_reader)
        self.world.after(200 * MILLISECOND, self.connect)

    def check_increment(self, reply: int, floor: int) -> None:
        """Fail if an increment has seen a state that lacks an acknowledged one."""
        self.world.count("increments")
        if self._is_checked and (reply <= floor or reply in self._seen):
            raise Violation(f"an increment returned {reply} after another had returned {floor}")
        self._seen.add(reply)
        self.highest = max(self.highest, reply)
        reader = self._counters.get((self.faults.any_node().id, True))
        if reader is not None:
            reader.request()

    def check_read(self, value: int, floor: int) -> None:
        """Fail if a read has missed an increment that a client had seen."""
        self.world.count("reads after an increment")
        if self._is_checked and value < floor:
            raise Violation(f"a read returned {value} after a client had seen {floor}")
        self.highest = max(self.highest, value)


def wave_cluster(seed: int) -> Cluster:
    """Return a distant, replicated group. It is no subclass, so that it also runs compiled."""
    cluster = Cluster(seed, 0, SHAPES)
    cluster.faults.is_distant = True
    cluster.world.count("seeds with five voters", cluster.size == 5)
    cluster.world.after(SECOND, _Checker(cluster).connect)
    return cluster


def main() -> int:
    return run_seeds("tests waves", wave_cluster, 60, SHOWN)


if __name__ == "__main__":
    sys.exit(main())
