"""Poison entries: applying one crashes the process every time, on all nodes or on one."""

from typing import TYPE_CHECKING

from respkv.log.apply_marks import APPLYING
from respkv.replica.replica import Replica
from respkv.simulation.faulty_disk import SimulatedCrash
from respkv.simulation.world import SECOND, World

if TYPE_CHECKING:
    from tests.simulation.model.node import SimulatedNode

ENTRIES_MAX = 2  # per run
UNTIL = 25 * SECOND
ONE_IN = 400  # one in this many newly applied entries is poison


class PoisonCrash(SimulatedCrash):
    """The process crashed while applying an entry; the machine keeps its power."""


class PoisonEntryFaults:
    """Chooses the poison entries of a run, and the nodes that each one crashes."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.one_in = ONE_IN
        self.until = UNTIL
        self._victims: dict[tuple[int, int, int], set[int]] = {}  # partition, term, index → nodes
        self._last: dict[int, int] = {}  # partition → the highest index applied on any node

    def applying(self, host: "SimulatedNode", replica: Replica, index: int) -> None:
        """Crash the node if the entry that it is about to apply is poison for it."""
        world = self._world
        partition = replica.partition
        entry = (partition, replica.raft.term_at(index), index)
        if index > self._last.get(partition, 0):
            self._last[partition] = index
            if (
                len(self._victims) < ENTRIES_MAX
                and world.now < self.until
                and world.rng.below(self.one_in) == 0
            ):
                world.count("poison entries")
                all_nodes = set(host.simulation.nodes)
                self._victims[entry] = all_nodes if world.happens(600) else {host.id}
        if host.id in self._victims.get(entry, ()) and index not in replica.raft.voids:
            world.count("crashes on poison entries")
            raise PoisonCrash


class PoisonMarks:
    """Wraps a partition's crash marks, to crash the node when it marks a poison entry."""

    def __init__(self, cells: memoryview, host: "SimulatedNode", replica: Replica) -> None:
        self._cells = cells
        self._host = host
        self._replica = replica

    def __getitem__(self, cell: int) -> int:
        return self._cells[cell]

    def __setitem__(self, cell: int, value: int) -> None:
        self._cells[cell] = value
        if cell == APPLYING and value:
            self._host.simulation.poison_entries.applying(self._host, self._replica, value)
