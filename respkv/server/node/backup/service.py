"""Serves a node's snapshots and entries to the backup tool, and keeps the entries it still needs.

Backups never delay a checkpoint or the recycling of WAL segments. Instead, the held entries that a
checkpoint is about to replace are copied to the kept log. Holds that would need more than
`backup-keep-bytes`, or the disk space of the WAL, are dropped, and the tool records a gap.
"""

import logging
from collections.abc import Callable
from typing import Final

from respkv.base.config import Config
from respkv.base.entry import Entry
from respkv.base.errors import CommandError
from respkv.base.steps import Steps, Work, finish
from respkv.data.log.entry_block import pack_block
from respkv.data.log.snapshot import INHERITED_INDEX
from respkv.data.log.wal import SEGMENT_BYTES
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.runtime import Runtime
from respkv.replication.replica.snapshots.job import Job
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.replication.replica.snapshots.saved_states import SavedStates
from respkv.server.node.backup.applied_log import anchor_at, applied_entries, clock_of
from respkv.server.node.backup.kept_log import KeptLog
from respkv.server.node.backup.state import BackupState, Hold, read_state, write_state
from respkv.server.node.backup.transfers import Transfer

logger = logging.getLogger("respkv")

REPLY_BYTES: Final = 1 << 20  # of entries or of a snapshot; a few milliseconds of work
KEPT_FILE_BYTES: Final = 4 << 20
ENTRY_COST_BYTES: Final = (
    256  # counted for each entry, so that many small ones are a full reply too
)
EXPORTS_MAX: Final = 4  # of one partition, running or queued
RESERVED_BYTES: Final = 16 * SEGMENT_BYTES  # free disk space that the kept log leaves to the WAL
_HAS_LOST_KEYS: Final = (
    b"DAMAGED the server has lost values, which its log names: overwrite or delete those keys first"
)


class BackupService:
    """A node's backup state and kept log. `load` must be called once the directory is locked."""

    def __init__(
        self,
        config: Config,
        runtime: Runtime,
        replicas: Callable[[], list[Replica]],
        managers: Callable[[], list[SnapshotManager]],
    ) -> None:
        self.state = BackupState()
        self.is_sending_rdb = False  # one at a time: each needs a process, and a copy on disk
        self._config = config
        self._fs = runtime.storage.volume.fs
        self._directory = runtime.storage.volume.directory
        self._runtime = runtime
        self._replicas = replicas
        self._managers = managers
        self._kept = KeptLog(self._fs, self._directory)
        self._deletion = Job(runtime)
        self._written = self.state.encode()
        self._transfers: dict[tuple[int, int], Transfer] = {}  # by partition and index

    def load(self) -> None:
        """Read what the previous process left."""
        self.state = read_state(self._fs, self._directory)
        self._written = self.state.encode()
        self._kept.find()

    def replica(self, partition: int) -> Replica | None:
        """Return the local replica of a partition, or None."""
        return next((each for each in self._replicas() if each.partition == partition), None)

    def saved_states(self, partition: int) -> SavedStates | None:
        """Return the saved states of a partition's local replica, or None."""
        return next((each.saved for each in self._managers() if each.partition == partition), None)

    # --- serving -----------------------------------------------------------------------------

    def server_id(self) -> str:
        """Return a standalone server's id, which is created and stored on first use.

        Raises:
            OSError: the id cannot be stored.
        """
        if not self.state.server_id:
            created = BackupState(f"{self._fs.random_salt():016x}{self._fs.random_salt():016x}")
            write_state(self._fs, self._directory, created.encode())
            self.state.server_id = created.server_id
        return self.state.server_id

    def block_after(self, replica: Replica, index: int) -> bytes | None:
        """Return a block with the entries after an applied index; None if they are gone.

        Raises:
            LogDamaged: the entries have changed on disk since they were written.
            OSError: they cannot be read.
        """
        entries = finish(self._collecting(replica, index, replica.applied_index, REPLY_BYTES))
        if len(entries) > 1:
            return pack_block(replica.partition, entries)
        return self._kept.block_after(replica.partition, index)

    def begin_base(self, partition: int, name: str) -> list[int]:
        """Export the newest saved state, and add the entries after it to an existing hold.

        Returns the state's index, term, log time and clock offset.

        Raises:
            CommandError: that is not possible now.
            LogDamaged: the state is damaged.
        """
        replica, saved = self.replica(partition), self.saved_states(partition)
        if (
            replica is None
            or saved is None
            or replica.awaits_record
            or name not in self.state.holds
        ):
            raise CommandError(b"TRYAGAIN this node lacks the partition's state, or the hold")
        if replica.keyspace.has_lost_values():
            raise CommandError(_HAS_LOST_KEYS)
        state, clock = saved.base, (0, 0)
        if replica.is_child and state.index <= INHERITED_INDEX:
            raise CommandError(b"TRYAGAIN this node has not saved the new partition yet")
        if state.index:
            clock = clock_of(replica.store.volume, state)
            self._begin_transfer(saved)
        self.state.holds[name].stored[partition] = state.index
        return [state.index, state.term, *clock]

    def transfer(self, partition: int, index: int) -> Transfer | None:
        """Return the transfer of a state; None if the state is gone.

        Raises:
            CommandError: too many exports are queued.
        """
        transfer, saved = self._transfers.get((partition, index)), self.saved_states(partition)
        if transfer is None and saved and saved.base.index == index > 0 and not saved.is_inherited:
            transfer = self._begin_transfer(saved)
        return transfer

    def _begin_transfer(self, saved: SavedStates) -> Transfer:
        key = saved.base.partition, saved.base.index
        if key not in self._transfers or self._transfers[key].has_failed:
            queued = [each.is_exporting for at, each in self._transfers.items() if at[0] == key[0]]
            if sum(queued) >= EXPORTS_MAX:
                raise CommandError(b"TRYAGAIN this node is writing snapshots for other backups")
            self._transfers[key] = Transfer(self._runtime, saved)
        return self._transfers[key]

    def _collecting(
        self, replica: Replica, after: int, last: int, bytes_max: int
    ) -> Steps[list[Entry]]:
        """Collect the anchor at `after` and the entries that follow it, up to `last`."""
        anchor = anchor_at(replica, after)
        if anchor is None:
            return []
        entries, size = [anchor], 0
        while size < bytes_max and (more := applied_entries(replica, entries[-1].index + 1, last)):
            entries += more
            size += sum([len(entry.payload) for entry in more]) + ENTRY_COST_BYTES * len(more)
            yield 0
        return entries

    # --- holds -------------------------------------------------------------------------------

    def hold(self, name: str, stored: dict[int, int], seconds: int) -> None:
        """Set a hold, which lasts for `seconds` or, with 0, until it is dropped."""
        if stored:
            expires_ms = self._runtime.now_ms() + 1000 * seconds if seconds else 0
            self.state.holds[name] = Hold(stored, expires_ms)
        else:
            self.state.holds.pop(name, None)

    def release(self) -> None:
        """Drop all holds and the kept log, and stop reporting the age of backups."""
        self.state = BackupState(self.state.server_id)
        self._trim()

    def keeping(self, partition: int, index: int) -> Work[None]:
        """Copy the held entries up to `index` to the kept log, before a checkpoint replaces them."""
        replica = self.replica(partition)
        if replica is None:
            return
        first = INHERITED_INDEX if replica.is_child else 0
        # Holds may come and go between the steps.
        while (held := self.state.held_index(partition)) is not None:
            after = self._kept.last_index(partition, max(held, replica.snapshot_index, first))
            if after >= index:
                return
            entries = yield from self._collecting(replica, after, index, KEPT_FILE_BYTES)
            if len(entries) < 2:
                return
            try:
                yield from self._kept.adding(partition, entries)
            except OSError as error:
                logger.warning("the log cannot be kept for backups: %s", error)
                return
            self._trim()

    def _trim(self) -> None:
        """Delete the files that no backup needs, and drop holds until the rest fits the limits."""
        while True:
            for kept in list(self._kept.sizes):
                held = self.state.held_index(kept.partition)
                if held is None or held >= kept.last:
                    self._kept.remove(kept)
            if self._kept.obsolete and not self._deletion.is_running:
                self._deletion.start(self._kept.deleting(), lambda: True, lambda: None)
            problem = self._exceeded_limit()
            if not problem:
                return
            del self.state.holds[max(self.state.holds, key=self._bytes_kept_for)]
            logger.warning(
                "a backup is too far behind, and %s: this node no longer keeps the log for it. "
                "Start respkv backup follow, which records the gap and takes a new base",
                problem,
            )

    def _exceeded_limit(self) -> str:
        if self._kept.total_bytes() > self._config["backup-keep-bytes"]:
            return "its log exceeds backup-keep-bytes"
        needed = RESERVED_BYTES - sum(self._kept.obsolete.values())
        if self._kept.sizes and self._fs.free_bytes(self._directory) < needed:
            return "the disk is nearly full"
        return ""

    def _bytes_kept_for(self, name: str) -> int:
        hold = self.state.holds[name]
        return sum(
            size
            for kept, size in self._kept.sizes.items()
            if (index := hold.index_of(kept.partition)) is not None and index < kept.last
        )

    # --- housekeeping ------------------------------------------------------------------------

    def tick(self) -> None:
        """Expire holds and idle transfers, and trim the kept log; call about once a second."""
        self.state.expire(self._runtime.now_ms())
        self._trim()
        for key, transfer in list(self._transfers.items()):
            if transfer.is_idle:
                self._transfers.pop(key).close()

    def unwritten_state(self) -> bytes | None:
        """Return the encoded state for `write`, or None if the file is current."""
        data = self.state.encode()
        return None if data == self._written else data

    def write(self, data: bytes) -> None:
        """Store an encoded state; this waits for the disk, and may run on any thread."""
        try:
            write_state(self._fs, self._directory, data)
        except OSError:  # a full disk is reported elsewhere, and the next call tries again
            return
        self._written = data

    def info_fields(self) -> dict[str, object]:
        """Return the INFO fields about backups. An age of -1 means that there was none."""
        now_ms = self._runtime.now_ms()

        def age(time_ms: int) -> str:
            return f"{max(0, now_ms - time_ms) / 1000:.3f}" if time_ms else "-1"

        return {
            "respkv_backup_age_seconds": age(self.state.stored_ms),
            "respkv_backup_follow_age_seconds": age(self.state.followed_ms),
            "respkv_backup_gap_age_seconds": age(self.state.gap_ms),
            "respkv_backup_kept_bytes": self._kept.total_bytes(),
        }
