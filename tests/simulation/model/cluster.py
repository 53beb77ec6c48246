"""The simulated cluster of one seed: nodes, clients, faults and the final checks."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from typing import Any

from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import Layout, slot_of
from respkv.data.keyspace.snapshots.state import state_digest
from respkv.replication.cluster.topology import Topology
from respkv.replication.consensus.raft import BY_TRANSFER, FOLLOWER
from respkv.replication.replica.core.reads import LONG_ON_FOLLOWER
from respkv.replication.replica.replica import Replica
from respkv.testing.simulation.machines import Machines
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND, World
from tests.simulation.checkers.linearizability import explain
from tests.simulation.model.connection import Client
from tests.simulation.model.faults import Faults, profile_of
from tests.simulation.model.invariants import Invariants
from tests.simulation.model.limits import Limits
from tests.simulation.model.node import SimulatedNode
from tests.simulation.model.options import Options
from tests.simulation.model.poison_entries import PoisonEntryFaults
from tests.simulation.model.process import Process
from tests.simulation.model.repairs import Repairs
from tests.simulation.model.saved_states import misplaced_files
from tests.simulation.model.splits import Splits, has_splits
from tests.simulation.model.wrong_clocks import DeadlineChecks
from tests.simulation.workloads.blocking import BLOCKING_CLIENTS, BlockingWorkload
from tests.simulation.workloads.clients import CallSource, SimulatedClient
from tests.simulation.workloads.jobs import Jobs
from tests.simulation.workloads.keys import Workload
from tests.simulation.workloads.mixed_pipelines import MixedPipelines
from tests.simulation.workloads.scripts import SCRIPT_CLIENTS, Scripts

HEAL_SECONDS = 18  # all faults are healed this long before the end of a run
QUIET_SECONDS = 6  # clients stop this long before the end of a run
SHORT_SECONDS = 32  # no run is shortened to less

Shape = tuple[int, int, int]

# (nodes, partitions, databases). With five nodes, some have no replica of a given partition. Two
# databases select replicated mode, in which any node accepts any command.
SHAPES = ((3, 4, 1), (3, 1, 2), (3, 4, 1), (5, 4, 1), (3, 2, 1), (5, 1, 2))
STANDALONE = (1, 1, 2)
FEW_PARTITIONS = ((3, 1, 2), (3, 1, 2), (3, 2, 1))  # for profiles whose faults target one leader

REPLACED_CLIENTS = 3  # key-value clients that are replaced by blocking clients
JOB_WORKERS = 3  # beside those, except in cluster mode

LEADER_PROFILES = ("depositions", "stalls", "amnesia")


def is_standalone(seed: int) -> bool:
    """Return whether a seed runs a standalone server. 13 divides no other cycle."""
    return seed % 13 < 3 and profile_of(seed) not in LEADER_PROFILES


class Cluster(Machines[SimulatedNode]):
    """One simulation: `run` drives it, and `world.counts` records what happened.

    The first `size` nodes bootstrap the cluster. Another `spares` start empty and ask to join. A
    `calm` cluster has no random faults and only the key-value workload.
    """

    needs_peers = False  # otherwise some seeds run a standalone server

    def __init__(
        self,
        seed: int,
        spares: int = 0,
        shapes: Sequence[Shape] = (),
        calm: bool = False,
        with_options: bool = True,
    ) -> None:
        world = World(seed)
        is_shape_free = not (shapes or calm)
        self.is_standalone = list(shapes) == [STANDALONE] or (
            is_shape_free and not (spares or self.needs_peers) and is_standalone(seed)
        )
        if self.is_standalone:
            shapes, is_shape_free = [STANDALONE], False
        shapes = shapes or (FEW_PARTITIONS if profile_of(seed) in LEADER_PROFILES else SHAPES)
        self.size, partitions, self.databases = shapes[world.rng.below(len(shapes))]
        super().__init__(world, self.size + spares)
        self.starts_replicated = self.databases > 1
        self.with_splits = is_shape_free and has_splits(seed, self.starts_replicated)
        self.set_layout(Layout(partitions))
        if self.with_splits:
            self.databases = 1  # those that clients use
            self.set_layout(Layout(world.between(1, max(1, partitions // 2))))
        self.with_repairs = is_shape_free and self.databases == 1 and self.size + spares > 3
        self.splits, self.repairs = Splits(self), Repairs(self)
        self.invariants = Invariants(self)
        self.workload = Workload(self.world)
        self.workload.databases = self.databases
        if partitions > 1 or self.with_splits:
            self.workload.families *= 2
        self.faults = Faults(self, calm)
        self.options = Options(self)
        if type(self) is Cluster and with_options and not calm:  # other checkers need every write
            self.options.draw()
        self.invariants.syncs_before_ack = self.options.syncs_every_write
        self.has_lost_writes = False  # as the options allow; clients' histories then prove nothing
        numbers = range(1, self.size + spares + 1)
        self.nodes = {number: SimulatedNode(self, number) for number in numbers}
        self.poison_entries = PoisonEntryFaults(self)
        self.blocking = BlockingWorkload(self.world, self.databases)
        self.scripts = Scripts(self.world, self.databases)
        workloads: list[CallSource] = [self.workload] * self.workload.clients
        if self.faults.with_blocking:
            workloads[-REPLACED_CLIENTS:] = [self.blocking] * BLOCKING_CLIENTS
        elif self.faults.with_scripts:
            workloads[-SCRIPT_CLIENTS:] = [self.scripts] * SCRIPT_CLIENTS
        self.pipelines = MixedPipelines(self)
        if type(self) is Cluster and (self.faults.with_blocking or self.faults.with_scripts):
            self.faults.aim_at_pipelines()
            workloads.append(self.pipelines)
        if self.faults.with_wrong_clock:
            workloads += [DeadlineChecks(self.world)] * 2
        self.clients: list[Client] = [
            SimulatedClient(self, number, workload) for number, workload in enumerate(workloads)
        ]
        self.readmitted: set[str] = set()  # ids of nodes that are allowed to replace lost ones
        self.gone: set[int] = set()  # machines whose original node was removed
        self.expected_errors: set[bytes] = {LONG_ON_FOLLOWER}  # refusals that begin with ERR
        self.current: SimulatedNode | None = None  # the node whose code is running
        self.served: set[int] = set()  # partitions in which an operation succeeded recently
        self.is_shortened = False  # to about half, because it has twice the clients
        self.end = 0  # of the run, once it has begun
        self.undo_pause_end = 0  # the latest that the undos so far justify
        # What the workloads of `tests/simulation/features` add to a run.
        self.contexts: list[AbstractContextManager[None]] = []
        self._entered = ExitStack()
        self.on_join: list[Callable[[SimulatedNode], None]] = []
        self.healed_checks: list[Callable[[], None]] = []  # while all nodes still run
        self.final_checks: list[Callable[[], None]] = []
        self.jobs = Jobs(self)
        if type(self) is Cluster and self.faults.with_blocking and self.databases > 1:
            self.jobs.add_clients(JOB_WORKERS)

    def add_client(self, source: CallSource) -> None:
        """Add a client before the run begins."""
        self.clients.append(SimulatedClient(self, len(self.clients), source))

    def set_layout(self, layout: Layout) -> None:
        """Record the partitions that exist by the committed entries."""
        self.layout = layout
        self.partitions: int = layout.count
        self.partition_of_slot = layout.partition_of_slot()

    def partition_of(self, key: bytes) -> int:
        """Return the partition that holds a key."""
        return self.partition_of_slot[slot_of(key)]

    def replicas(self, partition: int) -> list[Replica]:
        """Return the replicas of a partition on the running nodes."""
        return [
            node.groups[partition]
            for node in self.nodes.values()
            if node.booted and partition in node.groups
        ]

    def topology(self) -> Topology:
        """Return the newest topology that any running node knows."""
        known = [node.member.topology for node in self.nodes.values() if node.booted]
        return max(known, key=lambda topology: topology.version)

    # --- callbacks of nodes and clients --------------------------------------------------------

    def outcome(self, ok: bool) -> None:
        """Count the outcome of an operation separately if it came after healing."""
        if self.faults.over:
            self.world.count("healthy ok" if ok else "healthy not ok")

    def leading(self, partition: int) -> list[Replica]:
        """Return a partition's replicas that serve as leader: exactly one after healing."""
        return [replica for replica in self.replicas(partition) if replica.serving]

    def node_joined(self, node: Any) -> None:
        """Connect a node that has started, and show it to the workloads."""
        super().node_joined(node)
        for call in self.on_join:
            call(node)

    def node_died(self, node: SimulatedNode, power_loss: bool) -> None:
        """Break every connection to a crashed node, and schedule its restart."""
        for client in self.clients:
            connection = client.connection
            if connection is not None and connection.node is node:
                self.world.after(MILLISECOND, connection.break_off)
        self.jobs.fault_log.node_died(node)
        super().node_died(node, power_loss)
        delay = self.repairs.outages.pop(node.id, 0) or self.faults.restart_delay(node)
        self.world.after(delay, lambda: self.restart(node))

    def before_write(self, keyspace: Keyspace, _: list[bytes]) -> None:
        """Pass the beginning of a write's handler to the node that runs it, if any."""
        if self.current is not None:
            self.current.before_write(keyspace)

    def retired(self, node: SimulatedNode) -> None:
        """Hook: a node was removed from the cluster and has exited."""

    # --- one run -------------------------------------------------------------------------------

    def run(self, seconds: int) -> None:
        """Run with faults, heal them, and check the result.

        Raises:
            Violation: an invariant broke, a history is not linearizable, or recovery failed.
        """
        if self.is_shortened:
            seconds = min(seconds, max(SHORT_SECONDS, seconds // 2))
        self.end = seconds * SECOND
        with self._entered as stack:
            for context in self.contexts:
                stack.enter_context(context)
            self._run_until(self.end)

    def _run_until(self, end: int) -> None:
        self._start()
        healing = end - HEAL_SECONDS * SECOND
        self.poison_entries.until = min(self.poison_entries.until, healing)
        self.world.run_until(healing)
        self.faults.end()
        self.world.run_until(end - QUIET_SECONDS * SECOND)
        for client in self.clients:
            client.stopped = True
        self.world.run_until(end)
        while self.world.now < self.undo_pause_end + SECOND and any(
            at.waits for at in self.clients
        ):
            self.world.run_until(self.world.now + SECOND)
        self._check()

    def _start(self) -> None:
        if self.with_splits:
            self.splits.start()
        if self.with_repairs:
            self.repairs.start()
        self.faults.limits.apply()
        self.faults.start()
        self.options.start()
        for node in self.nodes.values():
            self.world.after(self.world.between(0, 300 * MILLISECOND), node.boot)
        for client in self.clients:
            client.start()

    def _check(self) -> None:
        for node in self.nodes.values():
            node.count_events()
        if not self.is_standalone:
            self.splits.check_ended()
        if self.with_repairs:
            self.repairs.check_ended()
        self._check_healed()
        self.jobs.settle()
        for check in self.healed_checks:
            check()
        self._check_files()
        self.invariants.check_durability()
        self._check_fresh_writes()
        self.world.count(f"seeds with appendfsync {self.nodes[1].config['appendfsync']}")
        if not self.invariants.has_forked:
            self._check_checkpoints()
        self._entered.close()  # the checkers' own reads must not be streamed
        Limits().apply()  # the checkers' own scripts must not be interrupted
        if not self.has_lost_writes:
            self._check_histories()
        for check in self.final_checks:
            check()

    def _check_checkpoints(self) -> None:
        limits = Limits()
        limits.changes_kept = self.faults.limits.changes_kept  # the digest depends on it
        limits.apply()
        for each in self.invariants.partitions.values():
            Process().run(each.replay.check)
            self.world.count("checkpoints compared with the log", len(each.replay.digests))

    def _check_healed(self) -> None:
        if self.is_standalone:
            members, voters_of = [1], {0: [1]}
        else:
            members = [self.machine_of[number] for number in self.topology().members]
            voters_of = {at: each.target() for at, each in self.topology().placements.items()}
        for node in [self.nodes[machine_id] for machine_id in members]:
            if node.booted == node.is_lost:
                raise Violation(
                    f"after healing node {node.id} is {'lost but up' if node.booted else 'down'}"
                )
            if node.booted and len(node.node.admission):
                raise Violation(f"after healing a writer still awaits admission at node {node.id}")
        for partition, numbers in voters_of.items():
            voters = [self.machine_of[number] for number in numbers]
            replicas = self.replicas(partition)
            lost = sum(self.nodes[voter].is_lost for voter in voters)
            if len(replicas) + lost != len(voters):
                raise Violation(f"partition {partition} has {len(replicas)} replicas")
            self._finish_transfers()
            if len(self.leading(partition)) != 1:
                raise Violation(f"after healing partition {partition} has no unique leader")
            deadline = self.world.now + SECOND  # an expiry sweep may be in flight
            while len({replica.applied_index for replica in replicas}) > 1 or any(
                [not replica.is_settled for replica in replicas]
            ):
                if self.world.now > deadline:
                    applied = [(each.applied_index, each.is_settled) for each in replicas]
                    raise Violation(f"after healing the replicas of {partition} are at {applied}")
                self.world.run_until(self.world.now + 10 * MILLISECOND)
            if len({state_digest(replica.keyspace) for replica in replicas}) != 1:
                raise Violation(f"after healing the replicas of partition {partition} differ")
        if any(client.waits for client in self.clients):
            raise Violation("after healing a client still awaits a reply")

    def _finish_transfers(self) -> None:
        """Wait for the election of a leadership transfer, during which a partition has no leader."""
        deadline = self.world.now + 100 * MILLISECOND
        while self.world.now < deadline and any(
            [
                each.raft.election_trigger == BY_TRANSFER and each.raft.role != FOLLOWER
                for partition in range(self.partitions)
                if not self.leading(partition)
                for each in self.replicas(partition)
            ]
        ):
            self.world.run_until(self.world.now + MILLISECOND)

    def _check_files(self) -> None:
        deadline = self.world.now + 3 * SECOND  # a checkpoint or a deletion may be running
        for node in self.nodes.values():
            while node.booted and (names := misplaced_files(node)):
                if self.world.now > deadline:
                    raise Violation(f"after healing node {node.id} leaks or lacks {names}")
                self.world.run_until(self.world.now + 50 * MILLISECOND)

    def _check_fresh_writes(self) -> None:
        """Check that every partition accepts a write, even after a leader stops permanently."""
        for node in self.nodes.values():  # the final checks need leaders that stay
            node.config.set("cluster-repair-after", "0", "simulation")
        if not any(node.is_lost for node in self.nodes.values()):
            leader = max(self.nodes.values(), key=lambda node: len(node.led))
            leader.stopped = not self.is_standalone  # which restarts
            leader.crash(power_loss=False)
        self.served.clear()
        self.workload.probe(self.partitions, self.partition_of)
        client = SimulatedClient(self, 0, self.workload)
        self.clients.append(client)
        client.start()
        deadline = self.world.now + 10 * SECOND
        while len(self.served) < self.partitions:
            if self.world.now > deadline:
                raise Violation(f"after healing only partitions {self.served} accept writes")
            self.world.run_until(self.world.now + 100 * MILLISECOND)
        client.stopped = True
        self.world.run_until(self.world.now + SECOND)
        self._finish_transfers()
        for partition in range(self.partitions):
            if len(self.leading(partition)) != 1:
                raise Violation(
                    f"after a leader stopped partition {partition} has no unique leader"
                )

    def _check_histories(self) -> None:
        appends = self.workload.appends
        appends.read_all(lambda key: self.leading(self.partition_of(key))[0].keyspace)
        appends.check()
        self.blocking.check(lambda key: self.leading(self.partition_of(key))[0].keyspace)
        self.scripts.check(lambda key: self.leading(self.partition_of(key))[0].keyspace)
        self.pipelines.check(lambda key: self.leading(self.partition_of(key))[0].keyspace)
        self.jobs.check()
        self.workload.check_aborts(lambda key: self.leading(self.partition_of(key))[0].keyspace)
        for key, history in self.workload.histories.items():
            self.world.count("keys checked")
            broken = explain(history)
            if broken is not None:
                raise Violation(f"the history of {key!r} is not linearizable: {broken}")
