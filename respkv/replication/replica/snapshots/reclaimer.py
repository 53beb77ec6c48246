"""Frees the disk space that one replica no longer needs."""

from contextlib import suppress
from typing import Final

from respkv.base.steps import Work
from respkv.data.keyspace.snapshots.unsaved import detached_bytes, dirty_bytes
from respkv.data.storage.compaction import (
    GOAL_RATIO,
    LOW_DEAD_ONE_IN,
    START_RATIO,
    compact_unsaved,
    compacting,
    needs_compaction,
)
from respkv.data.storage.damage import RecordDamaged, is_shortage
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.checkpointer import Checkpointer, Reason
from respkv.replication.replica.snapshots.job import Job
from respkv.replication.replica.snapshots.log_retention import LogRetention
from respkv.replication.replica.snapshots.saved_states import SavedStates

CHECK_TICKS: Final = 5
IDLE_CHECKS: Final = 10  # after this many without an entry, any freed space is worth a checkpoint
SNAPSHOT_KEPT_MS: Final = 60_000  # after its last use, beside a checkpoint of the same state
SNAPSHOT_KEPT_LOW_MS: Final = 1_000  # while disk space is low
# When compaction starts and ends while disk space is low, and while writes are refused.
LOW_RATIOS: Final = (1.2, 1.1)
FULL_RATIOS: Final = (1.02, 1.005)  # the checksums of heads count as dead
RETIRED_BYTES_MAX: Final = 32 << 20  # while entries are applied; more bring a checkpoint forward
RETIRED_BYTES_MIN: Final = 8 << 20  # these do too, if they are a large share of the files
RETIRED_SHARE: Final = 8
FLUSH_UNDO_MS: Final = 600_000  # a checkpoint ends the chance to undo a flush without a backup
FLUSH_UNDO_FREE_BYTES: Final = 1 << 30


class Reclaimer:
    """Compacts record files, and deletes obsolete files on a thread."""

    def __init__(
        self,
        replica: Replica,
        saved: SavedStates,
        checkpointer: Checkpointer,
        retention: LogRetention,
    ) -> None:
        self.compaction = Job(replica.runtime)
        self.deletion = Job(replica.runtime)
        self._replica = replica
        self._saved = saved
        self._checkpointer = checkpointer
        self._retention = retention
        self._ticks = replica.partition  # the partitions of a node take turns
        self._checked_index = -1
        self._idle_checks = 0
        self._attempt = (0, 0, 0.0)  # of the last compaction: dead bytes, room and goal
        self._flushed_index = self._flushed_ms = 0  # when the last flush was noticed

    def tick(self) -> None:
        """Start the work that is due."""
        self.delete_obsolete()
        halves = self._replica.keyspace.split.halves
        for records in [self._replica.store.records, *(halves.records() if halves else ())]:
            if records.is_stalled and records.flush():
                self._replica.log_writer.touch(self._replica)  # it may have stopped applying
        if self._replica.serving or self._replica.follows:  # a replay outruns the compaction
            self._replica.store.records.burst_start = self._replica.store.records.appended_bytes
        self.compaction.wake()
        self._ticks += 1
        if self._ticks % CHECK_TICKS == 0 and not self._replica.state.is_lost:
            is_idle = self._replica.applied_index == self._checked_index
            self._checked_index = self._replica.applied_index
            self._idle_checks = self._idle_checks + 1 if is_idle else 0
            self._compact()
            self._retention.watch_size()
            if not self._checkpointer.job.is_running and self._retention.is_deletion_stuck():
                self._checkpointer.request(Reason.SPACE)
            self._request_checkpoint()
            self._remove_idle_snapshot()

    def delete_obsolete(self) -> None:
        """Start deleting the files that nothing holds."""
        file_set = self._saved.file_set
        if file_set.obsolete and not self.deletion.is_running:
            self.deletion.start(file_set.deleting(), lambda: True, lambda: None)

    def dead_bytes(self) -> int:
        """Return the space that a compaction and a checkpoint could free, at most."""
        store, keyspace = self._replica.store, self._replica.keyspace
        live = sum([table.live_bytes for table in keyspace.tables()])
        return store.records.total_bytes - live + store.retired_bytes + detached_bytes(keyspace)

    def _compact(self) -> None:
        replica, store, storage = self._replica, self._replica.store, self._replica.runtime.storage
        if not store.records.total_bytes or self.compaction.is_running:
            return
        if store.retired_bytes and store.is_checkpointing:
            return  # the copies would add to the files that are about to be deleted
        start, goal = START_RATIO, GOAL_RATIO
        if storage.is_low:
            if storage.compactions_running:
                return  # each may use half of the free space
            start, goal = FULL_RATIOS if replica.refusals.all_writes else LOW_RATIOS
        tables = replica.keyspace.tables()
        if not needs_compaction(store, tables, start):
            return
        free = store.volume.fs.free_bytes(store.volume.directory)
        room = 0 if store.records.is_stalled else max(free // 2, 0)
        attempt = self.dead_bytes(), room, goal
        if storage.is_low and attempt == self._attempt:
            return  # it would achieve nothing again
        self._attempt = attempt
        if store.records.is_stalled:
            with suppress(RecordDamaged):  # the read has begun the recovery
                compact_unsaved(store, tables, LOW_DEAD_ONE_IN)
            replica.log_writer.touch(replica)  # it may have stopped applying
        storage.compactions_running += 1

        def is_wanted() -> bool:
            copies_to_memory = room and store.records.is_stalled
            return not (
                store.is_closed
                or self._saved.is_closed
                or replica.state.is_lost
                or copies_to_memory
            )

        self.compaction.start(compacting(store, tables, room, goal), is_wanted, self._compacted)

    def _compacted(self) -> None:
        self._replica.runtime.storage.compactions_running -= 1
        if not (self._saved.is_closed or self._replica.state.is_lost):
            self._request_checkpoint()

    def _request_checkpoint(self) -> None:
        """Only a checkpoint releases retired files, or the snapshot that the state came from."""
        replica, saved, checkpointer = self._replica, self._saved, self._checkpointer
        if replica.applied_index != self._checked_index:
            self._idle_checks = 0
        if self._keeps_flushed_data():
            return
        if checkpointer.job.is_running:
            return
        freed = replica.store.retired_bytes + detached_bytes(replica.keyspace)
        if (
            replica.refusals.all_writes
            or (freed and freed > self._checkpoint_cost())
            or (saved.base.index and not saved.has_checkpoint(saved.base))
        ):
            checkpointer.request(Reason.RECLAIM)

    def _checkpoint_cost(self) -> int:
        """Return how many bytes an extra checkpoint must free."""
        if self._idle_checks >= IDLE_CHECKS or self._replica.runtime.storage.is_low:
            return 0
        if self._idle_checks:
            return dirty_bytes(self._replica.keyspace)
        share = self._replica.store.records.total_bytes // RETIRED_SHARE
        return (
            min(max(share, RETIRED_BYTES_MIN), RETIRED_BYTES_MAX)
            + self._checkpointer.rewritten_bytes
        )

    def _keeps_flushed_data(self) -> bool:
        """Return whether the last checkpoint precedes a recent flush, and its space is not needed."""
        replica, now_ms = self._replica, self._replica.runtime.monotonic_ms()
        if replica.keyspace.local.flushed_index != self._flushed_index:
            self._flushed_index, self._flushed_ms = replica.keyspace.local.flushed_index, now_ms
        wal, volume = replica.log_writer.wal, replica.store.volume
        return (
            self._saved.base.index < self._flushed_index
            and now_ms - self._flushed_ms < FLUSH_UNDO_MS
            and not (wal.full or replica.runtime.storage.is_low)
            and volume.fs.free_bytes(volume.directory) > FLUSH_UNDO_FREE_BYTES
        )

    def _remove_idle_snapshot(self) -> None:
        saved, runtime = self._saved, self._replica.runtime
        kept_ms = SNAPSHOT_KEPT_LOW_MS if runtime.storage.is_low else SNAPSHOT_KEPT_MS
        if (
            saved.snapshot_used_ms is not None
            and runtime.monotonic_ms() - saved.snapshot_used_ms > kept_ms
            and not self._checkpointer.job.is_running
            and not saved.pinned
            and saved.has_checkpoint(saved.base)
        ):
            if not runtime.storage.has_new_format:
                if not self.deletion.is_running:
                    self.deletion.start(self._raising_format(), lambda: True, lambda: None)
                return
            if saved.has_snapshot(saved.base):
                saved.remove_snapshot(saved.base)
            saved.snapshot_used_ms = None

    def _raising_format(self) -> Work[None]:
        try:
            if not self._replica.runtime.storage.is_raising_format:  # nothing would wake this job
                yield from self._saved.raising_format()
        except OSError as error:
            if not is_shortage(error):
                raise
