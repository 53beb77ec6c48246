"""The cluster of a directed scenario, and the steps that scenarios are written in.

Times are in milliseconds.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import count
from typing import Any

from hiredis import ReplyError

from respkv.base.errors import CommittedEntryConflict
from respkv.data.log.damage import ForeignDirectory
from respkv.replication.cluster.topology import METADATA
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND
from tests.simulation.gray.probe import CLOSED, NO_REPLY, Probe
from tests.simulation.model.cluster import Cluster, Shape
from tests.simulation.model.node import SimulatedNode

ELECTION_TIMEOUT_MS = 600
POLL_MS = 10
SETTLE_MS = 15_000


def expect(holds: object, violation: str) -> None:
    """Raise a `Violation` unless the condition holds."""
    if not holds:
        raise Violation(violation)


class GrayNode(SimulatedNode):
    """A node that stays down after a crash, and that may be expected to refuse its directory."""

    may_exit = False
    exit_message = ""

    def crash(self, power_loss: bool) -> None:
        """Crash, and stay down until the scenario calls `boot`."""
        self.stopped = True
        super().crash(power_loss)

    def guard(self, call: Callable[[], object]) -> None:
        """Run node code; if the node `may_exit`, a refusal to run only ends its process."""

        def run() -> None:
            try:
                call()
            except (ForeignDirectory, CommittedEntryConflict) as error:
                expect(self.may_exit, f"node {self.id} exits: {error}")
                self.exit_message = str(error)
                self.crash(power_loss=False)

        super().guard(run)

    @property
    def readiness(self) -> str:
        """The value of `not_ready` in INFO, or "ready", or "down"."""
        if not self.alive:
            return "down"
        return self.node.readiness.reason(not self.booted) or "ready"

    def reaches(self, other: SimulatedNode) -> bool:
        """Return whether this node shows the other as up."""
        return self.member.view.nodes[other.number].up


class GrayCluster(Cluster):
    """A calm cluster that runs one scenario under the key-value workload."""

    nodes: dict[int, GrayNode]  # type: ignore[assignment]

    def __init__(
        self, seed: int, shapes: Sequence[Shape], scenario: Callable[[Any], None], spares: int = 0
    ) -> None:
        super().__init__(seed, shapes=shapes, spares=spares, calm=True)
        self.nodes = {number: GrayNode(self, number) for number in self.nodes}
        self._scenario = scenario
        self._probes: list[Probe] = []
        self._names = count()

    def run(self, seconds: int) -> None:
        """Run the scenario, which must end within `seconds`, and then the final checks."""
        self._start()
        self.settle()
        self.sleep(1000, 1500)  # the nodes compare their clocks and report their log positions
        self._scenario(self)
        expect(self.now_ms <= seconds * 1000, f"the scenario took {self.now_ms} ms")
        self.heal()
        self.stop_workload()
        self.wait(self._is_idle, SETTLE_MS, "commands are still in flight")
        self.settle()
        self._check()

    def _is_idle(self) -> bool:
        return not any(client.waits for client in self.clients) and all(
            replica.is_settled for node in self.nodes.values() for replica in node.replicas()
        )

    def node_died(self, node: SimulatedNode, power_loss: bool) -> None:
        """Reset the probes' connections to the node as well."""
        super().node_died(node, power_loss)
        for probe in self._probes:
            if probe.node is node:
                probe.wire.reset()

    # --- time and randomness -------------------------------------------------------------------

    @property
    def now_ms(self) -> int:
        """The true time since the start of the run."""
        return self.world.now // MILLISECOND

    def sleep(self, shortest_ms: int, longest_ms: int = 0) -> None:
        """Let a fixed or a random time pass."""
        delay = self.world.between(
            shortest_ms * MILLISECOND, max(shortest_ms, longest_ms) * MILLISECOND
        )
        self.world.run_until(self.world.now + delay)

    def wait(self, condition: Callable[[], object], limit_ms: int, violation: str) -> None:
        """Let time pass until the condition holds, which it must within the limit."""
        deadline_ms = self.now_ms + limit_ms
        while not condition():
            expect(self.now_ms < deadline_ms, f"{violation} after {limit_ms} ms")
            self.sleep(POLL_MS)

    def step_until(self, condition: Callable[[], object], violation: str) -> None:
        """Like `wait`, but stop at the very instant at which the condition holds."""
        deadline_ms = self.now_ms + SETTLE_MS
        while not condition():
            expect(self.now_ms < deadline_ms, violation)
            self.world.run_until(self.world.next_time())

    def pick[Item](self, items: Sequence[Item]) -> Item:
        """Return a random item."""
        return items[self.world.rng.below(len(items))]

    def shuffled[Item](self, items: Sequence[Item]) -> list[Item]:
        """Return the items in a random order."""
        return sorted(items, key=lambda _: self.world.rng.below(1 << 30))

    # --- nodes ---------------------------------------------------------------------------------

    def others(self, *excluded: GrayNode) -> list[GrayNode]:
        """Return all nodes but the given ones, in a random order."""
        return self.shuffled([node for node in self.nodes.values() if node not in excluded])

    def leader(self, partition: int = 0) -> GrayNode:
        """Return the node that leads a partition in the latest term, once there is one."""
        self.wait(lambda: self.leading(partition), SETTLE_MS, "no leader")
        raft = max((each.raft for each in self.leading(partition)), key=lambda raft: raft.term)
        return self.nodes[self.machine_of[raft.node_id]]

    @contextmanager
    def frozen(self, *nodes: GrayNode) -> Iterator[None]:
        """Suspend the nodes within the block, as SIGSTOP does."""
        for node in nodes:
            node.paused = True
        yield
        for node in nodes:
            node.resume()

    def connect_only(self, *groups: Sequence[GrayNode]) -> None:
        """Cut every link but those within these groups."""
        kept = {(one.id, other.id) for group in groups for one in group for other in group}
        self.network.cut = {(one, other) for one in self.nodes for other in self.nodes} - kept

    def hang_disk(self, node: GrayNode, duration_ms: int) -> None:
        """Delay the node's fsyncs until this long from now."""
        node.disk_hangs_until = self.world.now + duration_ms * MILLISECOND

    def heal(self) -> None:
        """End all faults, start the nodes that are down, and let the cluster settle."""
        for node in self.nodes.values():
            node.stopped = False
        self.faults.end()
        self.settle()

    def settle(self) -> None:
        """Wait until the running nodes are ready, and in cluster mode preferred leaders lead."""
        self.wait(self._is_settled, SETTLE_MS, "the cluster has not settled")

    def _is_settled(self) -> bool:
        running = [node for node in self.nodes.values() if not node.stopped]
        if any(node.readiness != "ready" for node in running):
            return False
        if len(self.leading(METADATA)) != 1:
            return False
        for partition in range(self.partitions):
            leaders = [each.raft for each in self.leading(partition)]
            if len(leaders) != 1 or leaders[0].is_transferring:
                return False
            number = leaders[0].node_id
            preferred = self.nodes[self.machine_of[running[0].member.view.preferred[partition]]]
            if (
                preferred in running
                and preferred.node.in_cluster_mode
                and preferred.number != number
            ):
                return False
            if any(node.member.view.live_leader(partition) != number for node in running):
                return False
        return all(one.reaches(other) for one in running for other in running if one is not other)

    # --- clients -------------------------------------------------------------------------------

    def stop_workload(self) -> None:
        """Stop the key-value clients for the rest of the run."""
        for client in self.clients:
            client.stopped = True
        self.sleep(50)  # the last chunks of their bursts

    def connect(self, node: GrayNode) -> Probe:
        """Open a connection to a running node."""
        self._probes.append(Probe(node))
        return self._probes[-1]

    def new_key(self, partition: int = 0) -> str:
        """Return an unused key of a partition."""
        keys = (f"gray{number}" for number in self._names)
        return next(key for key in keys if self.partition_of(key.encode()) == partition)

    def call(self, command: str, partition: int = 0, limit_ms: int = SETTLE_MS) -> Any:
        """Send an idempotent command to the partition's leader, repeatedly until it succeeds."""
        deadline_ms = self.now_ms + limit_ms
        while True:
            probe = self.connect(self.leader(partition))
            reply = probe.call(command, deadline_ms - self.now_ms)
            probe.close()
            if not isinstance(reply, ReplyError) and reply not in (CLOSED, NO_REPLY):
                return reply
            expect(self.now_ms < deadline_ms, f"{command[:30]}: {reply} after {limit_ms} ms")
            self.sleep(POLL_MS)
