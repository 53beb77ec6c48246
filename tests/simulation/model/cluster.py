"""Whole nodes, their users and their troubles, for one seed."""

from respkv.cluster.topology import Register
from respkv.keyspace.slots import SLOTS, slot_of
from respkv.replica.replica import Replica
from respkv.simulation.machines import Machines
from respkv.simulation.violation import Violation
from respkv.simulation.world import MILLISECOND, SECOND, World
from tests.simulation.checkers.linearizability import explain
from tests.simulation.model.faults import Troubles, profile_of
from tests.simulation.model.invariants import Invariants
from tests.simulation.model.node import SimulatedNode
from tests.simulation.model.poison_entries import FatalEntriesOfRun
from tests.simulation.model.wrong_clocks import DeadlineChecks
from tests.simulation.workloads.blocking import WAITING_USERS, Waiting
from tests.simulation.workloads.keys import Workload
from tests.simulation.workloads.scripts import SCRIPT_USERS, Scripts
from tests.simulation.workloads.users import User, Work

HEAL_SECONDS = 18  # of a run's end: by then everything has come back
QUIET_SECONDS = 6  # of a run's end: by then the users have stopped

# Nodes, partitions, databases. Of five nodes some have no copy of some partition. With two
# databases the nodes look like one server: any of them takes any command.
SHAPES = ((3, 4, 1), (3, 1, 2), (3, 4, 1), (5, 4, 1), (3, 2, 1), (5, 1, 2))
FEW_PARTITIONS = ((3, 1, 2), (3, 1, 2), (3, 2, 1))  # where trouble looks for one leader

REPLACED_USERS = 3  # by those whose calls wait

AT_LEADERS = ("depositions", "stalls", "amnesia")


class Cluster(Machines[SimulatedNode]):
    """`run` drives everything; `world.counts` tells what happened.

    The first `size` nodes form the cluster. `spares` more have nothing, and ask to join it.
    """

    def __init__(self, seed: int, spares: int = 0) -> None:
        world = World(seed)
        shapes = FEW_PARTITIONS if profile_of(seed) in AT_LEADERS else SHAPES
        self.size, self.partitions, self.databases = shapes[world.chance.below(len(shapes))]
        super().__init__(world, self.size + spares)
        self.invariants = Invariants(self)
        self.workload = Workload(self.world)
        self.workload.databases = self.databases
        if self.partitions > 1:
            self.workload.families *= 2
        self.troubles = Troubles(self)
        numbers = range(1, self.size + spares + 1)
        self.nodes = {number: SimulatedNode(self, number) for number in numbers}
        self.fatal_entries = FatalEntriesOfRun(self.world)
        self.waiting = Waiting(self.world, self.databases)
        self.scripts = Scripts(self.world, self.databases)
        works: list[Work] = [self.workload] * self.workload.users
        if self.troubles.with_waiting:
            works[-REPLACED_USERS:] = [self.waiting] * WAITING_USERS
        elif self.troubles.with_scripts:
            works[-SCRIPT_USERS:] = [self.scripts] * SCRIPT_USERS
        if self.troubles.with_wrong_clock:
            works += [DeadlineChecks(self.world)] * 2
        self.users = [User(self, number, work) for number, work in enumerate(works)]
        self.let_in: set[str] = set()  # ids of nodes that may take the places of others
        self.gone: set[int] = set()  # machines whose first node was removed
        self.served: set[int] = set()  # partitions in which something has succeeded lately

    def partition_of(self, key: bytes) -> int:
        """Return a key's partition."""
        return slot_of(key) * self.partitions // SLOTS

    def copies(self, partition: int) -> list[Replica]:
        """Return the replicas of a partition on the nodes that run."""
        return [
            node.groups[partition]
            for node in self.nodes.values()
            if node.booted and partition in node.groups
        ]

    def register(self) -> Register:
        """Return the newest version of the register that any node knows."""
        known = [node.member.register for node in self.nodes.values() if node.booted]
        return max(known, key=lambda register: register.version)

    # --- what nodes and users report ---------------------------------------------------------

    def outcome(self, ok: bool) -> None:
        """Count outcomes of the healthy phase apart."""
        if self.troubles.over:
            self.world.count("healthy ok" if ok else "healthy not ok")

    def leading(self, partition: int) -> list[Replica]:
        """Return the replicas of a partition that serve as its leader: one, in peace."""
        return [replica for replica in self.copies(partition) if replica.serving]

    def node_died(self, node: SimulatedNode, power_loss: bool) -> None:
        """Every connection to a dead node breaks; some time later it is back."""
        for user in self.users:
            connection = user.connection
            if connection is not None and connection.node is node:
                self.world.after(MILLISECOND, connection.break_off)
        super().node_died(node, power_loss)
        self.world.after(self.troubles.restart_delay(), lambda: self.restart(node))

    def retired(self, node: SimulatedNode) -> None:
        """A node is no member any more, and has ended."""

    # --- one run -----------------------------------------------------------------------------

    def run(self, seconds: int) -> None:
        """Run troubles, then peace.

        Raises:
            Violation: an invariant broke, a history is not linearizable, or no peace was found.
        """
        self.troubles.limits.apply()
        self.troubles.start()
        for node in self.nodes.values():
            self.world.after(self.world.between(0, 300 * MILLISECOND), node.boot)
        for user in self.users:
            user.start()
        end = seconds * SECOND
        self.world.run_until(end - HEAL_SECONDS * SECOND)
        self.troubles.end()
        self.world.run_until(end - QUIET_SECONDS * SECOND)
        for user in self.users:
            user.stopped = True
        self.world.run_until(end)
        for node in self.nodes.values():
            node.count_events()
        self._check_peace()
        self.invariants.check_durability()
        self._check_fresh_writes()
        self._check_histories()

    def _check_peace(self) -> None:
        members = [self.places[number] for number in self.register().members]
        for node in [self.nodes[place] for place in members]:
            if node.booted == node.is_lost:
                raise Violation(f"after healing node {node.id} is not where it should be")
        for partition, place in self.register().places.items():
            voters = [self.places[number] for number in place.target()]
            copies = self.copies(partition)
            lost = sum(self.nodes[voter].is_lost for voter in voters)
            if len(copies) + lost != len(voters):
                raise Violation(f"partition {partition} has {len(copies)} replicas")
            if len(self.leading(partition)) != 1:
                raise Violation(f"after healing partition {partition} has not one serving leader")
            deadline = self.world.now + SECOND  # a sweep may just be on its way
            while len({replica.applied_index for replica in copies}) > 1 or any(
                [not replica.is_settled for replica in copies]
            ):
                if self.world.now > deadline:
                    applied = [(each.applied_index, each.is_settled) for each in copies]
                    raise Violation(f"after healing the replicas of {partition} stand at {applied}")
                self.world.run_until(self.world.now + 10 * MILLISECOND)
            if len({replica.keyspace.digest() for replica in copies}) != 1:
                raise Violation(f"after healing the replicas of partition {partition} differ")
        if any(user.waits for user in self.users):
            raise Violation("after healing a user still waits")

    def _check_fresh_writes(self) -> None:
        """Something must succeed in every partition, also when a leader has just gone for good."""
        if not any(node.is_lost for node in self.nodes.values()):
            leader = max(self.nodes.values(), key=lambda node: len(node.led))
            leader.stopped = True
            leader.crash(power_loss=False)
        self.served.clear()
        self.workload.probe(self.partitions, self.partition_of)
        user = User(self, 0, self.workload)
        self.users.append(user)
        user.start()
        deadline = self.world.now + 10 * SECOND
        while len(self.served) < self.partitions:
            if self.world.now > deadline:
                raise Violation(f"after healing only the partitions {self.served} serve")
            self.world.run_until(self.world.now + 100 * MILLISECOND)
        user.stopped = True
        self.world.run_until(self.world.now + SECOND)
        for partition in range(self.partitions):
            if len(self.leading(partition)) != 1:
                raise Violation(f"after a leader stopped partition {partition} has not one")

    def _check_histories(self) -> None:
        appends = self.workload.appends
        appends.read_all(lambda key: self.leading(self.partition_of(key))[0].keyspace)
        appends.check()
        self.waiting.check(lambda key: self.leading(self.partition_of(key))[0].keyspace)
        self.scripts.check(lambda key: self.leading(self.partition_of(key))[0].keyspace)
        for key, history in self.workload.histories.items():
            self.world.count("keys checked")
            broken = explain(history)
            if broken is not None:
                raise Violation(f"the history of {key!r} is not linearizable: {broken}")
