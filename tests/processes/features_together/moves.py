"""Starts random moves of replicas with `respkv cluster`, and returns the cluster to its shape."""

from collections import Counter
from random import Random

from respkv.replication.cluster.topology import DRAINED
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.admin import address, stored_topology
from tests.tools.backup.tools import run

REPLICATION_FACTOR = 3
HEALTHY_SECONDS_MAX = 120  # a node that keeps failing must first be stable for 30 s


class Operator:
    """A command may be refused, for example if its destination has just failed too often."""

    def __init__(self, cluster: LocalCluster, partitions: int, rng: Random) -> None:
        self.accepted: Counter[str] = Counter()
        self.new_replicas = 0  # that were built between `begin` and `end`
        self._replicas: set[tuple[int, int]] = set()
        self._cluster, self._partitions, self._rng = cluster, partitions, rng

    def begin(self, asked: LocalNode) -> None:
        """Start a change without waiting for it."""
        self._replicas = _replicas(asked)
        node = address(self._rng.choice(self._cluster.nodes))
        changes = [
            ("drain", node),
            ("move", self._rng.randrange(self._partitions), "--to", node),
            ("rebalance",),
            ("replication-factor", REPLICATION_FACTOR + 1),
        ]
        self._try(asked, *self._rng.choice(changes), "--no-wait")

    def end(self, asked: LocalNode) -> None:
        """Cancel the change or let it finish, undo it, and wait until nothing is wrong."""
        if self._rng.random() < 0.4:
            self._try(asked, "cancel")
        self._wait_healthy(asked)
        wait_until(lambda: self._undo(asked), asked.log_text)
        self._wait_healthy(asked)

    def _undo(self, asked: LocalNode) -> bool:
        topology = stored_topology(asked)
        drained = [at.member.node_id for at in topology.members.values() if at.state == DRAINED]
        if topology.replication_factor != REPLICATION_FACTOR:
            return self._try(asked, "replication-factor", REPLICATION_FACTOR)
        return not drained or self._try(asked, "add", *drained)

    def _try(self, asked: LocalNode, *words: object) -> bool:
        result = run("cluster", *words, "--yes", "--port", asked.port)
        print(f"  cluster {' '.join(map(str, words))}: {result.err if result.status else 'ok'}")
        self.accepted[str(words[0])] += result.status == 0
        return result.status == 0

    def _wait_healthy(self, asked: LocalNode) -> None:
        check = ("cluster", "check", "--port", asked.port)

        def is_healthy() -> bool:
            result, before, self._replicas = run(*check), self._replicas, _replicas(asked)
            self.new_replicas += len(self._replicas - before)
            if "differs from the hash ring" in result.out:  # after a single move, or a cancel
                self._try(asked, "rebalance", "--no-wait")
            return result.status == 0

        wait_until(is_healthy, lambda: run(*check).out, HEALTHY_SECONDS_MAX)
        self._cluster.wait_settled()


def _replicas(asked: LocalNode) -> set[tuple[int, int]]:
    placements = stored_topology(asked).placements
    return {(partition, node) for partition, at in placements.items() for node in at.voters}
