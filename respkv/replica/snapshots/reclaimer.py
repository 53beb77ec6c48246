"""Frees the disk space that one replica no longer needs."""

from typing import Final

from respkv.replica.replica import Replica
from respkv.replica.snapshots.checkpointer import Checkpointer
from respkv.replica.snapshots.job import Job
from respkv.replica.snapshots.saved_states import SavedStates
from respkv.storage.compaction import compacting, needs_compaction

CHECK_TICKS: Final = 5
SNAPSHOT_KEPT_MS: Final = 60_000  # after its last use, beside a checkpoint of the same state
RETIRED_BYTES_MAX: Final = 32 << 20  # while entries are applied; more bring a checkpoint forward
FLUSH_UNDO_MS: Final = 600_000  # a checkpoint ends the chance to undo a flush without a backup
FLUSH_UNDO_FREE_BYTES: Final = 1 << 30


class Reclaimer:
    """Compacts record files, and deletes obsolete files on a thread."""

    def __init__(self, replica: Replica, saved: SavedStates, checkpointer: Checkpointer) -> None:
        self.compaction = Job(replica.runtime)
        self.deletion = Job(replica.runtime)
        self._replica = replica
        self._saved = saved
        self._checkpointer = checkpointer
        self._ticks = replica.partition  # the partitions of a node take turns
        self._checked_index = -1
        self._checked_tables = replica.keyspace.tables()
        self._flushed_index = self._flushed_ms = 0  # when the last flush was noticed

    def tick(self) -> None:
        """Start the work that is due."""
        self.delete_obsolete()
        records = self._replica.store.records
        if records.is_stalled:
            records.flush()
        self.compaction.wake()
        self._ticks += 1
        if self._ticks % CHECK_TICKS == 0 and not self._replica.lost_state:
            self._compact()
            self._request_checkpoint()
            self._remove_idle_snapshot()

    def delete_obsolete(self) -> None:
        """Start deleting the files that nothing holds."""
        file_set = self._saved.file_set
        if file_set.obsolete and not self.deletion.is_running:
            self.deletion.start(file_set.deleting(), lambda: True, lambda: None)

    def _compact(self) -> None:
        replica, store = self._replica, self._replica.store
        if store.records.total_bytes and not self.compaction.is_running:
            tables = replica.keyspace.tables()
            if needs_compaction(store, tables):
                room = store.volume.fs.free_bytes(store.volume.directory) // 2
                self.compaction.start(
                    compacting(store, tables, max(room, 0)),
                    lambda: not (store.is_closed or self._saved.is_closed),
                    lambda: None,
                )

    def _request_checkpoint(self) -> None:
        """Only a checkpoint releases retired files, or the snapshot that the state came from."""
        replica, saved, checkpointer = self._replica, self._saved, self._checkpointer
        is_idle = replica.applied_index == self._checked_index
        self._checked_index = replica.applied_index
        if self._keeps_flushed_data():
            return
        if checkpointer.job.is_running or (checkpointer.keeps_snapshots and not is_idle):
            return
        allowed = 0 if is_idle else RETIRED_BYTES_MAX + checkpointer.rewritten_bytes
        if replica.store.retired_bytes > allowed or (
            saved.base.index and not saved.has_checkpoint(saved.base)
        ):
            checkpointer.frees_space = True

    def _keeps_flushed_data(self) -> bool:
        """Return whether the last checkpoint precedes a recent flush, and its space is not needed."""
        replica, now_ms = self._replica, self._replica.runtime.monotonic_ms()
        wal, records = replica.log_writer.wal, replica.store.records
        tables, self._checked_tables = self._checked_tables, replica.keyspace.tables()
        if any([at.is_dropped and at.live_bytes and at.records is records for at in tables]):
            self._flushed_index, self._flushed_ms = replica.applied_index, now_ms
        volume = replica.store.volume
        return (
            self._saved.base.index < self._flushed_index
            and now_ms - self._flushed_ms < FLUSH_UNDO_MS
            and not (wal.full or records.is_stalled)
            and volume.fs.free_bytes(volume.directory) > FLUSH_UNDO_FREE_BYTES
        )

    def _remove_idle_snapshot(self) -> None:
        saved, runtime = self._saved, self._replica.runtime
        if (
            saved.snapshot_used_ms is not None
            and runtime.monotonic_ms() - saved.snapshot_used_ms > SNAPSHOT_KEPT_MS
            and not (self._checkpointer.keeps_snapshots or self._checkpointer.job.is_running)
            and not (saved.pinned or self._replica.log_writer.wal.full)
            and saved.has_checkpoint(saved.base)
        ):
            if saved.has_snapshot(saved.base):
                runtime.storage.raise_format()
                saved.remove_snapshot(saved.base)
            saved.snapshot_used_ms = None
