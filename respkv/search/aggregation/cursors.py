"""Cursors: the finished results of aggregations, which one node hands out in parts."""

from dataclasses import dataclass
from typing import Final

from respkv.clock import Clock, Rng
from respkv.errors import CommandError
from respkv.search.aggregation.rows import HELD_BYTES_MAX
from respkv.search.arguments import invalid
from respkv.wire.reply import Reply

CURSORS_MAX: Final = 128  # of one index
NOT_FOUND: Final = (
    b"Cursor not found: it has ended or expired, or belongs to another node. Run FT.AGGREGATE again"
)


@dataclass
class Cursor:
    rows: list[Reply]  # in reverse order
    total: int
    size: int
    count: int
    idle_ms: int
    expires_ms: int = 0


class Cursors:
    """Those of one index. IDs are random, so that another node never knows a lost one."""

    def __init__(self, clock: Clock, rng: Rng) -> None:
        self._clock, self._rng = clock, rng
        self._by_id: dict[int, Cursor] = {}

    def __len__(self) -> int:
        return len(self._by_id)

    def expire(self) -> None:
        if self._by_id:
            now_ms = self._clock.monotonic_ms()
            self._by_id = {
                at: each for at, each in self._by_id.items() if each.expires_ms >= now_ms
            }

    def keep(self, cursor: Cursor, number: int = 0) -> int:
        """Return the cursor's ID, or 0 if it has no rows left."""
        if not cursor.rows:
            return 0
        size = sum([each.size for each in self._by_id.values()], cursor.size)
        if not number and (len(self) >= CURSORS_MAX or size > HELD_BYTES_MAX):
            raise invalid("this index has too many open cursors; end some with FT.CURSOR DEL")
        number = number or 1 + self._rng.below(2**53 - 1)  # JavaScript has no larger integers
        cursor.expires_ms = self._clock.monotonic_ms() + cursor.idle_ms
        self._by_id[number] = cursor
        return number

    def take(self, number: int) -> Cursor:
        """Remove a cursor, and return it."""
        self.expire()
        if number not in self._by_id:
            raise CommandError(NOT_FOUND)
        return self._by_id.pop(number)
