"""The part of a partition's history that a source holds: a base state and the entries after it."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from respkv.base.entry import COMMANDS, VOID, Entry
from respkv.data.keyspace.snapshots.chunk_format import read_clock_offset, read_header

_CLOCK_COMMAND: Final = b"*2\r\n$12\r\nRESPKV.CLOCK\r\n"  # always an entry of its own
_SPLIT_STEP: Final = re.compile(rb"\*\d+\r\n\$12\r\nRESPKV\.SPLIT\r\n\$\d\r\n(BEGIN|FINISH)")  # too


class Position(NamedTuple):
    """A log entry's index, term and log time. Together they also identify its history."""

    entry: int = 0
    term: int = 0
    time_ms: int = 0


SPLIT_OFF: Final = Position(1, 1, 0)  # a child's log begins after it; its parent's has the time


def position_of(entry: Entry) -> Position:
    """Return an entry's position."""
    return Position(entry.index, entry.term, entry.time_ms)


def changes_clock(entry: Entry) -> bool:
    """Return whether an entry sets a new offset between log time and Unix time."""
    return entry.kind == COMMANDS and entry.payload.startswith(_CLOCK_COMMAND)


def split_step(entry: Entry) -> bytes:
    """Return BEGIN or FINISH if an entry is that step of a split, or else nothing."""
    match = _SPLIT_STEP.match(entry.payload) if entry.kind == COMMANDS else None
    return match[1] if match else b""


@dataclass
class LogRange:
    """A snapshot at `base` (index 0: the empty state), and the entries after it up to `last`.

    Times are log time. From `exact_from_ms` on, Unix time is log time plus `offset_ms`.
    """

    base: Position = field(default_factory=Position)
    last: Position = field(default_factory=Position)
    offset_ms: int = 0
    exact_from_ms: int = 0  # the time of the snapshot or of the last clock change; 0: neither
    first_ms: int = 0  # the time of the first entry that has one
    voids: list[int] = field(default_factory=list)  # poison entries, which no replica applied

    def add_snapshot_chunk(self, index: int, term: int, chunk: bytes, number: int) -> None:
        """Note chunk `number`, from 0, of the snapshot at (index, term). Only two matter."""
        if number == 0:
            self.exact_from_ms = read_header(chunk)[0]
            self.base = self.last = Position(index, term, self.exact_from_ms)
        elif number == 1 and chunk[:1] == b"O":
            self.offset_ms = read_clock_offset(chunk)

    def add_entries(self, entries: Iterable[Entry]) -> None:
        """Note the entries that follow `last`."""
        entry = None
        for entry in entries:
            self.first_ms = self.first_ms or entry.time_ms
            if entry.kind == VOID:
                self.voids.append(int(entry.payload))
            elif changes_clock(entry):
                self.offset_ms, self.exact_from_ms = int(entry.payload.split()[-1]), entry.time_ms
        if entry is not None:
            self.last = position_of(entry)

    def to_unix_ms(self, log_ms: int) -> int:
        """Return a log time as Unix time."""
        return log_ms + self.offset_ms


def start_of(ranges: Iterable[LogRange], end_ms: int) -> int:
    """Return the earliest Unix time to which all partitions can be restored; `end_ms` if unknown."""
    ranges = list(ranges)
    bounds = [each.to_unix_ms(each.exact_from_ms) for each in ranges if each.exact_from_ms]
    firsts = [each.to_unix_ms(each.first_ms) for each in ranges if each.first_ms]
    return max(bounds, default=min([*firsts, end_ms]))
