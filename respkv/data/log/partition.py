"""Per-partition state of the WAL, as rebuilt by recovery and as tracked while writing."""

from bisect import bisect_left

from respkv.base.entry import CONFIGURATION, NOOP, VOID, Entry
from respkv.base.errors import InvariantViolation
from respkv.data.log.entry_index import EntryIndex
from respkv.data.log.records import (
    Batch,
    Checkpoint,
    ConfigurationMark,
    Dropped,
    HardState,
    LoggedEntry,
    Record,
    SnapshotMark,
    pack_checkpoint,
    pack_configuration,
    unpack_records,
)
from respkv.data.log.segment import SegmentFile

Configurations = list[tuple[int, bytes]]
"""(index, payload), ascending: as of the snapshot, then all later ones. Empty: never changed."""


def _put(known: Configurations, index: int, payload: bytes) -> None:
    known[:] = sorted([other for other in known if other[0] != index] + [(index, payload)])


def _truncate_configurations(known: Configurations, index: int) -> None:
    while known and known[-1][0] >= index:
        known.pop()


def _compact_configurations(known: Configurations, snapshot_index: int) -> None:
    while len(known) > 1 and known[1][0] <= snapshot_index:
        del known[0]


def _is_needed(entry: Entry) -> bool:
    return entry.kind in (CONFIGURATION, VOID) or entry.is_void_request


def _index_of(entry: Entry) -> int:
    return entry.index


class RecoveredPartition:
    """A partition's durable state after recovery; its entries stay on disk, after the snapshot."""

    def __init__(self, partition: int) -> None:
        self.term = 0
        self.vote = 0
        self.snapshot_index = 0
        self.snapshot_term = 0
        self.entry_index = EntryIndex(partition)
        # The entries that Raft needs in memory: all CONFIGURATION and VOID entries with the
        # requests for those, and the last entry of each term without its payload.
        self.outline: list[Entry] = []
        self.configurations: Configurations = []

    @property
    def base_index(self) -> int:
        """Index of the entry before the first."""
        return self.entry_index.base_index

    @property
    def last_index(self) -> int:
        """Index of the last entry."""
        return self.entry_index.last_index

    @property
    def entries(self) -> list[Entry]:
        """All entries, read from disk at once; for tools and tests, not for a running server."""
        return list(self.entry_index.read_all(self.base_index + 1, self.last_index))

    def term_at(self, index: int) -> int:
        """Return the term of the entry at `index`, or 0 if the log does not contain it."""
        if not self.base_index < index <= self.last_index:
            return 0
        return self.outline[bisect_left(self.outline, index, key=_index_of)].term

    @property
    def lacks_entries(self) -> bool:
        """Whether entries after the snapshot were in segments that no longer exist."""
        return self.base_index > self.snapshot_index

    def apply(self, record: Record, segment: SegmentFile, offset: int) -> None:
        """Replay one record of the batch at `offset`; records must arrive in LSN order.

        Raises:
            ValueError: the record contradicts an earlier one.
        """
        if isinstance(record, LoggedEntry):
            self._append(record.entry, segment, offset)
        elif isinstance(record, HardState):
            self.term, self.vote = record.term, record.vote
        elif isinstance(record, SnapshotMark):
            self._cover(record)
        elif isinstance(record, Checkpoint):
            self._check(record)
        elif isinstance(record, ConfigurationMark):
            _put(self.configurations, record.index, record.payload)
            _compact_configurations(self.configurations, self.snapshot_index)

    def _append(self, entry: Entry, segment: SegmentFile, offset: int) -> None:
        index, outline = entry.index, self.outline
        if index > self.last_index + 1 or index <= self.snapshot_index:
            raise ValueError(f"entry {index} does not follow {self.last_index}")
        if index <= self.last_index:
            # The index may even precede the base: the entry then replaces entries of a recycled
            # segment, or was copied forward out of one.
            term = self.term_at(index - 1)
            del outline[bisect_left(outline, index, key=_index_of) :]
            if term and not (outline and outline[-1].index == index - 1):
                outline.append(Entry(term, index - 1, 0, b"", NOOP))
        if outline and outline[-1].term == entry.term and not _is_needed(outline[-1]):
            outline.pop()
        outline.append(entry if _is_needed(entry) else entry.without_payload())
        self.entry_index.add(index, segment, offset)
        _truncate_configurations(self.configurations, index)
        if entry.kind == CONFIGURATION:
            self.configurations.append((index, entry.payload))

    def _cover(self, mark: SnapshotMark) -> None:
        if mark.restarts:
            self.outline = []
            self.configurations = []
            self.entry_index.restart(mark.index)
        elif mark.index > self.base_index:
            if mark.index > self.last_index or self.term_at(mark.index) != mark.term:
                raise ValueError(f"snapshot {mark.term}.{mark.index} matches no log entry")
            del self.outline[: bisect_left(self.outline, mark.index + 1, key=_index_of)]
            self.entry_index.compact(mark.index)
        if mark.index > self.snapshot_index:
            self.snapshot_index, self.snapshot_term = mark.index, mark.term
            _compact_configurations(self.configurations, mark.index)

    def _check(self, checkpoint: Checkpoint) -> None:
        """Initialize from a checkpoint, or verify it against the state replayed so far."""
        if not (self.last_index or self.term or self.snapshot_index):
            self.term, self.vote = checkpoint.term, checkpoint.vote
            self.snapshot_index = checkpoint.snapshot_index
            self.snapshot_term = checkpoint.snapshot_term
            self.entry_index.restart(checkpoint.last_index)
            return
        expected = (
            checkpoint.term,
            checkpoint.vote,
            checkpoint.snapshot_index,
            checkpoint.snapshot_term,
            checkpoint.last_index,
        )
        found = (self.term, self.vote, self.snapshot_index, self.snapshot_term, self.last_index)
        if expected != found:
            raise ValueError(f"checkpoint {expected} does not match the replayed state {found}")


def replay(
    partitions: dict[int, RecoveredPartition], segment: SegmentFile, batch: Batch
) -> list[Record]:
    """Apply a batch's records to their partitions, and return them.

    Raises:
        ValueError: the batch contradicts an earlier one, or a newer version wrote it.
    """
    records = unpack_records(batch.records)
    if len(records) != batch.count:
        raise ValueError(f"found {len(records)} records, expected {batch.count}")
    for record in records:
        number = record.partition
        if isinstance(record, Dropped):
            partitions.pop(number, None)
            continue
        partition = partitions.get(number)
        if partition is None:
            partition = partitions[number] = RecoveredPartition(number)
        partition.apply(record, segment, batch.offset)
    return records


class LoggedPartition:
    """A partition's state in the open WAL: checkpoint data, and its entries' terms and offsets."""

    def __init__(self, partition: int, recovered: RecoveredPartition) -> None:
        self.partition = partition
        self.term = recovered.term
        self.vote = recovered.vote
        self.snapshot_index = recovered.snapshot_index
        self.snapshot_term = recovered.snapshot_term
        self.last_index = recovered.last_index
        self.entry_index = recovered.entry_index.copy()
        self.added_index = 0  # last index added to the next batch, 0: none
        self.dropped = False  # the next batch drops the partition
        self._base_index = recovered.base_index
        self._runs: list[tuple[int, int]] = []  # (first index, term) where the term changes
        self._configurations: Configurations = list(recovered.configurations)
        first = recovered.base_index + 1
        for entry in recovered.outline:
            self._runs.append((first, entry.term))
            first = entry.index + 1

    def checkpoint(self) -> list[bytes]:
        """Return the records that describe the current state."""
        checkpoint = Checkpoint(
            self.partition,
            self.term,
            self.vote,
            self.snapshot_index,
            self.snapshot_term,
            self.last_index,
        )
        return [
            pack_checkpoint(checkpoint),
            *(
                pack_configuration(self.partition, index, payload)
                for index, payload in self._configurations
            ),
        ]

    def record_configuration(self, index: int, payload: bytes) -> None:
        """Record the configuration of a snapshot received from the leader."""
        _put(self._configurations, index, payload)
        _compact_configurations(self._configurations, self.snapshot_index)

    def check_entries(self, entries: list[Entry]) -> None:
        """Refuse entries that would make the log unreadable.

        Raises:
            InvariantViolation: they leave a gap, or replace entries that the snapshot covers.
        """
        first = entries[0].index
        end = self.added_index or self.last_index
        if first > end + 1 or first <= self.snapshot_index:
            raise InvariantViolation(
                f"partition {self.partition}: entry {first} does not follow {end} "
                f"(snapshot {self.snapshot_index})"
            )
        self.added_index = entries[-1].index

    def record_entries(self, entries: list[Entry], segment: SegmentFile, offset: int) -> None:
        """Record the entries of the batch at `offset`; they overwrite the log's tail."""
        first = entries[0].index
        runs = self._runs
        if first <= self._base_index:
            self._base_index = first - 1
        while runs and runs[-1][0] >= first:
            runs.pop()
        # Terms never decrease along a log, so an unchanged last term means there is no new run.
        if not runs or runs[-1][1] != entries[-1].term:
            for entry in entries:
                if not runs or runs[-1][1] != entry.term:
                    runs.append((entry.index, entry.term))
        self.last_index = entries[-1].index
        _truncate_configurations(self._configurations, first)
        for entry in entries:
            self.entry_index.add(entry.index, segment, offset)
            if entry.kind == CONFIGURATION:
                self._configurations.append((entry.index, entry.payload))

    def cover(self, index: int, term: int) -> bool:
        """Record a snapshot up to (index, term); return whether the log restarts after it."""
        restarts = index > self._base_index and self._term_at(index) != term
        if restarts:
            self.last_index = index
            self._runs = []
            self._configurations = []
            self.entry_index.restart(index)
        self.entry_index.compact(index)
        self._base_index = max(self._base_index, index)
        if index > self.snapshot_index:
            self.snapshot_index, self.snapshot_term = index, term
            _compact_configurations(self._configurations, index)
        while len(self._runs) > 1 and self._runs[1][0] <= index + 1:
            del self._runs[0]
        return restarts

    def _term_at(self, index: int) -> int:
        """Return the term of an entry after the base, or 0 if the log does not contain it."""
        if index <= self.last_index:
            for first, term in reversed(self._runs):
                if first <= index:
                    return term
        return 0
