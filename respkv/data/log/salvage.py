"""`respkv wal dump` and `salvage`: prints a WAL, and truncates a damaged one to a valid prefix."""

from collections.abc import Iterator
from typing import Final

from respkv.base import file_names
from respkv.base.entry import NOOP
from respkv.data.log.damage import LogDamaged
from respkv.data.log.directory import (
    has_identity,
    refuse_missing_log,
    state_file,
    write_identity,
)
from respkv.data.log.durable_end import read_durable_end, remove_durable_end
from respkv.data.log.files import FileSystem, join
from respkv.data.log.partition import LoggedPartition, RecoveredPartition, replay
from respkv.data.log.records import (
    FIRST_BATCH_AT,
    RESTART,
    SNAPSHOT,
    SNAPSHOT_BODY,
    Batch,
    ConfigurationMark,
    Dropped,
    HardState,
    LoggedEntry,
    Record,
    SegmentHeader,
    SnapshotMark,
    pack_batch,
    pack_segment_header,
    unpack_records,
)
from respkv.data.log.recovery import Recovery, recover
from respkv.data.log.segment import (
    Segment,
    SegmentFile,
    read_damaged_segment,
    segment_name,
    segment_names,
    segment_number,
)
from respkv.data.log.snapshot import (
    INHERITED_INDEX,
    SnapshotName,
    checkpoints,
    snapshot_name,
    snapshots,
)

_NEW_LOG_BYTES: Final = 1 << 20


def describe_segment(fs: FileSystem, directory: str, name: str) -> Iterator[str]:
    """Yield one line for the segment, and one for each batch and each record."""
    segment = read_damaged_segment(fs, directory, name)
    yield f"{name}: number {segment.number}, {segment.size} bytes, {len(segment.batches)} batches"
    for batch in segment.batches:
        yield (
            f"  batch {batch.lsn} at byte {batch.offset}: {batch.count} records, "
            f"durable LSN {batch.durable_lsn}"
        )
        for record in unpack_records(batch.records):
            yield f"    {describe_record(record)}"
    for batch in segment.later:
        yield f"  after invalid data: batch {batch.lsn} at byte {batch.offset}"


def describe_record(record: Record) -> str:
    """Return a record as text."""
    if isinstance(record, LoggedEntry):
        entry = record.entry
        description = "no-op" if entry.kind == NOOP else repr(entry.payload[:200])[2:-1]
        return (
            f"partition {record.partition} entry {entry.term}.{entry.index} "
            f"time {entry.time_ms} ms: {description}"
        )
    if isinstance(record, HardState):
        return f"partition {record.partition} term {record.term} vote {record.vote}"
    if isinstance(record, SnapshotMark):
        description = "restarts after snapshot" if record.restarts else "snapshot covers"
        return f"partition {record.partition} {description} {record.term}.{record.index}"
    if isinstance(record, ConfigurationMark):
        configuration = record.payload.decode(errors="replace")
        return f"partition {record.partition} configuration from {record.index} on: {configuration}"
    if isinstance(record, Dropped):
        return f"partition {record.partition} dropped"
    return (
        f"partition {record.partition} checkpoint: term {record.term} vote {record.vote} "
        f"snapshot {record.snapshot_term}.{record.snapshot_index} last entry {record.last_index}"
    )


class SalvagePlan:
    """The segments and batches that a salvage would retain or drop, with a report in `lines`."""

    def __init__(self, children: range) -> None:
        self.children = children  # the numbers of the partitions that a split creates
        self.lines: list[str] = []
        self.needed = False
        self.retained: list[Segment] = []
        self.removed: list[str] = []
        self.dropped: list[Batch] = []
        # The state after replaying the retained segments
        self.partitions: dict[int, RecoveredPartition] = {}
        self.marks: list[SnapshotMark] = []  # snapshots that replace a lost beginning of the log
        self.next_lsn = 0
        self.next_number = 0  # of the segment that records `marks`, or that begins a new log
        self.intact: Recovery | None = None  # the recovered state, if the log is intact

    def needs_file(self, partition: int, index: int) -> bool:
        """Return whether a state is neither empty, nor a child's first, which its parent's log has."""
        return index > (INHERITED_INDEX if partition in self.children else 0)


def plan_salvage(
    fs: FileSystem, directory: str, children: range = range(0), is_standalone: bool = False
) -> SalvagePlan:
    """Plan a salvage: find the unbroken part of the log that leads to the newest state.

    If there is none, a standalone server gets a new log after its newest saved state. Other nodes
    would lack their configuration.

    Raises:
        LogDamaged: the start of the log is lost, and nothing replaces it.
        LogUnreadable: the disk has failed to read a file.
        UnknownFormat: a newer version wrote the log.
    """
    plan = SalvagePlan(children)
    try:
        identity = has_identity(fs, directory)
        recovery = recover(fs, directory)
        if not recovery.segments:
            refuse_missing_log(fs, directory, identity)
    except LogDamaged as damage:
        plan.needed = True
        plan.lines.append(damage.description)
    else:
        plan.intact, plan.partitions = recovery, recovery.partitions
        plan.lines.append("the log is intact: nothing to repair")
        return plan
    names = segment_names(fs, directory)
    left = names
    while left:
        left = left[_plan_prefix(fs, directory, left, plan) :]
    if not (plan.retained or (is_standalone and _plan_new_log(fs, directory, names, plan))):
        raise LogDamaged(directory, 0, "the start of the log is lost")
    retained = [segment.name for segment in plan.retained]
    plan.removed = [name for name in names if name not in retained]
    for name in plan.removed:
        if not retained or name > retained[-1]:
            segment = read_damaged_segment(fs, directory, name)
            plan.dropped += [*segment.batches, *segment.later]
    if retained:
        plan.lines.append(f"kept: everything before byte {plan.retained[-1].end} of {retained[-1]}")
    else:
        plan.next_lsn = max([plan.next_lsn, *[batch.lsn + 1 for batch in plan.dropped]])
        plan.lines.append("kept: nothing of the log, whose start is lost")
    plan.lines += [f"kept: partition {mark.partition} snapshot {mark.index}" for mark in plan.marks]
    plan.lines.append("lost: any writes in the part of the log that cannot be read")
    for batch in plan.dropped:
        plan.lines.append(f"dropped: batch {batch.lsn}")
        try:
            records = unpack_records(batch.records)
        except ValueError as error:
            plan.lines.append(f"  {error}")
        else:
            plan.lines += [f"  {describe_record(record)}" for record in records]
    return plan


def needed_states(fs: FileSystem, directory: str, plan: SalvagePlan) -> list[str]:
    """Return the checkpoints and snapshots that a server would open once the plan is carried out.

    Raises:
        LogDamaged: one is missing, which no repair of the log can make up for.
    """
    needed = {
        number: (found.snapshot_index, found.snapshot_term)
        for number, found in plan.partitions.items()
    }
    needed.update({mark.partition: (mark.index, mark.term) for mark in plan.marks})
    for name in fs.names(directory) if plan.needed else ():
        child = file_names.partition_in(file_names.STATE, name)
        if child is not None and child in plan.children and not needed.get(child, (0, 0))[0]:
            raise LogDamaged(directory, 0, f"the log of partition {child} is lost")
    states = [SnapshotName(snapshot_name(number, *last)) for number, last in needed.items()]
    return [
        state_file(fs, directory, state)
        for state in states
        if plan.needs_file(state.partition, state.index)
    ]


def _plan_prefix(fs: FileSystem, directory: str, names: list[str], plan: SalvagePlan) -> int:
    """Replay the first segments, up to a break; return how many of them need no further look.

    Plan to retain them, the last one up to its `end`, unless they depend on earlier entries that
    are lost, or the plan has newer batches. So damage that a snapshot covers costs nothing.
    """
    partitions: dict[int, RecoveredPartition] = {}
    retained: list[Segment] = []
    dropped: list[Batch] = []
    next_lsn = 0
    for name in names:
        if retained and segment_number(name) != retained[-1].number + 1:
            break
        segment = read_damaged_segment(fs, directory, name)
        if not segment.batches or (next_lsn and segment.first_lsn != next_lsn):
            break
        file = SegmentFile(fs, join(directory, name), segment.salt)
        for position, batch in enumerate(segment.batches):
            try:
                replay(partitions, file, batch)
            except ValueError:
                segment.end = batch.offset
                segment.later = [*segment.batches[position:], *segment.later]
                del segment.batches[position:]
                break
        if not segment.batches:
            break
        next_lsn = segment.batches[-1].lsn + 1
        retained.append(segment)
        dropped = segment.later
        segment.batches = []
        if segment.later:
            break
    marks = [_mark(fs, directory, number, found, plan) for number, found in partitions.items()]
    if None in marks or next_lsn <= plan.next_lsn:
        return len(retained) or 1
    plan.retained, plan.dropped, plan.partitions, plan.next_lsn = (
        retained,
        dropped,
        partitions,
        next_lsn,
    )
    plan.marks = [mark for mark in marks if mark is not None and mark.index]
    plan.next_number = retained[-1].number + 1
    return len(retained)


def _plan_new_log(fs: FileSystem, directory: str, names: list[str], plan: SalvagePlan) -> bool:
    """Plan a log that begins after the newest saved state, or with no data if there is none.

    Return False for saved states without any trace of a log: they may be another kind of node's.
    """
    end_lsn, end_segment = read_durable_end(fs, directory)
    newest = max([end_segment, *map(segment_number, names)])
    if not newest:
        return False
    # After the gap in the numbers, recovery ignores the old segments even if a crash leaves them.
    plan.next_number, plan.next_lsn = newest + 2, end_lsn + 1
    states = [*snapshots(fs, directory, 0), *checkpoints(fs, directory, 0)]
    if states:
        state = max(states, key=lambda name: name.index)
        partition = plan.partitions[0] = RecoveredPartition(0)
        partition.term = state.term
        plan.marks = [SnapshotMark(0, state.index, state.term, restarts=True)]
    return True


def _mark(
    fs: FileSystem, directory: str, number: int, found: RecoveredPartition, plan: SalvagePlan
) -> SnapshotMark | None:
    """Return the record that links a partition to its newest snapshot; index 0: none is needed.

    None means that the log needs a snapshot that does not exist.
    """
    names = [*snapshots(fs, directory, number), *checkpoints(fs, directory, number)]
    names.sort(key=lambda name: name.index)
    has_own = any(name.index == found.snapshot_index for name in names)
    is_unsaved = not names and not plan.needs_file(number, found.snapshot_index)
    if not found.lacks_entries and (has_own or is_unsaved or not found.snapshot_index):
        return SnapshotMark(number, 0, 0, False)
    if not names or names[-1].index < found.base_index:
        return None
    newest = names[-1]
    fits = newest.index == found.base_index or found.term_at(newest.index) == newest.term
    return SnapshotMark(number, newest.index, newest.term, restarts=not fits)


def salvage(fs: FileSystem, directory: str, plan: SalvagePlan) -> None:
    """Carry out a plan; acknowledged writes may be lost.

    The recorded end is removed last. Until then, a server refuses a log that is still too short.
    """
    if not plan.needed:
        return
    for segment in plan.retained:
        file = fs.open(join(directory, segment.name))
        header = SegmentHeader(segment.number, segment.salt, segment.size, segment.first_lsn)
        file.write_at(0, pack_segment_header(header))
        zeros_from = segment.end if segment is plan.retained[-1] else file.size()
        if zeros_from < segment.size:
            file.write_at(zeros_from, bytes(segment.size - zeros_from))
        file.datasync()
        file.close()
    if not plan.retained:
        _add_segment(fs, directory, plan)
        fs.sync_directory(directory)
    for name in plan.removed:
        fs.remove(join(directory, name))
    if plan.retained and plan.marks:
        _add_segment(fs, directory, plan)
    fs.sync_directory(directory)
    remove_durable_end(fs, directory)
    write_identity(fs, directory)  # syncs the directory


def _add_segment(fs: FileSystem, directory: str, plan: SalvagePlan) -> None:
    """Write a segment with a checkpoint, and the snapshots that the log now relies on."""
    records = [
        record
        for number, partition in plan.partitions.items()
        for record in LoggedPartition(number, partition).checkpoint()
    ]
    for mark in plan.marks:
        kind = RESTART if mark.restarts else SNAPSHOT
        records.append(SNAPSHOT_BODY.pack(kind, mark.partition, mark.index, mark.term))
    size = plan.retained[-1].size if plan.retained else _NEW_LOG_BYTES
    salt = fs.random_salt()
    batch = pack_batch(FIRST_BATCH_AT, salt, plan.next_lsn, 0, records, len(records))
    size = max(size, FIRST_BATCH_AT + len(batch))
    header = SegmentHeader(plan.next_number, salt, size, plan.next_lsn)
    path = join(directory, segment_name(header.number))
    file = fs.open(path + ".new", create=True)
    file.write_at(0, bytes(size))
    file.write_at(0, pack_segment_header(header))
    file.write_at(FIRST_BATCH_AT, batch)
    file.datasync()
    file.close()
    fs.rename(path + ".new", path)
