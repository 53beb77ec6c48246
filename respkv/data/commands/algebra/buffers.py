"""Holds the result of a long read in about the size of its reply, without an object for each row."""

import marshal
from collections.abc import Iterator
from heapq import merge
from itertools import islice
from typing import Any, Final

from respkv.base.errors import DoesNotFit
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import PIECE_BYTES

FORMAT: Final = 2  # of `marshal`; later ones search for repeated objects
RUN_ROWS: Final = 4_096  # sorting and packing them takes a few milliseconds
RUN_BYTES: Final = 2 << 20
RUN_BLOCKS: Final = 128  # a merge has one block of each run unpacked
MERGED_AT_ONCE: Final = 512
CHECKED_BYTES: Final = 1 << 20
ADVICE: Final = b"Use its STORE variant and read the result in parts"

Row = tuple[Any, ...]


class GrowthGuard:
    """Ends a read whose growing result approaches the memory limit, if it may still be refused."""

    def __init__(self, keyspace: Keyspace) -> None:
        must_finish = keyspace.context.applying or keyspace.context.must_finish
        self._budget = None if must_finish else keyspace.node.memory_budget

    def check(self, before_bytes: int, held_bytes: int) -> None:
        """Raise `DoesNotFit` unless a result that has grown could grow by another half."""
        if self._budget and held_bytes // CHECKED_BYTES > before_bytes // CHECKED_BYTES:
            more = held_bytes // 2
            if more > (free := self._budget.command_room_bytes(more)):
                raise DoesNotFit(b"the command", held_bytes + more, held_bytes + free, ADVICE)


class Blocks:
    """A queue of packed lists."""

    def __init__(self) -> None:
        self.count = 0  # of the items
        self.size = 0  # of all blocks that were added
        self._blocks: list[bytes] = []
        self._next = 0

    def add(self, items: list[Any]) -> None:
        """Append a list, unless it is empty."""
        if items:
            self._blocks.append(marshal.dumps(items, FORMAT))
            self.count += len(items)
            self.size += len(self._blocks[-1])

    def take(self) -> list[Any]:
        """Remove and return the first list."""
        items: list[Any] = marshal.loads(self._blocks[self._next])
        self._blocks[self._next] = b""
        self._next += 1
        self.count -= len(items)
        return items

    def draining(self) -> Iterator[Any]:
        """Remove the items one by one."""
        while self.count:
            yield from self.take()


class SortedRows:
    """A merge sort of tuples, each with a member at `member_at`."""

    def __init__(self, member_at: int, guard: GrowthGuard) -> None:
        self.count = 0
        self._member_at = member_at
        self._guard = guard
        self._runs_bytes = 0
        self._runs: list[Blocks] = []
        self._rows: list[Row] = []
        self._rows_bytes = 0
        self._total_bytes = 0

    def add(self, rows: list[Row]) -> None:
        """Add some thousands of rows at most."""
        at = self._member_at
        size = sum([len(row[at]) for row in rows])
        self.count += len(rows)
        self._rows += rows
        self._rows_bytes += size
        self._total_bytes += size
        if len(self._rows) >= RUN_ROWS or self._rows_bytes >= RUN_BYTES:
            self._rows.sort()
            run, step = Blocks(), len(self._rows) // RUN_BLOCKS + 1
            for start in range(0, len(self._rows), step):
                run.add(self._rows[start : start + step])
            self._runs.append(run)
            self._guard.check(self._runs_bytes, self._runs_bytes + run.size)
            self._runs_bytes += run.size
            self._rows, self._rows_bytes = [], 0

    def parts(self) -> Iterator[list[Row]]:
        """Remove the rows in ascending order."""
        merged = merge(sorted(self._rows), *[run.draining() for run in self._runs])
        step = min(PIECE_BYTES * self.count // (self._total_bytes + 1) + 1, MERGED_AT_ONCE)
        while rows := list(islice(merged, step)):
            yield rows
