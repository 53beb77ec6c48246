"""Refuses writes while the disk or the log is full, early enough that deleting data is a way out.

Deleted data leaves the disk only through a compaction and a checkpoint, which both write first. So
the disk counts as full once the *reserve* for them is all that is free. They also create files, so
the reserve includes inodes.
"""

import logging
from functools import partial
from typing import Final

from respkv.data.keyspace.snapshots.unsaved import dirty_bytes
from respkv.replication.cluster.health import DISK_FULL, LOG_FULL
from respkv.replication.replica.node_storage import AMPLE
from respkv.replication.replica.snapshots.threshold import log_limit
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")

LOW_RESERVES: Final = 3  # with less free space than this many, compaction works harder
AMPLE_BYTES: Final = 4 << 30  # with more room than this, nobody estimates what writes need
# Writes may take this fraction of a record file from the reserve, so that small ones are never
# refused before the disk counts as full.
BORROWED_SHARE: Final = 2
FREEING_SHARE: Final = 8  # DEL and FLUSHALL need this fraction of a WAL segment
CHECKPOINT_INODES: Final = 5  # a record file, and an index file and a manifest with their mirrors
FREEING_INODES: Final = 8  # with fewer spare inodes than this, the disk counts as full

DISK_FULL_ERROR: Final = (
    b"MISCONF No disk space is left for the log, so writes are refused. "
    b"Free some disk space or delete keys; writes then resume automatically."
)
LOG_FULL_ERROR: Final = (
    b"MISCONF The log has grown to log-bytes-max because no snapshot covers it, so writes are "
    b"refused. They resume once a snapshot is done; see INFO persistence and the server's log."
)


class DiskSpace:
    """Divides a node's free disk space between the WAL and the reserve."""

    def __init__(self, node: Node, segment_bytes: int) -> None:
        self.is_filling = False  # a thread is zero-filling a spare segment
        self._allows_spare = True  # whether the WAL may preallocate another segment
        self._node = node
        self._segment_bytes = segment_bytes
        self._inodes = 0  # spare ones, which any new file may take
        self._carried_bytes = 0  # charged before the last measurement, and counted again
        self._refused_at_bytes = 0  # WAL size when writes were first refused for log-bytes-max
        self._split_bytes = 0  # of log that a split has kept, and that the limit does not count
        self._released_for_bytes = 0  # dead bytes for which a spare segment was last deleted

    def tick(self) -> None:
        """Measure the free space. Called once per heartbeat interval."""
        storage, wal, replicas = (
            self._node.runtime.storage,
            self._node.runtime.wal,
            self._node.replicas(),
        )
        volume = storage.volume
        free = volume.fs.free_bytes(volume.directory)
        # No reserve exceeds twice the data, and most disks have far more room than that.
        reserve = volume.file_bytes_min + 2 * sum(
            [each.keyspace.used_bytes() + each.store.records.total_bytes for each in replicas]
        )
        if free < LOW_RESERVES * reserve + self._segment_bytes:
            reserve = self._reserve()
        self._set_room(max(free - reserve, 0))
        is_stalled = any([replica.store.records.is_stalled for replica in replicas])
        # A first checkpoint replaces no files. The metadata group has one too.
        self._inodes = max(self._inodes, CHECKPOINT_INODES * (len(replicas) + 2))
        missing = volume.fs.reserve_inodes(volume.directory, self._inodes + FREEING_INODES)
        storage.is_full = free < reserve or is_stalled or missing > self._inodes
        storage.is_low = storage.is_full or wal.full or free < LOW_RESERVES * reserve
        # Without a spare segment not even DEL could be logged, so that comes first.
        needs_spare = wal.preallocated_bytes() < self._segment_bytes // FREEING_SHARE
        self._allows_spare = needs_spare or (
            free >= reserve + self._segment_bytes and missing <= self._inodes
        )
        volume.promised_bytes = (
            self._segment_bytes if needs_spare and free >= self._segment_bytes else 0
        )
        if not storage.is_full:
            self._released_for_bytes = 0
        elif free < self._segment_bytes // 2:
            self._release_spare()
        self.update_refusal()

    def _set_room(self, room_bytes: int) -> None:
        storage = self._node.runtime.storage
        if room_bytes > AMPLE_BYTES:
            room_bytes = AMPLE
        else:
            room_bytes += storage.volume.file_bytes_min // BORROWED_SHARE
        recent, self._carried_bytes = storage.charged_bytes - self._carried_bytes, 0
        if any([replica.pending_bytes for replica in self._node.replicas()]):
            self._carried_bytes = recent  # those writes may not have been applied yet
        storage.set_room(room_bytes, self._carried_bytes)

    def replenish_spares(self) -> None:
        """Preallocate a segment on a thread, or refuse writes while the disk has no space for one."""
        runtime = self._node.runtime
        path = runtime.wal.begin_spare() if self._allows_spare and not self.is_filling else None
        if path is not None:
            self.is_filling = True
            runtime.run_blocking(partial(runtime.wal.fill_spare, path), partial(self._filled, path))

    def _filled(self, path: str, failure: OSError | None) -> None:
        self.is_filling = False
        self._node.runtime.wal.end_spare(path, failure)
        self.update_refusal()

    def _reserve(self) -> int:
        """Return the space for a checkpoint with an image of the index, and to compact any file."""
        replicas = self._node.replicas()
        index = sum([table.memory_bytes() for each in replicas for table in each.keyspace.tables()])
        sizes = [file.size for each in replicas for file in each.store.records.files.values()]
        least = self._node.runtime.storage.volume.file_bytes_min
        manifests = [each.saved.manifest_bytes() for each in self._node.snapshot_managers()]
        checkpoint = self._dirty_bytes() + 2 * (index + max(manifests, default=0))  # with mirrors
        return checkpoint + max(2 * max(sizes, default=0), least)

    def _dirty_bytes(self) -> int:
        return sum([dirty_bytes(replica.keyspace) for replica in self._node.replicas()])

    def _release_spare(self) -> None:
        """Something else has taken the reserve: use a spare segment's space, if that frees more."""
        wal, segment = self._node.runtime.wal, self._segment_bytes
        dead = max(wal.bytes_held() - segment, 0) + sum(
            [manager.reclaimer.dead_bytes() for manager in self._node.snapshot_managers()]
        )
        if (
            dead > self._released_for_bytes + segment // 4
            and wal.preallocated_bytes() > segment + 2 * segment // FREEING_SHARE
            and self._dirty_bytes() < segment
        ):
            self._released_for_bytes = dead
            wal.handle_overwrite_enospc()

    def update_refusal(self) -> None:
        """Start or stop refusing writes."""
        node, wal = self._node, self._node.runtime.wal
        held, held_max = wal.bytes_held(), log_limit(node.config, wal)
        if any([each.checkpointer.awaits_split() for each in node.snapshot_managers()]):
            self._split_bytes = held
        elif held < held_max // 2:
            self._split_bytes = 0
        held_max += self._split_bytes
        refusal, condition = b"", ""
        allows_freeing = False  # writes that delete data; without them the WAL might stay full
        if wal.full or node.runtime.storage.is_full:
            refusal, condition = DISK_FULL_ERROR, DISK_FULL
            allows_freeing = wal.preallocated_bytes() >= self._segment_bytes // FREEING_SHARE
        elif held >= held_max:
            refusal, condition = LOG_FULL_ERROR, LOG_FULL
            if node.write_refusal != refusal:
                self._refused_at_bytes = held  # may be past the limit since the last check
            allows_freeing = held < self._refused_at_bytes + held_max // 8
        elif not node.write_refusal:
            return
        if refusal != node.write_refusal:
            node.write_refusal, node.readiness.disk = refusal, condition
            logger.warning("writes: %s", refusal.decode() or "accepted again")
            if refusal and node.runtime.storage.volume.lacks_inodes():
                logger.warning("the disk has no free inodes (see df -i): delete other files")
        for replica in node.replicas():
            replica.refusals.refuse_writes(refusal, allows_freeing)
