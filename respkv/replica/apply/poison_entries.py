"""What a replica does about an entry that has ended its process twice.

The replica stops applying before that entry, but goes on voting and appending. If another voter has
got past the entry, this replica takes the leader's snapshot. If all voters have stopped before it,
the leader commits a second entry that declares the first one void, and all replicas skip it. The
decision is in the log, so replicas never stay different.
"""

import logging
from typing import Final

from respkv.consensus.raft import LEADER, Raft
from respkv.entry import VOID, Entry
from respkv.log.apply_marks import DEATHS, FATAL, no_marks

logger = logging.getLogger("respkv")

DEATHS_MAX: Final = 2  # a single death may have another cause, such as a kill
REPORT_TICKS: Final = 5
HAND_OVER_TICKS: Final = 20


class FatalEntries:
    """One replica's handling of such entries."""

    def __init__(self, partition: int, raft: Raft) -> None:
        self.marks = no_marks()
        self.stands_before = 0  # an entry that is not applied here; 0: none
        self._partition = partition
        self._raft = raft
        self.left_out: set[int] = set()
        self._ticks = 0

    def take_marks(self, marks: memoryview, applied_index: int) -> None:
        """Take over the marks that the last process has left."""
        self.marks = marks
        if marks[DEATHS] >= DEATHS_MAX and marks[FATAL] > applied_index:
            self.stand_before(marks[FATAL])
            logger.error(
                "partition %d: %d processes have ended while they applied entry %d, so this "
                "replica stops before it until another voter gets past it, or none can",
                self._partition,
                marks[DEATHS],
                marks[FATAL],
            )

    def allowed(self, entry: Entry) -> Entry | None:
        """Return the entry to apply next; None: wait."""
        index, raft = entry.index, self._raft
        voided_by = raft.voids.get(index, 0)
        if voided_by:
            if voided_by > raft.commit_index:
                return None
            self.left_out.add(index)
            if self.stands_before == index:  # and not before a later one
                self.stand_before(0)
            logger.warning(
                "partition %d: entry %d is left out, because it has ended every voter's process",
                self._partition,
                index,
            )
            return entry.without_payload()
        if index == self.stands_before:
            return None
        if entry.kind == VOID and int(entry.payload) not in self.left_out:
            # This replica has applied the void entry, so it needs another replica's state.
            self.stand_before(index)
            return None
        return entry

    def moved_to(self, index: int) -> None:
        """The state now comes from another replica's snapshot, taken at entry `index`."""
        if index >= self.stands_before:
            self.stand_before(0)

    def tick(self) -> bool:
        """A follower tells the leader which entry it stops before; a leader voids it or hands over.

        Return whether Raft has something to do now.
        """
        raft, index = self._raft, self.stands_before
        if not index:
            return False
        self._ticks += 1
        if raft.role != LEADER:
            if self._ticks % REPORT_TICKS == 0:
                raft.report()
        elif not self.void_if_all_stand() and self._ticks % HAND_OVER_TICKS == 0:
            free = self._free_voters()  # the next leader has got past the entry, or will try it
            if free:
                raft.transfer(free[self._ticks // HAND_OVER_TICKS % len(free)])
        return True

    def void_if_all_stand(self) -> bool:
        """Declare the entry void if no voter can apply it; return whether that was done now."""
        raft, index = self._raft, self.stands_before
        if not index or raft.role != LEADER or index in raft.voids or self._free_voters():
            return False
        if raft.semantics < 4 or raft.is_handing_over:  # a member may not know such entries
            return False
        raft.void(index)
        return True

    def _free_voters(self) -> list[int]:
        """Return the other voters that are not known to stand before the same entry."""
        raft = self._raft
        standing = raft.standing()
        return [
            voter
            for voter in raft.voters
            if voter != raft.node_id and standing.get(voter) != self.stands_before
        ]

    def stand_before(self, index: int) -> None:
        """Apply nothing from here on; 0: go on."""
        self.stands_before = self._raft.stands_before = index
