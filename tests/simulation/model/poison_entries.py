"""Poison entries: applying one ends the process every time, for good or until it has more memory."""

from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from respkv.data.log.apply_marks import APPLYING
from respkv.replication.replica.replica import Replica
from respkv.testing.simulation.faulty_disk import SimulatedCrash
from respkv.testing.simulation.world import MILLISECOND, SECOND

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster
    from tests.simulation.model.node import SimulatedNode

ENTRIES_MAX = 2  # per run
UNTIL = 25 * SECOND
ONE_IN = 400  # one in this many newly applied entries is poison
FOR_GOOD = 1 << 60
OPERATOR_INTERVAL = 500 * MILLISECOND


class PoisonCrash(SimulatedCrash):
    """The process crashed while applying an entry; the machine keeps its power."""


class Poison(NamedTuple):
    """Whose processes an entry ends, how, and until when."""

    victims: set[int]
    until: int
    raises: bool  # its second write raises MemoryError; otherwise the process is killed at once


class PoisonEntryFaults:
    """Chooses the poison entries of a run, and skips those that no node may skip by itself."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self.one_in = ONE_IN
        self.until = UNTIL
        self._poisons: dict[tuple[int, int, int], Poison] = {}  # by partition, term and index
        self._last: dict[int, int] = {}  # partition → the highest index applied on any node

    def applying(self, host: SimulatedNode, replica: Replica, index: int) -> None:
        """End the process if the entry that it is about to apply is poison for it."""
        world = self._world
        entry = (replica.partition, replica.raft.term_at(index), index)
        if index > self._last.get(replica.partition, 0):
            self._last[replica.partition] = index
            is_possible = len(self._poisons) < ENTRIES_MAX and world.now < self.until
            if is_possible and world.rng.below(self.one_in) == 0:
                world.count("poison entries")
                self._poisons[entry] = self._draw(host)
        poison = self._poisons.get(entry)
        if poison is None or host.id not in poison.victims or index in replica.raft.skips.voids:
            return
        # An entry that ran ahead of its commit was answered without a crash. It is never skipped.
        applied = self._cluster.invariants.partitions[replica.partition].applied.get(index)
        is_answered = applied is not None and applied[2] != crc32(b"")  # a skip has no payload
        is_everywhere = len(poison.victims) == len(self._cluster.nodes)
        must_end = poison.until < FOR_GOOD or (is_answered and is_everywhere)
        if world.now < poison.until and not (must_end and self._cluster.faults.over):
            if poison.raises:
                host.writes_until_failure = 2
            else:
                world.count("crashes on poison entries")
                raise PoisonCrash

    def _draw(self, host: SimulatedNode) -> Poison:
        world, nodes = self._world, set(self._cluster.nodes)
        raises, shortage_end = world.happens(500), world.now + world.between(1, 12) * SECOND
        kind = world.rng.below(10)
        if kind < 4:
            world.after(OPERATOR_INTERVAL, self._operate)
            return Poison(nodes, FOR_GOOD, raises)
        if kind < 5 and len(nodes) > 1:
            return Poison({host.id}, FOR_GOOD, raises)
        if kind < 7:  # a skip races with the next attempts
            return Poison(nodes, shortage_end, raises)
        # The first node answers for the entry. Then it has too little memory too, perhaps rebooted.
        poison = Poison(nodes - {host.id}, shortage_end, raises)
        world.after(world.between(0, 30 * MILLISECOND), lambda: self._shrink(host, poison))
        return poison

    def _shrink(self, host: SimulatedNode, poison: Poison) -> None:
        self._world.count("answered entries that became poison")
        poison.victims.add(host.id)
        host.crash(power_loss=self._world.happens(700))

    def _operate(self) -> None:
        """Skip an entry that no node can ever apply, if some node cannot consent."""
        self._world.after(OPERATOR_INTERVAL, self._operate)
        for (partition, _, index), poison in self._poisons.items():
            is_answered = index in self._cluster.invariants.partitions[partition].applied
            if poison.until < FOR_GOOD or len(poison.victims) < len(self._cluster.nodes):
                continue
            for replica in () if is_answered else self._cluster.replicas(partition):
                raft = replica.raft
                has_lost_member = raft.configuration_index > index
                is_stuck = replica.poison.is_stuck and raft.skips.halted_before == index
                if is_stuck and (has_lost_member or not raft.skips.is_willing):
                    self._world.count("skips approved")
                    replica.poison.approve_skip()


class PoisonMarks:
    """Wraps a partition's crash marks, to crash the node when it marks a poison entry."""

    def __init__(self, cells: memoryview, host: SimulatedNode, replica: Replica) -> None:
        self._cells = cells
        self._host = host
        self._replica = replica

    def __getitem__(self, cell: int) -> int:
        return self._cells[cell]

    def __setitem__(self, cell: int, value: int) -> None:
        self._cells[cell] = value
        if cell == APPLYING:
            self._host.writes_until_failure = 0
            if value:
                self._host.simulation.poison_entries.applying(self._host, self._replica, value)
