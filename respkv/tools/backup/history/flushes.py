"""Finds the entries of one FLUSHALL or FLUSHDB in cluster mode, where each partition logs its own.

Nothing in the log links them, so they are matched by order and time. Cluster clients also send the
command to every node, and each node flushes all partitions: one call may be several flushes.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from respkv.tools.backup.history.source import History, PartitionHistory
from respkv.tools.backup.history.writes import FLUSHES, Write, writes_in

FAN_OUT_MS: Final = 5_000  # a flush reaches all partitions within this time, or its client fails
REPEAT_MS: Final = 1_000  # flushes that are this close, with no write between them, count as one


class _Flush(NamedTuple):
    write: Write
    is_repeat: bool  # the partition's previous write was a flush, at most `REPEAT_MS` before


def entries_of_flush(history: History, flush: Write) -> tuple[dict[int, Write], Write | None]:
    """Return each partition's entry for a flush, and a flush just before it, if there is one.

    If the flush found all partitions just flushed, the entries are those of that earlier flush. A
    child has no entry for a flush that precedes its split.
    """
    nearby: dict[int, list[_Flush]] = {}
    by_number = {each.number: each for each in history.partitions}
    for number, each in by_number.items():
        nearby[number] = _flushes_near(each, flush.time_ms)
        if each.is_inherited:
            parent = by_number[history.layout.parent_of(number)]
            nearby[number][:0] = [
                found
                for found in nearby[parent.number]
                if precedes_split(found.write, parent, number)
            ]
    own = nearby[flush.id.partition]
    rank = [each.write for each in own].index(flush)
    chosen = {
        number: rank if len(found) == len(own) else _nearest(found, flush.time_ms)
        for number, found in nearby.items()
        if found
    }
    while all([nearby[number][at].is_repeat for number, at in chosen.items()]):
        chosen = {number: at - 1 for number, at in chosen.items()}
    rank = chosen[flush.id.partition]
    writes = sorted([nearby[number][at].write for number, at in chosen.items()], reverse=True)
    entries = {write.id.partition: write for write in writes}
    return entries, own[rank - 1].write if rank else None


def precedes_split(write: Write, parent: PartitionHistory, child: int) -> bool:
    """Return whether a write of a partition, or of its ancestors, came before it split off a child."""
    if write.id.partition != parent.number or child not in parent.splits:
        return True
    return write.id.entry < parent.splits[child]


def _nearest(flushes: list[_Flush], time_ms: int) -> int:
    return min(range(len(flushes)), key=lambda at: abs(flushes[at].write.time_ms - time_ms))


def _flushes_near(partition: PartitionHistory, time_ms: int) -> list[_Flush]:
    found, flushed_ms = [], 0  # the time of the previous write, if that was a flush
    for entry in partition.entries():
        distance_ms = partition.log_range.to_unix_ms(entry.time_ms) - time_ms
        if distance_ms > FAN_OUT_MS:
            break
        for write in writes_in(partition, entry) if distance_ms >= -FAN_OUT_MS else ():
            if write.name in FLUSHES:
                found.append(_Flush(write, write.time_ms - flushed_ms <= REPEAT_MS))
            flushed_ms = write.time_ms if write.name in FLUSHES else 0
    return found


def each_flush_once(writes: Iterable[Write]) -> Iterator[Write]:
    """Yield writes that are ordered by time, but only the first entry of each flush."""
    counts: Counter[int] = Counter()  # of recent flushes by partition; their entries may interleave
    shown = began_ms = 0
    for write in writes:
        if write.name in FLUSHES:
            if write.time_ms - began_ms > FAN_OUT_MS:
                counts, shown = Counter(), 0
            counts[write.id.partition] += 1
            if counts[write.id.partition] <= shown:
                continue
            shown, began_ms = shown + 1, write.time_ms
        yield write
