"""Key expiration for one database: deadlines by key position, and time buckets for the sweep.

A bucket holds the keys whose deadlines fall into one window of 1,024 ms. It is swept once the
entire window has passed, newest entry first. A sweep therefore costs the same per key, however
often deadlines were moved. A heap of (deadline, key) would retain each superseded deadline until
its old time came, and one sweep could meet all of them.

Each key position has a record of 16 bytes: the deadline, and two links that make its bucket a
linked list. A dict of deadlines and a dict for each bucket would take 120 bytes a key, and 64
more for the copy of the key that EXPIRE brings.
"""

from collections.abc import Sequence
from heapq import heapify, heappop, heappush
from typing import Final

from respkv.clock import Rng
from respkv.keyspace.key_index import KeyIndex
from respkv.keyspace.word_array import WordArray

WINDOW_BITS: Final = 10
STALE_WINDOWS_MAX: Final = 4_096
DUE_MAX: Final = 16_384  # keys; indexing this many stops one lookup for 2 ms

# The words of a record. The first two hold the deadline plus one, so that 0 means none.
LOW: Final = 0
HIGH: Final = 1
BEFORE: Final = 2
AFTER: Final = 3
RECORD_WORDS: Final = 4
WORD_BITS: Final = 32
WORD_MASK: Final = (1 << WORD_BITS) - 1


class Bucket:
    """The positions that entered a window first and last; their outward links are undefined."""

    __slots__ = ("count", "first", "last")

    def __init__(self, position: int) -> None:
        self.first = position
        self.last = position
        self.count = 1


class Deadlines:
    """Absolute deadlines in log time; the order in a bucket is part of the state.

    Lookups must not pay for finding a key's position. They ask `if_due`, which consults a small
    dict: `_due` has every key whose window is at most `_due_window`. That dict is node-local.
    """

    def __init__(self, positions: KeyIndex) -> None:
        self.count = 0
        self._positions = positions
        self._records = WordArray()
        self._buckets: dict[int, Bucket] = {}
        self._windows: list[int] = []  # heap of bucket numbers; may include emptied buckets
        self._due: dict[bytes, int] = {}
        self._due_window = -1

    # --- by key ------------------------------------------------------------------------------

    def get(self, key: bytes) -> int | None:
        """Return the deadline of `key`, None if it has none or does not exist."""
        position = self._positions.position(key) if self.count else -1
        deadline_ms = -1 if position < 0 else self.at(position)
        return None if deadline_ms < 0 else deadline_ms

    def if_due(self, key: bytes, now_ms: int) -> int:
        """Return the deadline of `key` if it is before `now_ms`; otherwise that or -1."""
        window = now_ms >> WINDOW_BITS
        if window > self._due_window and not self._advance(window):
            deadline_ms = self.get(key)
            return -1 if deadline_ms is None else deadline_ms
        return self._due.get(key, -1) if self._due else -1

    def unexpired(self, keys: list[bytes], now_ms: int) -> list[bytes]:
        """Return the keys whose deadlines are not before `now_ms`; possibly the same list."""
        if not self.count:
            return keys
        return [key for key in keys if not 0 <= self.if_due(key, now_ms) < now_ms]

    def set(self, key: bytes, deadline_ms: int) -> None:
        """Give an existing key a deadline, or move the one it has, to the end of its bucket."""
        position = self._positions.position(key)
        old_ms = self.at(position)
        if old_ms >= 0:
            window = deadline_ms >> WINDOW_BITS
            is_same_bucket = window == old_ms >> WINDOW_BITS
            if (
                is_same_bucket
                and window > self._due_window
                and self._buckets[window].last == position
            ):
                self._write(position, deadline_ms)
                return
            self._unlink(key, position, old_ms)
        self._link(key, position, deadline_ms)

    def remove(self, key: bytes) -> bool:
        """Forget the deadline of `key`; return whether it had one."""
        position = self._positions.position(key) if self.count else -1
        return position >= 0 and self._clear(key, position)

    # --- by position -------------------------------------------------------------------------

    def at(self, position: int) -> int:
        """Return the deadline of the key at a position, -1 if it has none."""
        records, record = self._records, RECORD_WORDS * position
        if not records.has(record):
            return -1
        return (records.get(record + HIGH) << WORD_BITS | records.get(record + LOW)) - 1

    def restore(self, positions: Sequence[int], deadlines_ms: Sequence[int]) -> None:
        """Add deadlines for keys that have none, in the order that `in_order` returned."""
        keys = self._positions.keys
        for position, deadline_ms in zip(positions, deadlines_ms, strict=True):
            self._link(keys[position], position, deadline_ms)

    def key_removed(self, key: bytes, position: int) -> None:
        """Follow `KeyIndex.remove`, which has moved the last key to the position of `key`."""
        self._clear(key, position)
        last = len(self._positions.keys)
        if last != position:
            self._move(last, position)
        self._records.truncate(RECORD_WORDS * last)

    def in_order(self) -> list[int]:
        """Return the positions in an order that rebuilds equal buckets in `restore`."""
        ordered: list[int] = []
        for window in sorted(self._buckets):
            ordered += self._first_positions(self._buckets[window], self.count)
        return ordered

    # --- by bucket ---------------------------------------------------------------------------

    def first_window(self) -> int:
        """Return the number of the earliest bucket, -1 when there is no deadline."""
        windows = self._windows
        while windows:
            if windows[0] in self._buckets:
                return windows[0]
            heappop(windows)
        return -1

    def last_key(self, window: int) -> bytes | None:
        """Return the key that entered this bucket last, None if there is no such bucket."""
        bucket = self._buckets.get(window)
        return None if bucket is None else self._positions.keys[bucket.last]

    def just_expired(self, now_ms: int, count: int) -> list[bytes]:
        """Return at most `count` keys that have expired in the current window.

        Only the `DUE_MAX` oldest deadlines are examined. With equal TTLs they pass first.
        """
        window = now_ms >> WINDOW_BITS
        bucket = self._buckets.get(window)
        found: list[bytes] = []
        if bucket is None:
            return found
        position = bucket.first
        for _ in range(min(bucket.count, DUE_MAX)):
            if len(found) >= count:
                break
            if self.at(position) < now_ms:
                found.append(self._positions.keys[position])
            position = self._records.get(RECORD_WORDS * position + AFTER)
        return found

    def buckets(self) -> int:
        """Return the number of buckets."""
        return len(self._buckets)

    def earliest(self, count: int) -> list[bytes]:
        """Return `count` keys of the earliest buckets, or all keys if there are fewer."""
        found: list[bytes] = []
        windows = self._windows
        # Read the heap's smallest numbers without popping: a child is never below its parent.
        frontier = [(windows[0], 0)] if windows else []
        seen = -1
        while frontier and len(found) < count:
            window, at = heappop(frontier)
            for child in (2 * at + 1, 2 * at + 2):
                if child < len(windows):
                    heappush(frontier, (windows[child], child))
            if window != seen and window in self._buckets:
                found += self._first_keys(self._buckets[window], count - len(found))
            seen = window
        return found

    def sample(self, count: int, from_each: int, rng: Rng) -> list[bytes]:
        """Return about `count` keys from random buckets, at most `from_each` of one bucket."""
        found: list[bytes] = []
        windows = self._windows
        for _ in range(count):
            if not windows or len(found) >= count:
                break
            bucket = self._buckets.get(windows[rng.below(len(windows))])
            if bucket is not None:
                found += self._first_keys(bucket, from_each)
        return found

    def free_some(self, count: int) -> int:
        """Drop at most `count` objects and return how many; afterwards no key has a deadline."""
        self.count = 0
        for freed in range(count):
            if self._buckets:
                self._buckets.popitem()
            elif self._due:
                self._due.popitem()
            elif self._windows:
                self._windows.pop()
            else:
                return freed + self._records.free_some(count - freed)
        return count

    def _first_positions(self, bucket: Bucket, count: int) -> list[int]:
        found: list[int] = []
        position = bucket.first
        for _ in range(min(count, bucket.count)):
            found.append(position)
            position = self._records.get(RECORD_WORDS * position + AFTER)
        return found

    def _first_keys(self, bucket: Bucket, count: int) -> list[bytes]:
        keys = self._positions.keys
        return [keys[position] for position in self._first_positions(bucket, count)]

    def _advance(self, wanted: int) -> bool:
        """Extend `_due` by at most one bucket; return whether it now covers the window `wanted`."""
        window = max(self._due_window + 1, self.first_window())
        if window > wanted or not self.count:
            self._due_window = wanted
            return True
        bucket = self._buckets.get(window)
        if bucket is not None:
            if len(self._due) + bucket.count > DUE_MAX:
                return False
            keys = self._positions.keys
            for position in self._first_positions(bucket, bucket.count):
                self._due[keys[position]] = self.at(position)
        self._due_window = window
        return window == wanted

    # --- records -----------------------------------------------------------------------------

    def _link(self, key: bytes, position: int, deadline_ms: int) -> None:
        """Record a deadline, and append its position to its bucket."""
        self._write(position, deadline_ms)
        self.count += 1
        window = deadline_ms >> WINDOW_BITS
        if window <= self._due_window:
            self._due[key] = deadline_ms
        bucket = self._buckets.get(window)
        if bucket is not None:
            self._join(bucket.last, position)
            bucket.last = position
            bucket.count += 1
            return
        self._buckets[window] = Bucket(position)
        heappush(self._windows, window)
        if len(self._windows) > 2 * len(self._buckets) + STALE_WINDOWS_MAX:
            self._windows = list(self._buckets)
            heapify(self._windows)

    def _unlink(self, key: bytes, position: int, deadline_ms: int) -> None:
        """Take a position out of its bucket; the caller overwrites its deadline."""
        self.count -= 1
        window = deadline_ms >> WINDOW_BITS
        if window <= self._due_window:
            del self._due[key]
        bucket = self._buckets[window]
        bucket.count -= 1
        records, record = self._records, RECORD_WORDS * position
        if not bucket.count:
            del self._buckets[window]
        elif bucket.first == position:
            bucket.first = records.get(record + AFTER)
        elif bucket.last == position:
            bucket.last = records.get(record + BEFORE)
        else:
            self._join(records.get(record + BEFORE), records.get(record + AFTER))

    def _clear(self, key: bytes, position: int) -> bool:
        deadline_ms = self.at(position)
        if deadline_ms < 0:
            return False
        self._unlink(key, position, deadline_ms)
        self._write(position, -1)
        return True

    def _move(self, source: int, target: int) -> None:
        """Move a record to a position without a deadline; its place in the bucket stays."""
        deadline_ms = self.at(source)
        if deadline_ms < 0:
            return
        self._write(source, -1)
        self._write(target, deadline_ms)
        bucket = self._buckets[deadline_ms >> WINDOW_BITS]
        if bucket.first == source:
            bucket.first = target
        else:
            self._join(self._records.get(RECORD_WORDS * source + BEFORE), target)
        if bucket.last == source:
            bucket.last = target
        else:
            self._join(target, self._records.get(RECORD_WORDS * source + AFTER))

    def _write(self, position: int, deadline_ms: int) -> None:
        records, record = self._records, RECORD_WORDS * position
        if not records.has(record):
            records.reserve(record)
        records.set(record + LOW, (deadline_ms + 1) & WORD_MASK)
        records.set(record + HIGH, (deadline_ms + 1) >> WORD_BITS)

    def _join(self, before: int, after: int) -> None:
        self._records.set(RECORD_WORDS * before + AFTER, after)
        self._records.set(RECORD_WORDS * after + BEFORE, before)


def window_end_ms(window: int) -> int:
    """Return the last millisecond that falls into the bucket."""
    return ((window + 1) << WINDOW_BITS) - 1
