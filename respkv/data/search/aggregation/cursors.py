"""Cursors: the results of aggregations, which one node hands out in parts."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from respkv.base.clock import Clock, Rng
from respkv.base.errors import CommandError
from respkv.base.steps import Steps
from respkv.data.search.aggregation.rows import HELD_BYTES_MAX, Held
from respkv.data.search.arguments import invalid
from respkv.data.wire.reply import Reply

CURSORS_MAX: Final = 128  # of one index
NOT_FOUND: Final = (
    b"Cursor not found: it has ended or expired, or belongs to another node. Run FT.AGGREGATE again"
)


@dataclass
class Output:
    """The rows that a pipeline has finished, and no client has read."""

    rows: deque[Reply] = field(default_factory=deque)
    sizes: deque[int] = field(default_factory=deque)
    held: Held = field(default_factory=Held)

    def add(self, row: Reply, size: int) -> None:
        self.held.add(size)
        self.rows.append(row)
        self.sizes.append(size)

    def size_of(self, count: int) -> int:
        return sum(islice(self.sizes, min(count, len(self.sizes))))

    def take(self, count: int) -> list[Reply]:
        taken = range(min(count, len(self.rows)))
        self.held.size -= sum([self.sizes.popleft() for _ in taken])
        return [self.rows.popleft() for _ in taken]


@dataclass
class Cursor:
    output: Output
    pipeline: Steps[None] | None  # adds the remaining rows to `output`
    pipeline_bytes: int
    total: int
    count: int
    idle_ms: int
    number: int = 0
    expires_ms: int = 0
    has_failed: bool = False

    def size(self) -> int:
        return self.output.held.size + (self.pipeline_bytes if self.pipeline else 0)


class Cursors:
    """Those of one index. IDs are random, so that another node never knows a lost one."""

    def __init__(
        self, clock: Clock, rng: Rng, fits: Callable[[int], bool] = lambda _: True
    ) -> None:
        self._clock, self._rng, self._fits = clock, rng, fits
        self._by_id: dict[int, Cursor] = {}

    def __len__(self) -> int:
        return len(self._by_id)

    def expire(self) -> None:
        if self._by_id:
            now_ms = self._clock.monotonic_ms()
            self._by_id = {
                at: each for at, each in self._by_id.items() if each.expires_ms >= now_ms
            }

    def keep(self, cursor: Cursor) -> int:
        """Add or renew a cursor. Return its ID, or 0 if it has no rows left."""
        if not cursor.output.rows:
            self.remove(cursor)
            return 0
        if not cursor.number:
            size = sum([each.size() for each in self._by_id.values()], cursor.size())
            if len(self) >= CURSORS_MAX or size > HELD_BYTES_MAX:
                raise invalid("this index has too many open cursors; end some with FT.CURSOR DEL")
            if self._by_id and not self._fits(size):
                raise invalid("open cursors fill the memory limit; end some with FT.CURSOR DEL")
            cursor.number = 1 + self._rng.below(2**53 - 1)  # JavaScript has no larger integers
            self._by_id[cursor.number] = cursor
        self.renew(cursor)
        return cursor.number

    def renew(self, cursor: Cursor) -> None:
        cursor.expires_ms = self._clock.monotonic_ms() + cursor.idle_ms

    def find(self, number: int) -> Cursor:
        self.expire()
        if number not in self._by_id:
            raise CommandError(NOT_FOUND)
        return self._by_id[number]

    def remove(self, cursor: Cursor) -> None:
        self._by_id.pop(cursor.number, None)
