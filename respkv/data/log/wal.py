"""The write-ahead log (WAL): one per node, with one batch per turn for all its partitions.

The caller adds records, calls `write` to write them as one batch, syncs `sync_file` by any means,
and calls `synced`. The durability rules and the layout are in `DESIGN.md` in this folder.
"""

import contextlib
import errno
from collections.abc import Callable
from typing import Final, NoReturn

from respkv.base.entry import Entry
from respkv.base.errors import InvariantViolation
from respkv.base.steps import Steps, failure_of, finish
from respkv.data.log.directory import (
    has_identity,
    refuse_missing_log,
    remove_unfinished,
    write_identity,
)
from respkv.data.log.durable_end import DurableEnd
from respkv.data.log.entry_index import READ_BYTES_MAX
from respkv.data.log.files import File, FileSystem, join
from respkv.data.log.partition import LoggedPartition, RecoveredPartition
from respkv.data.log.records import (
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
)
from respkv.data.log.recovery import Recovery
from respkv.data.log.segment import Segment, SegmentFile, segment_name
from respkv.data.log.spares import SPARES_TARGET, DiskFull, Opening, Recycling, Spares, is_disk_full

SEGMENT_BYTES: Final = 16 << 20
FIRST_SEGMENT_BYTES: Final = 1 << 20  # small, as a new log has no spare and must start quickly
CACHE_BYTES: Final = 4 << 20  # of committed entries that a node's replicas keep in memory
_SEGMENT_BYTES_MIN: Final = 2 * FIRST_BATCH_AT
_BATCH_OVERHEAD: Final[int] = BATCH_HEADER.size + BATCH_ALIGNMENT
_NONE: Final[list[Entry]] = []

# A pending record: kind, partition, two kind-specific numbers, entries, position in the batch.
_Added = tuple[int, LoggedPartition, int, int, list[Entry], int]


def _bytes_before_batches(checkpoint: list[bytes]) -> int:
    return FIRST_BATCH_AT + _BATCH_OVERHEAD + sum(map(len, checkpoint))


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
        self.durable_end = DurableEnd(fs, directory)
        # Called when the disk is found to be full. A server's `LogWriter` cannot be made without it.
        self.when_full: Callable[[], None] = lambda: None
        self.sync_file: File
        self.cache_bytes = CACHE_BYTES
        self.make_room: Callable[[int], None] | None = None  # in memory, before a large `read`
        self._fs = fs
        self._directory = directory
        self.segment_bytes = segment_bytes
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
        self._rest: list[bytes] = []  # its further buffers, if it has a large payload
        self._release_lsn = 0  # the batch that made earlier segments unnecessary
        self._sealed = False
        self._failed = False
        self._spares = Spares(fs, directory, segment_bytes)

    def check(self) -> None:
        """Assert what holds between any two calls. Only the simulator calls this."""
        assert self.durable_end.lsn <= self.durable_lsn < self.next_lsn
        assert self._release_lsn <= self.next_lsn
        assert FIRST_BATCH_AT <= self._offset <= self._file_bytes
        assert self._records_bytes == sum(map(len, self._records))
        assert self._unwritten or not self._rest
        numbers = [segment.number for segment in self._segments]
        assert numbers == list(range(numbers[0], numbers[-1] + 1))
        for state in self._partitions.values():
            assert state.snapshot_index <= state.last_index == state.entry_index.last_index

    # --- opening and closing -----------------------------------------------------------------

    @staticmethod
    def open(fs: FileSystem, directory: str, segment_bytes: int = SEGMENT_BYTES) -> Wal:
        """Lock the directory, recover its log, and open the log for appending.

        Raises:
            DirectoryLocked: another server uses the directory.
            LogDamaged: durable data is missing or corrupt.
            LogUnreadable: the disk has failed to read a file.
            UnknownFormat: a newer version wrote the log.
        """
        return finish(Wal.opening(fs, directory, segment_bytes))

    @staticmethod
    def opening(fs: FileSystem, directory: str, segment_bytes: int = SEGMENT_BYTES) -> Steps[Wal]:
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
            self._roll(0)
            self.sync()
        if not identity:
            write_identity(fs, directory)
        self.durable_end.advance(self.durable_lsn, self._segments[-1].number)
        try:
            self.durable_end.open()
        except OSError as error:
            if not is_disk_full(error):
                raise

    def close(self) -> None:
        """Sync and close the log, record its end, and unlock the directory."""
        try:
            self.sync()
            self.durable_end.close()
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

    def write(self, stage: bool = False, may_roll: bool = True) -> int:
        """Write all added records as one batch and return its LSN; the batch is not durable yet.

        With `stage`, the write may be deferred to the sync that must follow. Without `may_roll`,
        return 0 if the caller must first sync or begin a segment. A batch that is larger than a
        segment always gets its own here, since it could grow while the caller waits.

        Raises:
            DiskFull: the records remain pending, and the next call writes them.
            OSError: the log can no longer be trusted; the node must stop.
        """
        if self._failed:
            raise OSError(errno.EIO, "an earlier write or sync of the log failed")
        if self._unwritten:
            self._put_batch(stage)
        if not self.has_room():
            if not (may_roll or (self.is_synced and self._needs_own_segment())):
                return 0
            self._roll(self._batch_bytes())
        lsn = self.next_lsn
        for added in self._added:
            self._track_record(added, lsn)
        records, count = self._records, self._records_count
        self.written_bytes = self._records_bytes
        self._records = []
        self._records_count = self._records_bytes = 0
        self._added.clear()
        while self._configurations:
            state, index, payload = self._configurations.pop(0)
            state.record_configuration(index, payload)
        self._write_batch(records, count, stage)
        self._sealed = False
        return lsn

    def has_room(self) -> bool:
        """Return whether the next batch fits into the current segment."""
        return self._offset + self._batch_bytes() <= self._file_bytes

    @property
    def is_synced(self) -> bool:
        """Whether all batches that were written are durable."""
        return self.durable_lsn == self.next_lsn - 1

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
        if not self._sealed and not self._records and self.is_synced:
            with contextlib.suppress(DiskFull):  # a missing seal does no harm
                self.write()
                self._sealed = True

    def synced(self, lsn: int) -> None:
        """Record that everything up to `lsn` is durable; later batch headers carry this LSN."""
        if lsn > self.durable_lsn:
            self.durable_lsn = lsn
            self.durable_end.advance(lsn, self._segments[-1].number)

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
        if self._rest:
            self._rest = []
        salt = self._current.salt
        self._unwritten = pack_batch(
            self._offset, salt, self.next_lsn, self.durable_lsn, records, count, self._rest
        )
        self._put_batch(stage)

    def _put_batch(self, stage: bool) -> None:
        """Write the encoded batch; on `DiskFull` all of it remains pending for the next call."""
        end = self._offset + len(self._unwritten)
        try:
            if stage and not self._rest:
                self.sync_file.stage_at(self._offset, self._unwritten)
            else:
                self.sync_file.write_at(self._offset, self._unwritten)
                for part in self._rest:
                    self.sync_file.write_at(end, part)
                    end += len(part)
                if self._rest:
                    self._rest = []
        except OSError as error:
            self._write_failed(error)
        self._offset = end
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

    def make_room_for(self, call: Callable[[], None]) -> None:
        """See `Spares.make_room_for`."""
        self._spares.make_room_for(call)

    def _track_record(self, added: _Added, lsn: int) -> None:
        """Apply a record to the checkpoint state, and update which segments are still needed."""
        kind, state, first, second, entries, position = added
        state.added_index = 0
        if kind == ENTRY:
            if entries[0].index <= state.last_index:
                for segment in self._segments:
                    segment.note_replaced(state.partition, entries[0].index)
                self._release_lsn = lsn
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
        return index.read(first, last, min(READ_BYTES_MAX, self.cache_bytes), self.make_room)

    def cache_share(self) -> int:
        """Return how many bytes of committed entries each partition may keep in memory."""
        return self.cache_bytes // (len(self._partitions) or 1)

    # --- segments ----------------------------------------------------------------------------

    @property
    def is_worth_rolling(self) -> bool:
        """Whether the current segment has entries, which checkpoints can free once it is closed."""
        return bool(self._segments[-1].pins)

    def roll(self) -> bool:
        """Close the current segment if that is worth it, and wait for the disk.

        Return False if there is no disk space for another segment.
        """
        if self.is_worth_rolling:
            try:
                self._roll(0)
            except DiskFull:
                return False
        return True

    def _roll(self, batch_bytes: int) -> None:
        if not self.is_synced:
            self.sync()
        opening = self.begin_roll(batch_bytes)
        failures = [failure_of(call) for call in opening.calls]
        self.end_roll(opening, failures)

    def begin_roll(self, batch_bytes: int = 0) -> Opening:
        """Begin the next segment. The caller runs its `calls`, and then calls `end_roll`.

        Records may be added meanwhile, but not written: the header names the next batch.

        Raises:
            InvariantViolation: the log is not synced, which the header would declare.
        """
        if self._failed or not self.is_synced:
            raise InvariantViolation("a segment begins before the previous one is synced")
        checkpoint = self._checkpoint()
        number, size = 1, min(self.segment_bytes, FIRST_SEGMENT_BYTES)
        if self._segments:
            number, size = self._segments[-1].number + 1, self.segment_bytes
        size = max(size, _bytes_before_batches(checkpoint) + batch_bytes)
        header = SegmentHeader(number, self._fs.random_salt(), size, self.next_lsn)
        opening = Opening(self._fs, self._directory, header, checkpoint)
        opening.plan(self._spares, self.segment_bytes)
        return opening

    def end_roll(self, opening: Opening, failures: list[OSError | None]) -> None:
        """Continue in the new segment, given the outcome of each of its calls.

        Raises:
            DiskFull: the log can be used, and the next `write` tries again.
            OSError: the log can no longer be trusted; the node must stop.
        """
        for failure in failures:
            if failure is not None and not isinstance(failure, DiskFull):
                self._failed = True
                raise failure
        for failure in failures:
            if failure is not None:
                self._found_full()
                raise failure
        header, is_first = opening.header, not self._segments
        if not is_first:
            self.sync_file.close()
            self._segments[-1].end = self._offset
        segment = Segment(segment_name(header.number), header.size)
        segment.salt, segment.first_lsn = header.salt, header.first_lsn
        self._segments.append(segment)
        self.sync_file = opening.file
        self._current = SegmentFile(self._fs, opening.path, header.salt)
        self._offset, self._file_bytes = FIRST_BATCH_AT, header.size
        self._write_batch(opening.checkpoint, len(opening.checkpoint), False)
        if not is_first:
            self._spares.check_disk_space()
            if self._spares.full:
                self._found_full()

    def _checkpoint(self) -> list[bytes]:
        return [record for state in self._partitions.values() for record in state.checkpoint()]

    def _needs_own_segment(self) -> bool:
        return _bytes_before_batches(self._checkpoint()) + self._batch_bytes() > self.segment_bytes

    def closed_segments(self) -> list[str]:
        """Return the names of all segments but the current one, oldest first."""
        return [segment.name for segment in self._segments[:-1]]

    def recycle(self) -> None:
        """Recycle or delete the segments that durable snapshots cover, and wait for the disk."""
        if not self.may_recycle():
            self.sync()
        recycling = self.begin_recycle()
        recycling.run()
        self.end_recycle(recycling)

    def may_recycle(self) -> bool:
        """Return whether all that replaces the covered segments is durable (rule 7)."""
        needed_lsn = self._release_lsn
        if self._covered_segments():
            needed_lsn = max(needed_lsn, self._segments[-1].first_lsn)  # LSN of the checkpoint
        return self.durable_lsn >= needed_lsn

    def begin_recycle(self) -> Recycling:
        """Remove the covered segments from the log; writing may continue.

        The caller runs the result and calls `end_recycle`. It may then remove older snapshots.

        Raises:
            InvariantViolation: `may_recycle` does not hold.
        """
        if not self.may_recycle():
            raise InvariantViolation("segments are recycled before their replacement is synced")
        recycling, covered = Recycling(self._fs, self._directory), self._covered_segments()
        missing = SPARES_TARGET - self._spares.count
        for segment in covered:
            path = join(self._directory, segment.name)
            if segment.size == self.segment_bytes and len(recycling.spares) < missing:
                recycling.spares.append(self._spares.rename(path))
            else:
                recycling.obsolete.append(path + ".new")
                self._fs.rename(path, recycling.obsolete[-1])
        del self._segments[: len(covered)]
        return recycling

    def end_recycle(self, recycling: Recycling) -> None:
        """Use the new spares. Until now, a power loss could have given them their old names."""
        for name in recycling.spares:
            self._spares.add(name)

    def has_covered_segments(self) -> bool:
        """Return whether no partition needs the oldest closed segment."""
        return len(self._segments) > 1 and self._is_covered(self._segments[0])

    def _covered_segments(self) -> list[Segment]:
        count = 0
        while count < len(self._segments) - 1 and self._is_covered(self._segments[count]):
            count += 1
        return self._segments[:count]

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
        return self._file_bytes - self._offset + self._spares.count * self.segment_bytes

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
