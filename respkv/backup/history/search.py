"""`respkv backup log`: finds writes by time, command and key."""

import heapq
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from respkv.backup.history.flushes import each_flush_once
from respkv.backup.history.source import History, PartitionHistory
from respkv.backup.history.writes import DROP_INDEX, FLUSHES, IMPORT, POPULATE, Write, writes_in
from respkv.commands.common.glob import Matcher

_CHANGE_ANY_KEY: Final = (*FLUSHES, b"SWAPDB", IMPORT, POPULATE)


@dataclass
class Query:
    """What a write must satisfy; None or an empty set allows everything. Times are Unix time."""

    since_ms: int | None
    until_ms: int | None
    commands: frozenset[bytes]  # in upper case
    key_matches: Matcher | None

    def accepts(self, write: Write) -> bool:
        """Return whether a write has a wanted command and may have changed a wanted key."""
        names = (IMPORT, *FLUSHES) if write.name == IMPORT else (write.name,)  # a source's flush
        if self.commands and self.commands.isdisjoint(names):
            return False
        if self.key_matches is None or write.name in _CHANGE_ANY_KEY:
            return True
        return any(map(self.key_matches, write.named_keys()))


def find_writes(histories: Iterable[History], query: Query) -> Iterator[Write]:
    """Yield the matching writes of each history by time, each once though histories overlap."""
    seen: dict[int, tuple[int, int]] = {}  # by partition: the last time and index of earlier ones
    for history in histories:
        found = [
            _writes_of(each, query, seen.get(each.number, (0, 0))) for each in history.partitions
        ]
        yield from _each_drop_once(each_flush_once(heapq.merge(*found)))
        for partition in history.partitions:
            last = partition.log_range.last
            seen[partition.number] = last.time_ms, last.entry


def _writes_of(partition: PartitionHistory, query: Query, seen: tuple[int, int]) -> Iterator[Write]:
    for entry in partition.entries():
        time_ms = partition.log_range.to_unix_ms(entry.time_ms)
        if query.until_ms is not None and time_ms > query.until_ms:
            return
        if (entry.time_ms, entry.index) > seen and time_ms >= (query.since_ms or 0):
            yield from filter(query.accepts, writes_in(partition, entry))


def _each_drop_once(writes: Iterable[Write]) -> Iterator[Write]:
    """Omit the end of an FT.DROPINDEX DD: before that, the documents are gone already."""
    dropping: set[bytes] = set()
    for write in writes:
        if write.name == DROP_INDEX and write.argv[2:]:
            dropping.add(write.argv[1])
        elif write.name == DROP_INDEX and write.argv[1] in dropping:
            dropping.remove(write.argv[1])
            continue
        yield write
