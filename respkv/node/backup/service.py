"""Serves a node's snapshots and entries to the backup tool, and keeps the entries it still needs.

Backups never delay a snapshot or the recycling of WAL segments. Instead, the held entries that a
snapshot is about to replace are copied to the kept log. Holds that would need more than
`backup-keep-bytes`, or the disk space of the WAL, are dropped, and the tool records a gap.
"""

import logging
from collections.abc import Callable
from typing import Final

from respkv.clock import Clock
from respkv.config import Config
from respkv.entry import Entry
from respkv.log.entry_block import pack_block
from respkv.log.files import FileSystem
from respkv.log.snapshot import SnapshotFile, snapshots
from respkv.log.wal import SEGMENT_BYTES
from respkv.node.backup.applied_log import anchor_at, applied_entries
from respkv.node.backup.kept_log import KeptLog
from respkv.node.backup.state import BackupState, Hold, read_state, write_state
from respkv.replica.replica import Replica
from respkv.steps import Steps, finish

logger = logging.getLogger("respkv")

REPLY_BYTES: Final = 1 << 20  # of entries or of a snapshot; a few milliseconds of work
KEPT_FILE_BYTES: Final = 4 << 20
ENTRY_COST_BYTES: Final = (
    256  # counted for each entry, so that many small ones are a full reply too
)
OPEN_SNAPSHOT_MS: Final = 60_000  # how long an unread snapshot stays open after its replacement
RESERVED_BYTES: Final = 16 * SEGMENT_BYTES  # free disk space that the kept log leaves to the WAL


class BackupService:
    """A node's backup state and kept log. `load` must be called once the directory is locked."""

    def __init__(
        self,
        config: Config,
        fs: FileSystem,
        directory: str,
        clock: Clock,
        replicas: Callable[[], list[Replica]],
    ) -> None:
        self.state = BackupState()
        self.is_sending_rdb = False  # one at a time: each needs a copy of the data in memory
        self._config = config
        self._fs = fs
        self._directory = directory
        self._clock = clock
        self._replicas = replicas
        self._kept = KeptLog(fs, directory)
        self._written = self.state.encode()
        # Snapshots in transfer, with the time of their last read; by partition and index.
        self._open: dict[tuple[int, int], tuple[SnapshotFile, int]] = {}

    def load(self) -> None:
        """Read what the previous process left."""
        self.state = read_state(self._fs, self._directory)
        self._written = self.state.encode()
        self._kept.find()

    def replica(self, partition: int) -> Replica | None:
        """Return the local replica of a partition, or None."""
        return next((each for each in self._replicas() if each.partition == partition), None)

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
        """
        entries = finish(self._collecting(replica, index, replica.applied_index, REPLY_BYTES))
        if len(entries) > 1:
            return pack_block(replica.partition, entries)
        return self._kept.block_after(replica.partition, index)

    def read_snapshot(self, partition: int, index: int, offset: int) -> bytes | None:
        """Return a piece of a snapshot file, empty at its end; None if the file is gone.

        The file stays open between calls, so a transfer survives the next snapshot.
        """
        file, _ = self._open.pop((partition, index), (None, 0))
        if file is None:
            found = snapshots(self._fs, self._directory, partition)
            name = next((each for each in found if each.index == index), None)
            if name is None:
                return None
            file = SnapshotFile(self._fs, self._directory, name)
        self._open[partition, index] = file, self._clock.monotonic_ms()
        return file.read_at(offset, REPLY_BYTES) if offset < file.size else b""

    def _collecting(
        self, replica: Replica, after: int, last: int, bytes_max: int
    ) -> Steps[list[Entry]]:
        """Collect the anchor at `after` and the entries that follow it, up to `last`."""
        anchor = anchor_at(self._fs, self._directory, replica, after)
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
            expires_ms = self._clock.now_ms() + 1000 * seconds if seconds else 0
            self.state.holds[name] = Hold(stored, expires_ms)
        else:
            self.state.holds.pop(name, None)

    def release(self) -> None:
        """Drop all holds and the kept log, and stop reporting the age of backups."""
        self.state = BackupState(self.state.server_id)
        self._trim()

    def keeping(self, partition: int, index: int) -> Steps[None]:
        """Copy the held entries up to `index` to the kept log, before a snapshot replaces them."""
        replica = self.replica(partition)
        if replica is None:
            return
        after = replica.snapshot_index
        while (held := self.state.held_index(partition)) is not None and max(after, held) < index:
            entries = yield from self._collecting(replica, max(after, held), index, KEPT_FILE_BYTES)
            if len(entries) < 2:
                return
            try:
                self._kept.add(partition, entries)
            except OSError as error:
                logger.warning("the log cannot be kept for backups: %s", error)
                return
            after = entries[-1].index
            self._trim()

    def _trim(self) -> None:
        """Delete the files that no backup needs, and drop holds until the rest fits the limits."""
        while True:
            for kept in list(self._kept.sizes):
                held = self.state.held_index(kept.partition)
                if held is None or held >= kept.last:
                    self._kept.remove(kept)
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
        if self._kept.sizes and self._fs.free_bytes(self._directory) < RESERVED_BYTES:
            return "the disk is nearly full"
        return ""

    def _bytes_kept_for(self, name: str) -> int:
        stored = self.state.holds[name].stored
        sizes = self._kept.sizes.items()
        return sum([size for at, size in sizes if stored.get(at.partition, at.last) < at.last])

    # --- housekeeping ------------------------------------------------------------------------

    def tick(self) -> None:
        """Expire holds and idle transfers, and trim the kept log; call about once a second."""
        self.state.expire(self._clock.now_ms())
        self._trim()
        for key, (file, read_ms) in list(self._open.items()):
            if self._clock.monotonic_ms() - read_ms > OPEN_SNAPSHOT_MS:
                del self._open[key]
                file.close()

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
        now_ms = self._clock.now_ms()

        def age(time_ms: int) -> str:
            return f"{max(0, now_ms - time_ms) / 1000:.3f}" if time_ms else "-1"

        return {
            "respkv_backup_age_seconds": age(self.state.stored_ms),
            "respkv_backup_follow_age_seconds": age(self.state.followed_ms),
            "respkv_backup_gap_age_seconds": age(self.state.gap_ms),
            "respkv_backup_kept_bytes": self._kept.total_bytes(),
        }
