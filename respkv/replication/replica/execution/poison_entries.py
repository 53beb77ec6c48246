"""Poison entries: handling of a log entry that has crashed the process twice.

The replica halts its state machine before the entry, but continues to vote and append. It goes on
when it gets a leader's snapshot, when a VOID entry skips the poison entry, or when another attempt
succeeds. "Poison entries" in DESIGN.md has the rules for a skip.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from respkv.base.entry import NOOP, VOID, Entry
from respkv.base.errors import NotLeader
from respkv.base.groups import group_name
from respkv.data.log.apply_marks import (
    APPLIED,
    APPLYING,
    COMMITTED,
    CRASHES,
    PASSED,
    POISON_INDEX,
    UNBOUNDED,
    PartitionMarks,
    no_marks,
)
from respkv.replication.consensus.raft import LEADER, Raft
from respkv.replication.consensus.skips import WILLING
from respkv.replication.replica.execution.entry_summary import summary_of

logger = logging.getLogger("respkv")

CRASHES_MAX: Final = 2  # a single crash may have another cause, such as a kill
REPORT_TICKS: Final = 5
TRANSFER_TICKS: Final = 20
REQUEST_TICKS: Final = 20  # then a leader resigns, which cancels its request to skip an entry
APPROVAL_TICKS: Final = 20  # for which an operator's approval of a skip holds
CONFIRM_TICKS: Final = 5  # for the operator to learn of the skip, as the next entry may crash too
# The wait before the next attempt grows by this much with each crash.
RETRY_TICKS: Final = 100
RETRY_STEPS_MAX: Final = 3
RESTART_RETRY_TICKS: Final = 10  # after a restart from outside, which may have added memory
SNAPSHOT_WAIT_FACTOR: Final = 10  # the wait is this much longer while a leader can send a snapshot
WATCHDOG_FACTOR: Final = 4  # for an entry that has been run before, perhaps with a warmer cache


class PoisonEntries:
    """Marks the entries that one replica applies, and halts it before a poison entry."""

    def __init__(self, partition: int, raft: Raft) -> None:
        self.marks = no_marks()
        self.committed_index = 0  # a copy of that mark, which is faster to read
        self.needs_bound = True  # PASSED is unbounded
        self.halted_before = 0  # the entry that this replica refuses to apply; 0: none
        self.is_stuck = False  # the halt is due to crashes, and not to a wrong state
        self.commands = ""  # of the entry that it is stuck on, once it has reached that
        self.retry_ticks = 0  # until the next attempt
        self.skipped: dict[int, str] = {}  # the commands of each skipped entry
        self._partition = partition
        self._raft, self._skips = raft, raft.skips
        self._write_marks: Callable[[], None] | None = None
        self._recovered_index = 0
        self._stuck_on = 0  # also while a wrong state halts the replica earlier
        self._poison_index = 0  # copies of marks, likewise
        self._answered_index = 0
        self._applied_index = 0
        self._first_read = 0  # the number of this replica's first request for a bound
        self._ticks = 0
        self._request_ticks = 0
        self._approval_ticks = 0
        self._confirm_ticks = 0

    # --- marks -------------------------------------------------------------------------------

    def restore_marks(self, marks: PartitionMarks, applied_index: int) -> None:
        """Load the previous process's apply marks, and halt if they identify a poison entry."""
        cells = self.marks = marks.cells
        self.committed_index, self._poison_index = cells[COMMITTED], cells[POISON_INDEX]
        self._applied_index = cells[APPLIED]
        self._answered_index, self.needs_bound = cells[PASSED], cells[PASSED] == UNBOUNDED
        self._write_marks, self._recovered_index = marks.write, self._raft.last_index
        if cells[CRASHES] >= CRASHES_MAX and self._poison_index > applied_index:
            self._stuck_on = self._poison_index
            self.halt_before(0)
            steps = min(cells[CRASHES] - 1, RETRY_STEPS_MAX)
            self.retry_ticks = steps * RETRY_TICKS if marks.follows_crash else RESTART_RETRY_TICKS
            logger.error(
                "%s: the process crashed %d times while applying entry %d; this replica "
                "halts before that entry",
                group_name(self._partition),
                cells[CRASHES],
                self._poison_index,
            )

    def mark_committed(self, index: int) -> None:
        """Leave the last entry that is known to be committed for the next process."""
        self.marks[COMMITTED] = self.committed_index = index

    def begin(self, index: int) -> None:
        """Blame an entry for any crash until `end`."""
        self.marks[APPLYING] = index
        if self._write_marks is not None and index <= self._recovered_index:
            self._write_marks()  # too slow for every entry, but a poison entry is replayed

    def end(self, index: int, is_finished: bool) -> None:
        """Stop blaming an entry, which is finished, is paused, or has met damaged files."""
        if is_finished:
            self.mark_answered(index)
            if index == self._poison_index:
                self.marks[POISON_INDEX] = self.marks[CRASHES] = self._poison_index = 0
        self.marks[APPLYING] = 0
        if self._write_marks is not None and (index == self._recovered_index or not is_finished):
            self._write_marks()

    def mark_answered(self, index: int) -> None:
        """Never consent to skipping the entries up to here; call it before anything shows them."""
        if index > self._applied_index:
            self.marks[APPLIED] = self._applied_index = index

    def watchdog_factor(self, index: int) -> int:
        """Return how many times the usual limit of CPU time a command of this entry may take."""
        crashes: int = self.marks[CRASHES] if index == self._poison_index else 0
        if index > self._answered_index and crashes < CRASHES_MAX:
            return 1
        return WATCHDOG_FACTOR * (1 + crashes)

    def find_bound(self, follows: bool) -> bool:
        """Bound what this node applied before a reboot; return whether Raft has new output.

        Its own log is no bound, since a node may answer before its disk has the entry. But all
        those entries are committed, so a leader has them, and a read index covers them.
        """
        raft = self._raft
        if raft.role == LEADER:
            self._set_bound(raft.last_index)
        elif follows:
            with suppress(NotLeader):
                number = raft.ask_read_index()
                self._first_read = self._first_read or number
                return True
        return False

    @property
    def has_asked(self) -> bool:
        """Whether `find_bound` has sent a request."""
        return self._first_read != 0

    def read_confirmed(self, number: int, read_index: int) -> None:
        """Take a read index as the bound, unless an earlier process asked for it."""
        if 0 < self._first_read <= number:
            self._set_bound(read_index)

    def _set_bound(self, index: int) -> None:
        self.marks[PASSED] = self._answered_index = index
        self.needs_bound = False

    # --- halting -----------------------------------------------------------------------------

    def halt_before(self, index: int) -> None:
        """Halt before entry `index` because the state is wrong, which is no consent to a skip.

        0 ends that halt, but not one before a poison entry.
        """
        self.halted_before = index or self._stuck_on
        self.is_stuck = not index and self._stuck_on != 0
        is_willing = self.is_stuck and self._stuck_on > self.marks[PASSED]
        self._skips.halt_before(self.halted_before, is_willing)
        self.commands, self._approval_ticks = "", 0

    def _resume(self) -> None:
        self._stuck_on = 0
        self.halt_before(0)

    def must_check(self, index: int) -> bool:
        """Return whether `allowed` may do anything but return this entry."""
        return index == self.halted_before or bool(self._skips.voids or self._skips.requests)

    def allowed(self, entry: Entry) -> Entry | None:
        """Return the entry to apply, without its payload if voided; None: the replica must wait."""
        index, raft = entry.index, self._raft
        if self._confirm_ticks:
            return None
        if self.is_stuck and index == self.halted_before and not self.commands:
            self.commands = summary_of(entry)
        voided_by = self._skips.voids.get(index, 0)
        if voided_by:
            if voided_by > raft.commit_index:
                return None
            self.skipped[index] = summary_of(entry)
            if self.halted_before == index:  # a halt before a later entry stays in effect
                self._confirm_ticks = CONFIRM_TICKS if self._approval_ticks else 0
                self._resume()
            logger.warning(
                "%s: entry %d is skipped: %s",
                group_name(self._partition),
                index,
                self.skipped[index],
            )
            return entry.without_payload()
        if index == self.halted_before or self._skips.open_request(index, raft.commit_index):
            return None
        if entry.kind == VOID and int(entry.payload) not in self.skipped:
            # This replica has already applied the voided entry, so it needs the leader's snapshot.
            self.halt_before(index)
            return None
        return entry

    def moved_to(self, index: int) -> None:
        """Handle a new keyspace at `index`, and resume applying if that covers the halt."""
        self._answered_index = max(self._answered_index, self.marks[APPLIED])
        if index >= self._stuck_on:
            self._stuck_on = 0
        if index >= self.halted_before:
            self.halt_before(0)

    def approve_skip(self) -> None:
        """Let the leader skip the entry that this replica is stuck on, whoever has answered for it."""
        self._approval_ticks = APPROVAL_TICKS
        self._skips.approve(True)

    def postpone_retry(self) -> None:
        """Make no attempt soon: its crash would end the transfer of a snapshot."""
        self.retry_ticks = max(self.retry_ticks, RESTART_RETRY_TICKS)

    def tick(self) -> bool:
        """Report a halt or, as the leader, try to end it; return whether there may be new work."""
        raft = self._raft
        if self._confirm_ticks:
            self._confirm_ticks -= 1
            return True
        if not self.halted_before:
            return False
        self._ticks += 1
        if raft.role == LEADER:
            self._lead()
        elif self._ticks % REPORT_TICKS == 0:
            raft.report_halt()
        if self._approval_ticks:
            self._approval_ticks -= 1
            self._skips.approve(self._approval_ticks > 0)
        elif self.commands:
            self._count_down()
        return True

    def _count_down(self) -> None:
        raft, index = self._raft, self.halted_before
        awaits_snapshot = raft.role != LEADER and raft.leader_id and not raft.skips.is_leader_halted
        if not awaits_snapshot or self._ticks % SNAPSHOT_WAIT_FACTOR == 0:
            self.retry_ticks = max(self.retry_ticks - 1, 0)
        request = self._skips.open_request(index, raft.commit_index)
        if not (self.retry_ticks or index in self._skips.voids or request):
            logger.warning("%s: trying entry %d again", group_name(self._partition), index)
            self._resume()

    # --- on a halted leader ------------------------------------------------------------------

    def _lead(self) -> None:
        raft, index = self._raft, self.halted_before
        if self.advance_skip():
            return
        if self._skips.open_request(index, raft.commit_index) and index not in self._skips.voids:
            self._request_ticks += 1
            if self._request_ticks >= REQUEST_TICKS:
                self._request_ticks = 0
                raft.resign()
        elif self._ticks % TRANSFER_TICKS == 0:
            # The next leader has applied the entry, or will try to
            targets = [at for at, halt in self._voters_halts().items() if halt != index]
            if targets:
                raft.transfer(targets[self._ticks // TRANSFER_TICKS % len(targets)])

    def advance_skip(self) -> bool:
        """As the leader, ask for consent to a skip, or log the skip; return whether this did so."""
        raft, index = self._raft, self.halted_before
        if not self.is_stuck or raft.role != LEADER or index in self._skips.voids:
            return False
        if raft.is_transferring or index > raft.last_index:
            return False
        own = self._skips.consent(raft.commit_index, raft.persisted_index)
        consents = [own, *self._skips.peer_consents(raft.node_id)]
        request = self._skips.open_request(index, raft.commit_index)
        is_own_request = request != 0 and raft.term_at(request) == raft.term
        if (
            consents == [WILLING]
            or (is_own_request and all([each == request for each in consents]))
            or (self._skips.has_approval() and all(self._voters_halts().values()))
        ):
            raft.propose(raft.log_time_ms, b"%d" % index, VOID)
        elif all(consents) and not is_own_request:
            raft.propose(raft.log_time_ms, b"%d" % index, NOOP)
            self._request_ticks = 0
        else:
            return False
        return True

    def _voters_halts(self) -> dict[int, int]:
        """Return where each of the other voters that respond has halted; 0 if it has not."""
        raft = self._raft
        halted, absent = self._skips.halted_peers(), [raft.node_id, *raft.silent_peers()]
        return {voter: halted.get(voter, 0) for voter in raft.voters if voter not in absent}
