"""The write-ahead log (WAL): one per node, with one batch per turn for all its partitions.

The caller adds records, calls `write` to write them as one batch, syncs `sync_file` by any means,
and calls `synced`. The durability rules and the layout are in `DESIGN.md` in this folder.
"""

import contextlib
import errno
from collections.abc import Callable
from typing import Final, NoReturn

from respkv.entry import Entry
from respkv.errors import InvariantViolation
from respkv.log.batch_reader import SegmentFile
from respkv.log.directory import (
    has_identity,
    refuse_missing_log,
    remove_unfinished,
    write_identity,
)
from respkv.log.entry_index import READ_BYTES_MAX
from respkv.log.files import File, FileSystem, join
from respkv.log.partition import LoggedPartition, RecoveredPartition
from respkv.log.records import (
    BATCH_ALIGNMENT,
    BATCH_HEADER,
    DROPPED,
    DROPPED_BODY,
    ENTRY,
    FIRST_BATCH_AT,
    HARD_STATE,
    HARD_STATE_BODY,
    RESTART,
    SNAPSHOT,
    SNAPSHOT_BODY,
    SegmentHeader,
    pack_batch,
    pack_configuration,
    pack_entry_head,
    pack_segment_header,
)
from respkv.log.recovery import Recovery
from respkv.log.segment import Segment, segment_name
from respkv.log.spares import DiskFull, Spares, fill_with_zeros, is_disk_full
from respkv.steps import Steps, finish

SEGMENT_BYTES: Final = 16 << 20
FIRST_SEGMENT_BYTES: Final = 1 << 20  # small, as a new log has no spare and must start quickly
CACHE_BYTES: Final = 4 << 20  # of committed entries that a node's replicas keep in memory
_SEGMENT_BYTES_MIN: Final = 2 * FIRST_BATCH_AT
_BATCH_OVERHEAD: Final[int] = BATCH_HEADER.size + BATCH_ALIGNMENT
_UNFINISHED: Final = "segment.new"
_NONE: Final[list[Entry]] = []

# A pending record: kind, partition, two kind-specific numbers, entries, position in the batch.
_Added = tuple[int, LoggedPartition, int, int, list[Entry], int]


class Wal:
    """The write-ahead log, created by `Wal.open`; a directory lock ensures a single writer."""

    def __init__(self, fs: FileSystem, directory: str, segment_bytes: int) -> None:
        if segment_bytes < _SEGMENT_BYTES_MIN:
            raise ValueError(
                f"segment size {segment_bytes} is below the minimum of {_SEGMENT_BYTES_MIN} bytes"
            )
        self.recovered: dict[int, RecoveredPartition] = {}
        self.next_lsn = 1
        self.durable_lsn = 0
        # Called when the disk is found to be full. A server's `LogWriter` cannot be made without it.
        self.when_full: Callable[[], None] = lambda: None
        self.sync_file: File
        self.cache_bytes = CACHE_BYTES
        self._fs = fs
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._partitions: dict[int, LoggedPartition] = {}
        self.written_bytes = 0  # of records, by the last `write`
        self._records: list[bytes] = []  # buffers of the records; a large payload has its own
        self._records_count = 0
        self._records_bytes = 0
        self._added: list[_Added] = []
        self._configurations: list[tuple[LoggedPartition, int, bytes]] = []  # not written yet
        self._segments: list[Segment] = []  # oldest first; the last one is written to
        self._current = SegmentFile(fs, directory, 0)  # the last segment, once there is one
        self._offset = 0
        self._file_bytes = 0
        # An encoded batch whose write to preallocated space failed with ENOSPC
        self._unwritten = b""
        self._release_lsn = 0  # the batch that made earlier segments unnecessary
        self._sealed = False
        self._failed = False
        self._spares = Spares(fs, directory, segment_bytes)

    # --- opening and closing -----------------------------------------------------------------

    @staticmethod
    def open(fs: FileSystem, directory: str, segment_bytes: int = SEGMENT_BYTES) -> "Wal":
        """Lock the directory, recover its log, and open the log for appending.

        Raises:
            DirectoryLocked: another server uses the directory.
            LogDamaged: durable data is missing or corrupt.
            UnknownFormat: a newer version wrote the log.
        """
        return finish(Wal.opening(fs, directory, segment_bytes))

    @staticmethod
    def opening(fs: FileSystem, directory: str, segment_bytes: int = SEGMENT_BYTES) -> "Steps[Wal]":
        """Like `open`, but incremental; the directory is locked after the first step."""
        fs.make_directory(directory)
        fs.lock(directory)
        yield 0
        wal = Wal(fs, directory, segment_bytes)
        try:
            yield from wal._recover()
        except BaseException:
            fs.unlock(directory)
            raise
        return wal

    def _recover(self) -> Steps[None]:
        fs, directory = self._fs, self._directory
        identity = has_identity(fs, directory)
        recovery = Recovery(fs, directory)
        yield from recovery.steps()
        if not recovery.segments:
            refuse_missing_log(fs, directory, identity)
        self.recovered = recovery.partitions
        torn = recovery.torn
        if torn is not None:
            # Zero the tail, or a discarded batch could appear to follow a later one (rule 4).
            file = fs.open(join(directory, torn.name))
            file.write_at(torn.end, bytes(torn.size - torn.end))
            file.datasync()
            file.close()
        for name in recovery.unused:
            fs.remove(join(directory, name))
        remove_unfinished(fs, directory)
        self._spares.find()
        fs.sync_directory(directory)
        self._segments = recovery.segments
        for number, partition in recovery.partitions.items():
            self._partitions[number] = LoggedPartition(number, partition)
        self.next_lsn = recovery.last_lsn + 1
        self.durable_lsn = recovery.last_lsn
        if self._segments:
            last = self._segments[-1]
            self.sync_file = fs.open_log(join(directory, last.name))
            self._current = SegmentFile(fs, join(directory, last.name), last.salt)
            self._offset, self._file_bytes = last.end, last.size
        else:
            self._begin_segment(1, 0)
            self.sync()
        if not identity:
            write_identity(fs, directory)

    def close(self) -> None:
        """Sync and close the log, and unlock the directory."""
        try:
            self.sync()
        finally:
            self.sync_file.close()
            self._fs.unlock(self._directory)

    # --- writing -----------------------------------------------------------------------------

    def add_hard_state(self, partition: int, term: int, vote: int) -> None:
        """Add a voter's term and vote to the next batch."""
        state = self._partition(partition)
        self._add(HARD_STATE_BODY.pack(HARD_STATE, partition, term, vote))
        self._added.append((HARD_STATE, state, term, vote, _NONE, 0))

    def add_entries(self, partition: int, entries: list[Entry]) -> None:
        """Add entries to the next batch; the first replaces all from its index on.

        Raises:
            InvariantViolation: they do not follow the partition's log.
        """
        state = self._partition(partition)
        state.check_entries(entries)
        size = 0
        records = self._records
        for entry in entries:
            head, payload = pack_entry_head(partition, entry), entry.payload
            records.append(head)
            records.append(payload)
            size += len(head) + len(payload)
        self._records_count += len(entries)
        self._records_bytes += size
        self._added.append((ENTRY, state, 0, 0, entries, 0))

    def add_snapshot(self, partition: int, index: int, term: int) -> None:
        """Add a record that a durable snapshot covers the partition's log up to (index, term).

        If the log has no such entry, it restarts after the snapshot (Raft paper, section 7).
        """
        state = self._partition(partition)
        state.added_index = max(state.added_index or state.last_index, index)
        self._added.append((SNAPSHOT, state, index, term, _NONE, len(self._records)))
        self._add(SNAPSHOT_BODY.pack(SNAPSHOT, partition, index, term))

    def add_configuration(self, partition: int, index: int, payload: bytes) -> None:
        """Add the configuration of a leader's snapshot, after `add_snapshot`."""
        state = self._partition(partition)
        self._add(pack_configuration(partition, index, payload))
        self._configurations.append((state, index, payload))

    def drop_partition(self, partition: int) -> None:
        """Add a record that removes the partition from this node, including its term and vote.

        The partition may be added again in a later batch.
        """
        state = self._partition(partition)
        state.dropped = True
        self._add(DROPPED_BODY.pack(DROPPED, partition))
        self._added.append((DROPPED, state, 0, 0, _NONE, 0))

    def copy_forward(self, partition: int, entries: list[Entry]) -> None:
        """Rewrite all entries after the snapshot, so that an idle partition pins no old segment.

        Raises:
            InvariantViolation: `entries` is incomplete.
        """
        state = self._partition(partition)
        expected = range(state.snapshot_index + 1, state.last_index + 1)
        if not entries or [entry.index for entry in entries] != list(expected):
            raise InvariantViolation(
                f"partition {partition}: copy_forward needs entries {expected}"
            )
        self.add_entries(partition, entries)

    def write(self, stage: bool = False) -> int:
        """Write all added records as one batch and return its LSN; the batch is not durable yet.

        With `stage`, the write may be deferred to the sync that must follow.

        Raises:
            DiskFull: the records remain pending, and the next call writes them.
            OSError: the log can no longer be trusted; the node must stop.
        """
        if self._failed:
            raise OSError(errno.EIO, "an earlier write or sync of the log failed")
        if self._unwritten:
            self._put_batch(stage)
        if self._offset + self._batch_bytes() > self._file_bytes:
            self._roll(self._batch_bytes())
        lsn = self.next_lsn
        for added in self._added:
            self._track_record(added, lsn)
        records, count = self._records, self._records_count
        self.written_bytes = self._records_bytes
        self._records = []
        self._records_count = self._records_bytes = 0
        self._added = []
        while self._configurations:
            state, index, payload = self._configurations.pop(0)
            state.record_configuration(index, payload)
        self._write_batch(records, count, stage)
        self._sealed = False
        return lsn

    def would_sync(self) -> bool:
        """Return whether `write` would first sync earlier batches, since their segment is full."""
        is_full = self._offset + self._batch_bytes() > self._file_bytes
        return is_full and self.durable_lsn < self.next_lsn - 1

    @property
    def added_bytes(self) -> int:
        """The size of the records that the next `write` will write."""
        return self._records_bytes

    def _batch_bytes(self) -> int:
        return _BATCH_OVERHEAD + self._records_bytes

    @property
    def sealed(self) -> bool:
        """Whether nothing was written after the last seal."""
        return self._sealed

    def seal(self) -> None:
        """Append an empty batch that declares the last one durable, so damage to it is detected."""
        if not self._sealed and not self._records and self.durable_lsn == self.next_lsn - 1:
            with contextlib.suppress(DiskFull):  # a missing seal does no harm
                self.write()
                self._sealed = True

    def synced(self, lsn: int) -> None:
        """Record that everything up to `lsn` is durable; later batch headers carry this LSN."""
        self.durable_lsn = max(self.durable_lsn, lsn)

    def sync(self) -> None:
        """Make everything written so far durable before returning.

        Raises:
            DiskFull: some staged data could not be written; retry later.
            OSError: data may be lost. A failed sync is never retried (rule 6).
        """
        if self._failed:
            raise OSError(errno.EIO, "an earlier write or sync of the log failed")
        try:
            self.sync_file.write_staged()
        except OSError as error:
            self._write_failed(error)
        try:
            self.sync_file.datasync()
        except OSError:
            self._failed = True
            raise
        self.synced(self.next_lsn - 1)

    def _partition(self, partition: int) -> LoggedPartition:
        state = self._partitions.get(partition)
        if state is None:
            state = LoggedPartition(partition, RecoveredPartition(partition))
            self._partitions[partition] = state
        if state.dropped:
            raise InvariantViolation(f"partition {partition} is being dropped by the next batch")
        return state

    def _add(self, record: bytes) -> None:
        self._records.append(record)
        self._records_count += 1
        self._records_bytes += len(record)

    def _write_batch(self, records: list[bytes], count: int, stage: bool) -> None:
        self._unwritten = pack_batch(
            self._offset, self._current.salt, self.next_lsn, self.durable_lsn, records, count
        )
        self._put_batch(stage)

    def _put_batch(self, stage: bool) -> None:
        """Write the encoded batch; on `DiskFull` it remains pending for the next call."""
        try:
            if stage:
                self.sync_file.stage_at(self._offset, self._unwritten)
            else:
                self.sync_file.write_at(self._offset, self._unwritten)
        except OSError as error:
            self._write_failed(error)
        self._offset += len(self._unwritten)
        self._unwritten = b""
        self.next_lsn += 1

    def _write_failed(self, error: OSError) -> NoReturn:
        if not is_disk_full(error):
            self._failed = True
            raise error
        self.handle_overwrite_enospc()
        raise DiskFull(error.errno, "no disk space to write a preallocated log segment") from None

    def handle_overwrite_enospc(self) -> None:
        """Handle ENOSPC on a write to preallocated space, as copy-on-write file systems may return.

        One spare is deleted to free disk space.
        """
        self._spares.delete_one()
        self._found_full()

    def _track_record(self, added: _Added, lsn: int) -> None:
        """Apply a record to the checkpoint state, and update which segments are still needed."""
        kind, state, first, second, entries, position = added
        state.added_index = 0
        if kind == ENTRY:
            state.record_entries(entries, self._current, self._offset)
            if entries[0].index == state.snapshot_index + 1:
                # Every entry still needed is in this batch or later
                self._release(state.partition, lsn)
            self._segments[-1].note_entries(state.partition, state.last_index)
        elif kind == HARD_STATE:
            state.term, state.vote = first, second
        elif kind == SNAPSHOT:
            self._release_lsn = lsn
            if state.cover(first, second):
                self._release(state.partition, lsn)
                record = SNAPSHOT_BODY.pack(RESTART, state.partition, first, second)
                self._records[position] = record
        else:
            del self._partitions[state.partition]
            self._release(state.partition, lsn)

    def _release(self, partition: int, lsn: int) -> None:
        for segment in self._segments:
            segment.forget(partition)
        self._release_lsn = lsn

    # --- reading -----------------------------------------------------------------------------

    def read(self, partition: int, first: int, last: int) -> list[Entry]:
        """Read some durable entries from `first` on, none after `last`.

        The list is empty only if a snapshot has replaced the first one.

        Raises:
            LogDamaged: they have changed on disk since they were written.
        """
        index = self._partitions[partition].entry_index
        if first <= index.base_index:
            return []
        return index.read(first, last, min(READ_BYTES_MAX, self.cache_bytes))

    def cache_share(self) -> int:
        """Return how many bytes of committed entries each partition may keep in memory."""
        return self.cache_bytes // (len(self._partitions) or 1)

    # --- segments ----------------------------------------------------------------------------

    def roll(self) -> bool:
        """Close the current segment, so that the next checkpoints can free it.

        Call this between batches. Return False if there is no disk space for another segment.
        """
        if self._segments[-1].pins:
            try:
                self._roll(0)
            except DiskFull:
                return False
        return True

    def _roll(self, batch_bytes: int) -> None:
        # A sync of the new segment would not make batches in the old one durable.
        self.sync()
        try:
            self._begin_segment(self._segments[-1].number + 1, batch_bytes)
        except DiskFull:
            self._found_full()
            raise
        except OSError:
            self._failed = True
            raise
        self._spares.check_disk_space()
        if self._spares.full:
            self._found_full()

    def _begin_segment(self, number: int, batch_bytes: int) -> None:
        fs, directory = self._fs, self._directory
        records = [record for state in self._partitions.values() for record in state.checkpoint()]
        overhead = FIRST_BATCH_AT + _BATCH_OVERHEAD
        needed = overhead + sum(map(len, records)) + batch_bytes
        name = segment_name(number)
        path = join(directory, name)
        size = self._segment_bytes
        if not self._segments:
            size = min(size, FIRST_SEGMENT_BYTES)
        if needed > size or size < self._segment_bytes or not self._spares.take(path):
            size = max(needed, size)
            self._make_segment(path, size)
        file = fs.open_log(path)
        segment = Segment(name, size)
        segment.salt = fs.random_salt()
        segment.first_lsn = self.next_lsn
        header = SegmentHeader(number, segment.salt, size, self.next_lsn)
        try:
            file.write_at(0, pack_segment_header(header))
        except OSError as error:
            if not is_disk_full(error):
                raise
            file.close()
            fs.remove(path)  # freeing its space is worth more than its preallocation
            raise DiskFull(error.errno, "no disk space for a new log segment", path) from None
        file.datasync()
        fs.sync_directory(directory)
        if self._segments:
            self.sync_file.close()
            self._segments[-1].end = self._offset
        self.sync_file = file
        self._segments.append(segment)
        self._current = SegmentFile(fs, path, segment.salt)
        self._offset, self._file_bytes = FIRST_BATCH_AT, size
        self._write_batch(records, len(records), False)

    def _make_segment(self, path: str, size: int) -> None:
        """Create a segment synchronously; it is renamed at full size, so a short one is damage."""
        unfinished = join(self._directory, _UNFINISHED)
        file = self._fs.open(unfinished, create=True)
        try:
            # A large batch is about to fill it, so zeroing is unnecessary
            if size > self._segment_bytes:
                file.allocate(size)
            else:
                fill_with_zeros(file, size)
            file.datasync()
            self._fs.rename(unfinished, path)
        except OSError as error:
            with contextlib.suppress(OSError):
                self._fs.remove(unfinished)
            if is_disk_full(error):
                raise DiskFull(error.errno, "no disk space for a new log segment", path) from None
            raise
        finally:
            file.close()

    def closed_segments(self) -> list[str]:
        """Return the names of all segments but the current one, oldest first."""
        return [segment.name for segment in self._segments[:-1]]

    def recycle(self, obsolete: list[str] | None = None) -> None:
        """Recycle or delete the oldest segments whose entries are covered by durable snapshots.

        On return, the snapshot records written so far are durable, so the caller may also remove
        older snapshot files. Deleting takes long, so the caller may collect the names in `obsolete`.
        """
        free = 0
        while free < len(self._segments) - 1 and self._is_covered(self._segments[free]):
            free += 1
        needed_lsn = self._release_lsn
        if free:
            needed_lsn = max(needed_lsn, self._segments[-1].first_lsn)  # LSN of the checkpoint
        if self.durable_lsn < needed_lsn:
            self.sync()
        for segment in self._segments[:free]:
            path = join(self._directory, segment.name)
            if segment.size == self._segment_bytes and self._spares.wanted:
                self._spares.add(path)
            elif obsolete is None or self.full:
                self._fs.remove(path)
            else:
                obsolete.append(f"segment-{segment.number}.new")
                self._fs.rename(path, join(self._directory, obsolete[-1]))
        if free:
            del self._segments[:free]
            self._fs.sync_directory(self._directory)

    def _is_covered(self, segment: Segment) -> bool:
        for partition, pin in segment.pins.items():
            state = self._partitions.get(partition)
            if state is None or pin.index > state.snapshot_index:
                return False
        return True

    def pinning(self) -> list[int]:
        """Return the partitions that pin the oldest closed segment until their next snapshot."""
        if len(self._segments) == 1:
            return []
        return [
            partition
            for partition, pin in self._segments[0].pins.items()
            if partition in self._partitions
            and pin.index > self._partitions[partition].snapshot_index
        ]

    # --- disk space --------------------------------------------------------------------------

    def bytes_held(self) -> int:
        """Return the size of the closed segments plus the written part of the current one."""
        return sum(segment.size for segment in self._segments[:-1]) + self._offset

    def bytes_used(self) -> int:
        """Return the bytes written to all segments; a snapshot may close a nearly empty one."""
        return sum(segment.end for segment in self._segments[:-1]) + self._offset

    @property
    def full(self) -> bool:
        """Whether the disk cannot hold new spares; writes are refused before space runs out."""
        return self._spares.full

    def preallocated_bytes(self) -> int:
        """Return how many preallocated bytes are left in the current segment and the spares."""
        return self._file_bytes - self._offset + self._spares.count * self._segment_bytes

    def bytes_left(self) -> int:
        """Return the disk space that the log can still fill: free or preallocated."""
        return self._fs.free_bytes(self._directory) + self.preallocated_bytes()

    def is_low_on_space(self) -> bool:
        """Return whether disk space is so low that a snapshot should free closed segments now.

        This is the case once the log is larger than the space left for it: half of the total is
        reserved for the writes that arrive until the snapshot is finished.
        """
        if len(self._segments) == 1:
            return False
        return self.full or self.bytes_left() < self.bytes_held()

    def begin_spare(self) -> str | None:
        """Return the path to pass to `fill_spare`, None if there are enough spares."""
        return self._spares.begin()

    def fill_spare(self, path: str) -> None:
        """Create a spare segment; thread-safe, as it touches no other state of the log."""
        self._spares.fill(path)

    def end_spare(self, path: str, failure: OSError | None) -> None:
        """Add the filled spare, or record that the disk is `full`."""
        self._spares.end(path, failure)
        if self.full:
            self.when_full()

    def _found_full(self) -> None:
        self._spares.full = True
        self.when_full()
