"""Failovers and restarts in replicated mode. A program connects to a follower, and begins them."""

import contextlib

from tests.harness.local_cluster import LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import TimedOut, wait_until
from tests.patient.site import Disruption, check

FAILOVER_ATTEMPTS = 5
FAILOVER_SECONDS = 8


class ReplicatedDisruption(Disruption):
    """One program's disruption. `steady_ports` are those of the nodes that stay up."""

    def __init__(self, cluster: LocalReplicated) -> None:
        # The roles are looked up now: a busy leader might not answer before the program has ended.
        self._cluster = cluster
        self._leader = cluster.leader()
        self._own, self._other = cluster.followers()
        self.steady_ports = [self._own.port]


class LeaderKilled(ReplicatedDisruption):
    """The leader gets SIGKILL, and returns once it has been replaced."""

    def run(self) -> None:
        self._leader.kill()
        self._cluster.wait_ready()
        self._cluster.start(self._leader)


class Failover(ReplicatedDisruption):
    """An operator asks for another leader. The clients of all nodes keep their connections."""

    def __init__(self, cluster: LocalReplicated) -> None:
        super().__init__(cluster)
        self.steady_ports += [self._leader.port, self._other.port]

    def run(self) -> None:
        # A leader that is busy with scripts may give up after 5 s. The operator then asks again.
        for _ in range(FAILOVER_ATTEMPTS):
            check([self._own.call("SENTINEL", "FAILOVER", "mymaster")])
            with contextlib.suppress(TimedOut):
                wait_until(self._has_new_leader, seconds=FAILOVER_SECONDS)
                return
        raise AssertionError(f"the leader is the same after {FAILOVER_ATTEMPTS} requests")

    def _has_new_leader(self) -> bool:
        return self._cluster.leader() is not self._leader


class RollingRestart(ReplicatedDisruption):
    """The other nodes restart in turn. The leader is first, while the program is still busy."""

    def run(self) -> None:
        self._restart(self._leader)
        self._restart(self._other)

    def restart_own_node(self) -> None:
        self._restart(self._own)

    def _restart(self, node: LocalNode) -> None:
        status = node.stop()
        self._cluster.start(node)
        assert status == 0, f"a node stopped with status {status}"


DISRUPTIONS: dict[str, type[ReplicatedDisruption]] = {
    "leader-killed": LeaderKilled,
    "failover": Failover,
    "rolling-restart": RollingRestart,
}
