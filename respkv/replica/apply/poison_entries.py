"""Poison entries: handling of a log entry that has crashed the process twice.

The replica halts its state machine before the entry, but continues to vote and append. If another
voter has applied the entry, this replica installs the leader's snapshot. If all voters have halted
before it, the leader commits a VOID entry, and all replicas skip the poison entry. The decision is
in the log, so replicas cannot diverge permanently.
"""

import logging
from typing import Final

from respkv.consensus.raft import LEADER, Raft
from respkv.entry import VOID, Entry
from respkv.log.apply_marks import COMMITTED, CRASHES, POISON_INDEX, no_marks
from respkv.semantics import VOID_SEMANTICS

logger = logging.getLogger("respkv")

CRASHES_MAX: Final = 2  # a single crash may have another cause, such as a kill
REPORT_TICKS: Final = 5
TRANSFER_TICKS: Final = 20


class PoisonEntries:
    """Halts one replica before a poison entry, and skips the entry once it is voided."""

    def __init__(self, partition: int, raft: Raft) -> None:
        self.marks = no_marks()
        self.committed_index = 0  # a copy of that mark, which is faster to read
        self.halted_before = 0  # the entry that this replica refuses to apply; 0: none
        self.may_void = True  # not for a halt that damaged files have caused
        self._partition = partition
        self._raft = raft
        self.skipped: set[int] = set()
        self._ticks = 0

    def restore_marks(self, marks: memoryview, applied_index: int) -> None:
        """Load the previous process's apply marks, and halt if they identify a poison entry."""
        self.marks, self.committed_index = marks, marks[COMMITTED]
        if marks[CRASHES] >= CRASHES_MAX and marks[POISON_INDEX] > applied_index:
            self.halt_before(marks[POISON_INDEX])
            logger.error(
                "partition %d: the process crashed %d times while applying entry %d; this replica "
                "halts before that entry until another voter applies it or all agree to skip it",
                self._partition,
                marks[CRASHES],
                marks[POISON_INDEX],
            )

    def mark_committed(self, index: int) -> None:
        """Leave the last entry that is known to be committed for the next process."""
        self.marks[COMMITTED] = self.committed_index = index

    def allowed(self, entry: Entry) -> Entry | None:
        """Return the entry to apply, without its payload if voided; None: the replica must wait."""
        index, raft = entry.index, self._raft
        voided_by = raft.voids.get(index, 0)
        if voided_by:
            if voided_by > raft.commit_index:
                return None
            self.skipped.add(index)
            if self.halted_before == index:  # a halt before a later entry stays in effect
                self.halt_before(0)
            logger.warning(
                "partition %d: entry %d is skipped because it crashed every voter",
                self._partition,
                index,
            )
            return entry.without_payload()
        if index == self.halted_before:
            return None
        if entry.kind == VOID and int(entry.payload) not in self.skipped:
            # This replica has already applied the voided entry, so it needs the leader's snapshot.
            self.halt_before(index)
            return None
        return entry

    def moved_to(self, index: int) -> None:
        """Resume applying if the snapshot installed at `index` covers the poison entry."""
        if index >= self.halted_before:
            self.halt_before(0)

    def tick(self) -> bool:
        """Report a halt to the leader; on the leader, void the entry or transfer leadership.

        Return whether Raft may have new output.
        """
        raft, index = self._raft, self.halted_before
        if not index:
            return False
        self._ticks += 1
        if raft.role != LEADER:
            if self._ticks % REPORT_TICKS == 0:
                raft.report_halt()
        elif not self.void_if_all_halted() and self._ticks % TRANSFER_TICKS == 0:
            # The next leader has applied the entry, or will try to
            targets = self._unhalted_voters()
            if targets:
                raft.transfer(targets[self._ticks // TRANSFER_TICKS % len(targets)])
        return True

    def void_if_all_halted(self) -> bool:
        """Void the entry if all voters have halted before it; return whether this call did so."""
        raft, index = self._raft, self.halted_before
        if not index or raft.role != LEADER or index in raft.voids or self._unhalted_voters():
            return False
        if raft.semantics < VOID_SEMANTICS or raft.is_transferring or not self.may_void:
            return False
        raft.void(index)
        return True

    def _unhalted_voters(self) -> list[int]:
        """Return the other voters that are not known to have halted before the same entry."""
        raft = self._raft
        halted = raft.halted_peers()
        return [
            voter
            for voter in raft.voters
            if voter != raft.node_id and halted.get(voter) != self.halted_before
        ]

    def halt_before(self, index: int) -> None:
        """Halt the state machine before entry `index`; 0 resumes it."""
        self.halted_before = self._raft.halted_before = index
