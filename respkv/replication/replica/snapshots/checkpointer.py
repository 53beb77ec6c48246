"""Takes one replica's checkpoints, and truncates its log behind them."""

import logging
from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from typing import Final

from respkv.base.groups import group_name
from respkv.base.steps import PAUSED, Work
from respkv.data.keyspace.snapshots.checkpoints import KeyspaceCheckpoint
from respkv.data.keyspace.snapshots.unsaved import dirty_bytes, rewrite_files
from respkv.data.log.snapshot import SnapshotName, snapshot_name
from respkv.data.log.spares import is_disk_full
from respkv.data.storage.damage import is_shortage
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.digests import Digests
from respkv.replication.replica.snapshots.hooks import CheckpointHooks
from respkv.replication.replica.snapshots.job import Job
from respkv.replication.replica.snapshots.log_retention import LogRetention
from respkv.replication.replica.snapshots.saved_states import SavedStates

logger = logging.getLogger("respkv")

COMMIT_WAIT_MS: Final = 5_000  # for a speculatively executed batch
FOLLOWER_WAIT_MS: Final = 1_000  # of a checkpoint that someone waits for


class Reason(Enum):
    """Why a checkpoint is due, whatever the size of the log."""

    TRANSFER = auto()  # a follower waits for its snapshot, so it is urgent
    SPACE = auto()  # it replaces files or log entries that are in the way
    RECLAIM = auto()  # it frees retired files, unless a later flush can still be undone with them
    REWRITE = auto()  # the last one is damaged
    MIRROR = auto()  # the last one lacks a current mirror, as after release 0.4 or a crash
    DIGEST = auto()  # the replicas are to be compared


def _has_unsaved_doubts(replica: Replica) -> bool:
    """Return whether a replay has met lost values, of whose effects a checkpoint knows nothing."""
    if replica.keyspace.unknown_counters and not replica.serving:  # only the replay needs them
        return True
    return any([call.is_doubtful for call in replica.keyspace.blocked.by_id.values()])


class Checkpointer:
    """Runs one checkpoint at a time: begin between two entries, write, wait for followers, record."""

    def __init__(
        self,
        replica: Replica,
        saved: SavedStates,
        digests: Digests,
        retention: LogRetention,
        hooks: CheckpointHooks,
    ) -> None:
        self.job = Job(replica.runtime)
        self.reasons: set[Reason] = set()  # for the next checkpoint; `request` adds to them
        self.rewritten_bytes = 0  # by the last one; see `KeyspaceCheckpoint.writing`
        self.dirty_bytes = 0  # in the cache, when the last one began
        self._replica = replica
        self._saved = saved
        self._digests = digests
        self._retention = retention
        self._hooks = hooks
        self._storage = replica.runtime.storage
        self._checkpoint: KeyspaceCheckpoint | None = None  # while it is written
        self._requests: list[Callable[[bool], None]] = []  # for the next checkpoint
        self._served: list[Callable[[bool], None]] = []  # by the running one
        self._served_reasons: set[Reason] = set()  # likewise
        self._reclaim_index = 0  # the applied index when RECLAIM was last requested
        self._replay_ms = 0  # of the entries that the running one covers
        self._requested_ms = 0
        self._is_urgent = False

    def request(self, reason: Reason) -> None:
        """Make a checkpoint due."""
        self.reasons.add(reason)
        if reason is Reason.RECLAIM:
            self._reclaim_index = self._replica.applied_index

    def is_due(self, is_log_long: bool, may_postpone: bool = True) -> bool:
        """Return whether the node should call `save`."""
        if self._reclaim_index < self._replica.keyspace.local.flushed_index:
            self.reasons.discard(Reason.RECLAIM)
        has_reason = Reason.TRANSFER in self.reasons or (
            (is_log_long or bool(self.reasons))
            and not (may_postpone and self._digests.postpone_checkpoints)
            and not self.job.is_running
        )
        return has_reason and self._is_useful() and self._is_possible() and not self.awaits_split()

    def awaits_split(self) -> bool:
        """Return whether a split needs the log, and so prevents checkpoints."""
        replica = self._replica
        is_copying = replica.keyspace.split.halves is not None
        return is_copying or self._hooks.is_log_needed(replica.partition)

    def _is_useful(self) -> bool:
        """Return whether a checkpoint would shorten the log or the next start, or free files."""
        replica, saved = self._replica, self._saved
        if replica.applied_index != saved.base.index:
            return replica.applied_index > saved.base.index
        if not saved.base.index or saved.is_inherited or saved.base.index in saved.pinned:
            return False
        return (
            not self.reasons.isdisjoint((Reason.REWRITE, Reason.MIRROR))
            or replica.store.retired_bytes > 0
            or not saved.has_checkpoint(saved.base)
        )

    def _is_possible(self) -> bool:
        """Return whether the state is right, apart from a speculatively executed batch."""
        replica = self._replica
        # After a restart, a replica must know whether it has skipped the entry that a VOID names.
        has_voids = any([by > replica.applied_index for by in replica.raft.skips.voids.values()])
        lacks_file = any([file.is_condemned for file in replica.store.records.files.values()])
        is_in_doubt = has_voids or _has_unsaved_doubts(replica)
        return not (lacks_file or replica.state.is_lost or replica.awaits_record or is_in_doubt)

    def save(self, then: Callable[[bool], None], is_urgent: bool) -> None:
        """Save all that is applied by now, and call `then` with whether that has succeeded.

        Unless it is urgent, `then` does not wait while followers delay the truncation of the log.
        """
        is_urgent |= Reason.TRANSFER in self.reasons
        if self.job.is_running and not is_urgent:
            then(True)  # it has begun one with its leader
            return
        self._requests.append(then)
        if not (self._is_urgent and self.job.is_running):  # repeats must not prolong its wait
            self._requested_ms = self._replica.runtime.monotonic_ms()
        self._is_urgent |= is_urgent
        self.begin_if_due()

    def hurry(self) -> None:
        """Make a running checkpoint urgent, so that it soon replaces the last one."""
        self._is_urgent |= self.job.is_running

    def tick(self) -> None:
        """Check again what a checkpoint waits for."""
        self.job.wake()
        if self._requests or self._digests.leader_index:
            self.begin_if_due()

    def begin_if_due(self) -> None:
        """Begin a checkpoint that was asked for, or that the leader has taken at this entry."""
        replica, follows = self._replica, self._digests.pop_due()
        if (self._requests or follows) and not self.job.is_running:
            if self._saved.is_closed or not self._is_useful():
                self._answer_requests(self._saved.is_closed or Reason.REWRITE not in self.reasons)
            elif not self._is_possible():
                self._refuse("its state is being replaced")
            elif self.awaits_split():
                self._requested_ms = replica.runtime.monotonic_ms()
                if not self._is_urgent:
                    self._answer_requests(True)
            elif not replica.is_ahead:
                self._begin(follows)
            elif replica.state.replay is not None:
                self._requested_ms = replica.runtime.monotonic_ms()
            elif replica.runtime.monotonic_ms() - self._requested_ms > COMMIT_WAIT_MS:
                self._refuse("a script's writes are not committed")
        is_waiting = self._requests or self._digests.leader_index
        replica.after_entry = self.begin_if_due if is_waiting else None

    def _refuse(self, why: str) -> None:
        if self._requests:
            logger.warning("no checkpoint of %s: %s", group_name(self._replica.partition), why)
        self._answer_requests(False)

    def _answer_requests(self, ok: bool) -> None:
        self._served, self._requests = self._requests, []
        self._answer_served(ok)

    def _answer_served(self, ok: bool) -> None:
        served, self._served = self._served, []
        self._is_urgent &= bool(self._requests)
        for then in served:
            then(ok)

    def _begin(self, follows: bool) -> None:
        replica, keyspace, store = self._replica, self._replica.keyspace, self._replica.store
        name = snapshot_name(replica.partition, replica.applied_index, replica.applied_term)
        state = SnapshotName(name)
        self._saved.abandoned.pop(state.index, None)
        self._served, self._requests = self._requests, []
        reasons, self.reasons = self.reasons, set()
        self._served_reasons = reasons
        is_cheap = self._digests.are_cheap
        takes_digest = follows or is_cheap or (Reason.DIGEST in reasons and replica.leads)
        if keyspace.has_lost_values() or self._saved.has_unreadable_record:
            takes_digest = False  # it would fail
        if Reason.REWRITE in reasons:
            rewrite_files(keyspace)
        elif Reason.MIRROR in reasons:
            store.use_files({}, store.attachments)
        self.dirty_bytes, self._replay_ms = dirty_bytes(keyspace), replica.replay_ms
        self._checkpoint = KeyspaceCheckpoint(keyspace)
        self.job.start(
            self._saving(self._checkpoint, state, takes_digest, takes_digest and is_cheap),
            lambda: not (store.is_closed or replica.state.is_lost or self._saved.is_closed),
            partial(self._ended, state),
        )
        if takes_digest:
            self._digests.begun(state)

    def _saving(
        self,
        checkpoint: KeyspaceCheckpoint,
        state: SnapshotName,
        takes_digest: bool,
        awaits_digest: bool,
    ) -> Work[None]:
        try:
            self.rewritten_bytes = yield from checkpoint.writing(state.checkpoint)
            self._close_checkpoint()
            yield from self._saved.raising_format()
        except OSError as error:
            if isinstance(error, FileNotFoundError):
                self._saved.is_suspect = True
            elif not is_shortage(error):
                raise
            why = "not enough disk space or inodes" if is_disk_full(error) else error
            logger.error("checkpoint of %s failed: %s", group_name(state.partition), why)
            self._fail()
            return
        if state.index > self._saved.base.index:
            digests: list[str] = []
            if takes_digest:
                self._digests.compute(state, partial(self._digested, digests))
            while awaits_digest and not digests:
                yield PAUSED
            if awaits_digest and not digests[0] and self._saved.is_suspect:
                self._fail()
                return
            yield from self._truncating(state)
        if Reason.REWRITE in self._served_reasons:
            self._storage.damage_repairs += 1
            logger.info("%s is repaired", group_name(state.partition))
        self._answer_served(True)

    def _fail(self) -> None:
        self.reasons |= self._served_reasons & {Reason.REWRITE}
        self._answer_served(False)

    def _digested(self, digests: list[str], digest: str) -> None:
        digests.append(digest)
        self.job.wake()

    def _truncating(self, state: SnapshotName) -> Work[None]:
        while self._awaits_followers(state.index):
            if not self._is_urgent:
                self._answer_served(True)
            yield PAUSED
        yield from self._hooks.before_truncating(state.partition, state.index)
        self.record(state, b"", lambda: None)
        self._replica.replay_ms -= self._replay_ms
        while self._saved.durable_index < state.index:
            yield PAUSED
        logger.debug(
            "checkpoint of %s at index %d is durable", group_name(state.partition), state.index
        )

    def _awaits_followers(self, index: int) -> bool:
        """An urgent checkpoint, or one that replaces a damaged one, waits only briefly."""
        if self._is_urgent or Reason.REWRITE in self.reasons | self._served_reasons:
            waited_ms = self._replica.runtime.monotonic_ms() - self._requested_ms
            return self._retention.has_lagging_follower(index) and waited_ms < FOLLOWER_WAIT_MS
        return self._retention.keeps_log(index)

    def record(self, state: SnapshotName, configuration: bytes, then: Callable[[], None]) -> None:
        """Let the log begin after a saved state; call `then` once that is durable."""
        replica, saved = self._replica, self._saved
        if state.index >= saved.base.index:
            saved.base = state

        def is_new() -> bool:
            return state.index > saved.durable_index and not saved.is_closed

        def durable() -> None:
            if is_new():
                replica.snapshot_index = max(replica.snapshot_index, state.index)
                replica.log_writer.touch(replica)  # lets it compact its in-memory log
                replica.log_writer.recycle(recycled)
            then()

        def recycled() -> None:
            if is_new():
                saved.durable_index = state.index
                saved.remove_older()
                self.job.wake()

        replica.log_writer.add_snapshot(
            state.partition, state.index, state.term, durable, configuration
        )

    def _close_checkpoint(self) -> None:
        checkpoint, self._checkpoint = self._checkpoint, None
        if checkpoint is not None:
            checkpoint.close()

    def _ended(self, state: SnapshotName) -> None:
        self._close_checkpoint()
        self._saved.remove_unless_used(state)
        self._requests, self._served = self._served + self._requests, []  # if it was abandoned
        self._requested_ms = self._replica.runtime.monotonic_ms()
        self.begin_if_due()
