"""A cut: the point in each partition's log up to which a restore replays."""

from dataclasses import dataclass, field

from respkv.tools.backup.errors import OutOfRange
from respkv.tools.backup.history.flushes import FAN_OUT_MS, entries_of_flush, precedes_split
from respkv.tools.backup.history.source import History
from respkv.tools.backup.history.writes import FLUSHES, Write, WriteId, writes_in
from respkv.tools.backup.times import format_time


@dataclass
class Cut:
    """Each partition is replayed up to `time_ms` (Unix), unless `before` has a write of it.

    With `has_every_write`, all entries are replayed, and `time_ms` is the time of the last.
    """

    time_ms: int
    description: str
    before: dict[int, WriteId] = field(default_factory=dict)  # by partition
    has_every_write: bool = False


def cut_at(history: History, time_ms: int) -> Cut:
    """Return the cut at a Unix time.

    Raises:
        OutOfRange: the history does not hold that time.
    """
    if not history.start_ms <= time_ms <= history.end_ms:
        raise outside(history.origin, time_ms, [(history.start_ms, history.end_ms)])
    return Cut(time_ms, f"the state at {format_time(time_ms)}")


def outside(origin: str, time_ms: int, ranges: list[tuple[int, int]]) -> OutOfRange:
    """Return the error for a time that is in none of the ranges."""
    shown = " and ".join([f"{format_time(start)} to {format_time(end)}" for start, end in ranges])
    return OutOfRange(
        f"{format_time(time_ms)} is outside the stored range: {origin} holds {shown}. Choose such a "
        "time, or omit --at for the latest state"
    )


def cut_at_end(history: History) -> Cut:
    """Return the cut after the last entry of each partition."""
    ranges = [each.log_range for each in history.partitions]
    time_ms = max([history.end_ms, *[each.to_unix_ms(each.last.time_ms) for each in ranges]])
    return Cut(time_ms, f"every stored write, up to {format_time(time_ms)}", has_every_write=True)


def cut_before(history: History, write_id: WriteId) -> Cut:
    """Return the cut just before a write.

    Other partitions are cut by time. For a flush, which is one entry in each partition, they are
    cut before their own entry, so that no earlier write is lost whatever their clocks showed.

    Raises:
        OutOfRange: the history lacks the write, or some partition's state before it.
    """
    write = _find(history, write_id)
    writes, margin_ms = {write_id.partition: write}, 0
    if write.name in FLUSHES and not _was_only_partition(history, write):
        writes, earlier = entries_of_flush(history, write)
        write, margin_ms = writes[write_id.partition], FAN_OUT_MS
        if write.id != write_id:
            history.warnings.append(
                f"{write_id} only repeated an earlier flush, so the state is that before both."
            )
        if earlier is not None:
            history.warnings.append(
                f"Another flush came {write.time_ms - earlier.time_ms} ms earlier, and cluster "
                f"clients send one to each node. To undo both, use --before {earlier.id}."
            )
    name, time = write.name.decode(errors="replace"), format_time(write.time_ms)
    before = {number: each.id for number, each in writes.items()}
    cut = Cut(write.time_ms - 1, f"the state before {name} {write.id} at {time}", before)
    for partition in history.partitions:
        log_range = partition.log_range
        snapshot_ms = log_range.to_unix_ms(log_range.base.time_ms)
        is_replaced = log_range.base.time_ms and snapshot_ms > cut.time_ms - margin_ms
        if is_replaced and partition.number not in before:
            raise OutOfRange(
                f"{history.origin} lacks the state of partition {partition.number} before "
                f"{write_id}: a snapshot has replaced that part of its log. Use an earlier backup"
            )
    return cut


def _was_only_partition(history: History, write: Write) -> bool:
    if history.layout.initial > 1 or write.id.partition:
        return False
    first, *children = history.partitions
    return not children or (children[0].is_inherited and precedes_split(write, first, 1))


def _find(history: History, write_id: WriteId) -> Write:
    for partition in history.partitions:
        if partition.number == write_id.partition:
            entry = next(
                (each for each in partition.entries() if each.index == write_id.entry), None
            )
            for write in writes_in(partition, entry) if entry else ():
                if write.id == write_id:
                    return write
    raise unknown_write(history.origin, write_id)


def unknown_write(origin: str, write_id: WriteId) -> OutOfRange:
    """Return the error for an ID that the history lacks."""
    return OutOfRange(f"{origin} has no write {write_id}; find the ID with respkv backup log")


def exactness(history: History, cut: Cut) -> str:
    """Return a sentence on how exact a cut is across partitions."""
    if history.layout.count == 1:
        return "The cut is exact: there is one partition."
    if len(cut.before) > 1:
        return (
            "Each partition is cut just before its own entry for this command, so it has every "
            "key that the command removed."
        )
    if cut.has_every_write:
        return "Each partition is exact up to its own last write; they may end at different times."
    bound = "the difference between the nodes' clocks"
    if history.skew_ms is not None:
        bound = f"{history.skew_ms + 1} ms"
    return (
        f"Each partition is cut exactly. Across partitions, the cut is exact to within {bound}: of "
        "two writes that were closer than that, it may have only the later one."
    )
