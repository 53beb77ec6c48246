"""`respkv backup log`: finds writes by time, user, command and key."""

import heapq
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from respkv.base.entry import Entry
from respkv.data.commands.common.glob import Matcher
from respkv.tools.backup.history.flushes import FAN_OUT_MS, each_flush_once
from respkv.tools.backup.history.source import History, PartitionHistory
from respkv.tools.backup.history.writes import (
    DROP_INDEX,
    FLUSHES,
    IMPORT,
    POPULATE,
    Write,
    writes_in,
)

_CHANGE_ANY_KEY: Final = (*FLUSHES, b"SWAPDB", IMPORT, POPULATE)


@dataclass
class Query:
    """What a write must satisfy; None or an empty set allows everything. Times are Unix time."""

    since_ms: int | None
    until_ms: int | None
    commands: frozenset[bytes]  # in upper case
    key_matches: Matcher | None
    users: frozenset[bytes]

    def overlaps(self, history: History) -> bool:
        """Return whether a history has a part of the period."""
        is_late = self.until_ms is not None and history.start_ms > self.until_ms
        return not is_late and history.end_ms >= (self.since_ms or 0)

    def accepts(self, write: Write) -> bool:
        """Return whether a write has a wanted command and may have changed a wanted key."""
        names = (IMPORT, *FLUSHES) if write.name == IMPORT else (write.name,)  # a source's flush
        if self.commands and self.commands.isdisjoint(names):
            return False
        if self.key_matches is None or write.name in _CHANGE_ANY_KEY:
            return True
        return any(map(self.key_matches, write.named_keys()))


class Search:
    """Searches histories in turn, and finds each write once although they overlap."""

    def __init__(self, query: Query) -> None:
        self.query = query
        self.unjudged = 0  # anonymous writes that only the filter by user has left out
        self._seen: dict[int, tuple[int, int]] = {}  # by partition: the last time and index

    def writes(self, history: History) -> Iterator[Write]:
        """Yield the matching writes by time. Call `finish` before the next history."""
        found = heapq.merge(*map(self._writes_of, history.partitions))
        return filter(self._has_user, _each_drop_once(each_flush_once(found)))

    def finish(self, history: History) -> None:
        """Leave a history's entries out from now on."""
        for partition in history.partitions:
            last = partition.log_range.last
            self._seen[partition.number] = last.time_ms, last.entry

    def accepts(self, write: Write) -> bool:
        """Return whether a write of an entry that the search `covers` matches."""
        return self.query.accepts(write) and self._has_user(write)

    def covers(self, partition: PartitionHistory, entry: Entry) -> bool:
        """Return whether an entry is in the period, and in no finished history."""
        query, time_ms = self.query, partition.log_range.to_unix_ms(entry.time_ms)
        is_new = (entry.time_ms, entry.index) > self._seen.get(partition.number, (0, 0))
        return is_new and (query.since_ms or 0) <= time_ms <= (query.until_ms or time_ms)

    def _writes_of(self, partition: PartitionHistory) -> Iterator[Write]:
        until_ms = self.query.until_ms
        for entry in partition.entries():
            if until_ms is not None and partition.log_range.to_unix_ms(entry.time_ms) > until_ms:
                return
            if self.covers(partition, entry):
                yield from filter(self.query.accepts, writes_in(partition, entry))

    def _has_user(self, write: Write) -> bool:
        users = self.query.users
        self.unjudged += bool(users) and write.is_anonymous
        return not users or write.user in users


def _each_drop_once(writes: Iterable[Write]) -> Iterator[Write]:
    """Yield only where FT.DROPINDEX DD first begins in any partition: later, documents are gone."""
    dropping: dict[bytes, Write] = {}
    for write in writes:
        first = dropping.get(write.argv[1]) if write.name == DROP_INDEX else None
        if first is not None and not write.argv[2:]:
            del dropping[write.argv[1]]
            continue
        is_elsewhere = first is not None and first.id.partition != write.id.partition
        if first is not None and is_elsewhere and write.time_ms - first.time_ms <= FAN_OUT_MS:
            continue
        if write.name == DROP_INDEX and write.argv[2:]:
            dropping[write.argv[1]] = write
        yield write
