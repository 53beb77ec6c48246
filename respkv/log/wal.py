"""The write-ahead log: one for each node, with one batch a turn for all its partitions.

The caller adds records, `write`s them as one batch, syncs `sync_file` in any way it likes, and
reports `synced`. Rules and layouts: `DESIGN.md` beside this file.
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
from respkv.log.spares import NoRoom, Spares, fill_with_zeros, is_no_room
from respkv.steps import Steps, finish

SEGMENT_BYTES: Final = 16 << 20
FIRST_SEGMENT_BYTES: Final = 1 << 20  # of a new log, which nobody has prepared: it is soon there
CACHE_BYTES: Final = 4 << 20  # of committed entries that a node's replicas keep in memory
_SEGMENT_BYTES_MIN: Final = 2 * FIRST_BATCH_AT
_UNFINISHED: Final = "segment.new"
_NONE: Final[list[Entry]] = []

# A record's kind, its partition, two numbers that it carries, its entries, its place in the batch.
_Added = tuple[int, LoggedPartition, int, int, list[Entry], int]


class Wal:
    """Open it with `Wal.open`. There is one writer at a time: the directory's lock ensures that."""

    def __init__(self, fs: FileSystem, directory: str, segment_bytes: int) -> None:
        if segment_bytes < _SEGMENT_BYTES_MIN:
            raise ValueError(
                f"segments of {segment_bytes} bytes: {_SEGMENT_BYTES_MIN} is the least"
            )
        self.recovered: dict[int, RecoveredPartition] = {}
        self.next_lsn = 1
        self.durable_lsn = 0
        self.when_full: Callable[[], None] = lambda: None  # called when the disk turns out full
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
        self._unwritten = b""  # a packed batch that found no room where the disk had promised some
        self._release_lsn = 0  # the batch that made earlier segments unnecessary
        self._sealed = False
        self._failed = False
        self._spares = Spares(fs, directory, segment_bytes)

    # --- opening and closing -----------------------------------------------------------------

    @staticmethod
    def open(fs: FileSystem, directory: str, segment_bytes: int = SEGMENT_BYTES) -> "Wal":
        """Lock the directory, recover the log in it, and continue after its end.

        Raises:
            DirectoryLocked: another server uses it.
            LogDamaged: something durable is missing or altered.
            UnknownFormat: a newer version wrote it.
        """
        return finish(Wal.opening(fs, directory, segment_bytes))

    @staticmethod
    def opening(fs: FileSystem, directory: str, segment_bytes: int = SEGMENT_BYTES) -> "Steps[Wal]":
        """Do what `open` does, in steps; the directory is locked after the first."""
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
            # Otherwise a batch that is cut off now could seem to follow one written later (rule 4).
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
        self._added.append((ENTRY, state, size, 0, entries, 0))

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
        """Add a record that the partition has left this node for good, with its vote.

        The partition may come back in the next batch.
        """
        state = self._partition(partition)
        state.dropped = True
        self._add(DROPPED_BODY.pack(DROPPED, partition))
        self._added.append((DROPPED, state, 0, 0, _NONE, 0))

    def copy_forward(self, partition: int, entries: list[Entry]) -> None:
        """Write all entries after the snapshot again, so that a quiet partition pins no segment.

        Raises:
            InvariantViolation: some of them are missing.
        """
        state = self._partition(partition)
        expected = range(state.snapshot_index + 1, state.last_index + 1)
        if not entries or [entry.index for entry in entries] != list(expected):
            raise InvariantViolation(f"partition {partition}: {expected} is to be copied forward")
        self.add_entries(partition, entries)

    def write(self, stage: bool = False) -> int:
        """Write everything added so far as one batch, and return its LSN; it is not durable yet.

        With `stage` the write may be left to the sync that must follow.

        Raises:
            NoRoom: the records are kept, and the next call writes them.
            OSError: the log can no longer be trusted; the node stops.
        """
        if self._failed:
            raise OSError(errno.EIO, "an earlier write or sync of the log failed")
        if self._unwritten:
            self._put_batch(stage)
        size = BATCH_HEADER.size + self._records_bytes + BATCH_ALIGNMENT
        if self._offset + size > self._file_bytes:
            self._roll(size)
        lsn = self.next_lsn
        for added in self._added:
            self._take(added, lsn)
        records, count = self._records, self._records_count
        self.written_bytes = self._records_bytes
        self._records = []
        self._records_count = self._records_bytes = 0
        self._added = []
        for state, index, payload in self._configurations:
            state.take_configuration(index, payload)
        self._configurations = []
        self._write_batch(records, count, stage)
        self._sealed = False
        return lsn

    @property
    def sealed(self) -> bool:
        """Whether nothing was written after the last seal."""
        return self._sealed

    def seal(self) -> None:
        """Write an empty batch after the last real one: only the empty one can then be torn."""
        if not self._sealed and not self._records and self.durable_lsn == self.next_lsn - 1:
            with contextlib.suppress(NoRoom):  # a missing seal does no harm
                self.write()
                self._sealed = True

    def synced(self, lsn: int) -> None:
        """Note that everything up to `lsn` is durable; later batches will say so."""
        self.durable_lsn = max(self.durable_lsn, lsn)

    def sync(self) -> None:
        """Make everything written so far durable before returning.

        Raises:
            NoRoom: some of it is not written yet; try again later.
            OSError: data may be lost: a failed sync is never tried again (rule 6).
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
        """Write the packed batch, or keep it for the next call (`NoRoom`)."""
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
        if not is_no_room(error):
            self._failed = True
            raise error
        self.promise_broken()
        raise NoRoom(error.errno, "no room for the log where the disk had promised some") from None

    def promise_broken(self) -> None:
        """Learn that a write over zeros found no room: some file systems put the data elsewhere.

        One spare is deleted to make room.
        """
        self._spares.give_up_one()
        self._found_full()

    def _take(self, added: _Added, lsn: int) -> None:
        """Update what the next checkpoint says, and which segments are still needed."""
        kind, state, first, second, entries, position = added
        state.added_index = 0
        if kind == ENTRY:
            state.take_entries(entries, self._current, self._offset)
            if entries[0].index == state.snapshot_index + 1:
                self._release(state.partition, lsn)  # everything needed follows from here on
            self._segments[-1].note_entries(state.partition, state.last_index, first)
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
        """Close the current segment, so that a snapshot can be built from closed ones.

        Call it between two batches. Returns False if the disk has no room for another segment.
        """
        if self._segments[-1].entry_bytes:
            try:
                self._roll(0)
            except NoRoom:
                return False
        return True

    def _roll(self, batch_bytes: int) -> None:
        # A sync of the new segment would not make batches in the old one durable.
        self.sync()
        try:
            self._begin_segment(self._segments[-1].number + 1, batch_bytes)
        except NoRoom:
            self._found_full()
            raise
        except OSError:
            self._failed = True
            raise
        self._spares.look_for_room()
        if self._spares.full:
            self._found_full()

    def _begin_segment(self, number: int, batch_bytes: int) -> None:
        fs, directory = self._fs, self._directory
        records = [record for state in self._partitions.values() for record in state.checkpoint()]
        overhead = FIRST_BATCH_AT + BATCH_HEADER.size + BATCH_ALIGNMENT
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
            if not is_no_room(error):
                raise
            file.close()
            fs.remove(path)  # the room it takes is worth more than its zeros
            raise NoRoom(error.errno, "no room for another segment of the log", path) from None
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
        """Create a segment's file now; it gets its name at full size, so a short one is damage."""
        unfinished = join(self._directory, _UNFINISHED)
        file = self._fs.open(unfinished, create=True)
        try:
            if size > self._segment_bytes:  # a large batch fills it at once: no need for zeros
                file.allocate(size)
            else:
                fill_with_zeros(file, size)
            file.datasync()
            self._fs.rename(unfinished, path)
        except OSError as error:
            with contextlib.suppress(OSError):
                self._fs.remove(unfinished)
            if is_no_room(error):
                raise NoRoom(error.errno, "no room for another segment of the log", path) from None
            raise
        finally:
            file.close()

    def closed_segments(self) -> list[str]:
        """Return the names of all segments but the current one, oldest first."""
        return [segment.name for segment in self._segments[:-1]]

    def recycle(self) -> None:
        """Free the oldest segments whose entries durable snapshots cover.

        After this call the log durably says what the added snapshots cover, so older snapshots may
        be removed as well.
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
            else:
                self._fs.remove(path)
        if free:
            del self._segments[:free]
            self._fs.sync_directory(self._directory)

    def _is_covered(self, segment: Segment) -> bool:
        for partition, index in segment.last_indexes.items():
            state = self._partitions.get(partition)
            if state is None or index > state.snapshot_index:
                return False
        return True

    def pinning(self) -> list[int]:
        """Return the partitions that need the oldest closed segment: snapshot them, or copy."""
        if len(self._segments) == 1:
            return []
        return [
            partition
            for partition, index in self._segments[0].last_indexes.items()
            if partition in self._partitions and index > self._partitions[partition].snapshot_index
        ]

    # --- room --------------------------------------------------------------------------------

    def bytes_held(self) -> int:
        """Return how many bytes all segments hold, without spares."""
        return sum(segment.size for segment in self._segments[:-1]) + self._offset

    def bytes_used(self) -> int:
        """Return how many of those are written: a snapshot closes a segment however empty it is."""
        return sum(segment.end for segment in self._segments[:-1]) + self._offset

    @property
    def full(self) -> bool:
        """Whether there is no room for another segment; writes are refused before it is needed."""
        return self._spares.full

    def bytes_at_hand(self) -> int:
        """Return how many bytes can be written without asking the disk for more room."""
        return self._file_bytes - self._offset + self._spares.count * self._segment_bytes

    def is_cramped(self) -> bool:
        """Return whether a snapshot should free closed segments now, however small they are.

        That is when the log holds more than the disk has left for it: half of the room is kept for
        writes until the snapshot is finished.
        """
        if len(self._segments) == 1:
            return False
        left = self._fs.free_bytes(self._directory) + self.bytes_at_hand()
        return self.full or left < self.bytes_held()

    def begin_spare(self) -> str | None:
        """Return the path to pass to `fill_spare`, None if there are enough spares."""
        return self._spares.begin()

    def fill_spare(self, path: str) -> None:
        """Create a spare segment; safe in a thread, as it touches nothing else of the log."""
        self._spares.fill(path)

    def end_spare(self, path: str, failure: OSError | None) -> None:
        """Add the spare, or note that the disk has no room for it (`full`)."""
        self._spares.end(path, failure)
        if self.full:
            self.when_full()

    def _found_full(self) -> None:
        self._spares.full = True
        self.when_full()
