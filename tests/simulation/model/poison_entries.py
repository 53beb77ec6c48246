"""Entries that end the process of whoever applies them, however often it tries, or that of one node."""

from typing import TYPE_CHECKING

from respkv.log.apply_marks import APPLYING
from respkv.replica.replica import Replica
from respkv.simulation.faulty_disk import SimulatedCrash
from respkv.simulation.world import SECOND, World

if TYPE_CHECKING:
    from tests.simulation.model.node import SimulatedNode

ENTRIES_MAX = 2  # in a run
UNTIL = 25 * SECOND
ONE_OF = 400  # entries that are applied for the first time


class EndedByEntry(SimulatedCrash):
    """The process has died, and the machine has not."""


class FatalEntriesOfRun:
    """Which they are, and for whom."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._victims: dict[tuple[int, int, int], set[int]] = {}  # partition, term, index → nodes
        self._last: dict[int, int] = {}  # partition → the highest index that anybody has applied

    def applying(self, host: "SimulatedNode", replica: Replica, index: int) -> None:
        """Let the node die here if this entry is one of them, for it."""
        world = self._world
        partition = replica.partition
        entry = (partition, replica.raft.term_at(index), index)
        if index > self._last.get(partition, 0):
            self._last[partition] = index
            if (
                len(self._victims) < ENTRIES_MAX
                and world.now < UNTIL
                and world.chance.below(ONE_OF) == 0
            ):
                world.count("fatal entries")
                everybody = set(host.simulation.nodes)
                self._victims[entry] = everybody if world.happens(600) else {host.id}
        if host.id in self._victims.get(entry, ()) and index not in replica.raft.voids:
            world.count("deaths in an entry")
            raise EndedByEntry


class FatalMarks:
    """A partition's marks: whoever says that it applies a fatal entry dies there."""

    def __init__(self, cells: memoryview, host: "SimulatedNode", replica: Replica) -> None:
        self._cells = cells
        self._host = host
        self._replica = replica

    def __getitem__(self, cell: int) -> int:
        return self._cells[cell]

    def __setitem__(self, cell: int, value: int) -> None:
        self._cells[cell] = value
        if cell == APPLYING:
            self._host.simulation.fatal_entries.applying(self._host, self._replica, value)
