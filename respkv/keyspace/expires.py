"""Key expiration for one database: deadlines by key position, and time buckets for the sweep.

A bucket holds the keys whose deadlines fall into one window of 1,024 ms. It is swept once the
entire window has passed, newest entry first. A sweep therefore costs the same per key, however
often deadlines were moved. A heap of (deadline, key) would retain each superseded deadline until
its old time came, and one sweep could meet all of them.

Each key position has a record of 16 bytes: the deadline, and two links that make its bucket a
linked list. Records and buckets are in arrays of words, which checkpoints save incrementally.
"""

from collections.abc import Iterator
from heapq import heapify, heappop, heappush
from typing import Final

from respkv.clock import Rng
from respkv.steps import Steps
from respkv.storage.word_array import PAGE_WORDS, WORD_BITS, WORD_MASK, WordArray

WINDOW_BITS: Final = 10
STALE_WINDOWS_MAX: Final = 4_096
DUE_MAX: Final = 16_384  # deadlines that `just_expired` examines

# The words of a record. The first two hold the deadline plus one, so that 0 means none.
LOW: Final = 0
HIGH: Final = 1
BEFORE: Final = 2
AFTER: Final = 3
RECORD_WORDS: Final = 4

# The words of a bucket: the positions that entered it first and last, whose outward links are
# undefined, and their number. A bucket is identified by the index of its first word.
FIRST: Final = 0
LAST: Final = 1
COUNT: Final = 2
BUCKET_WORDS: Final = 4


class Deadlines:
    """Absolute deadlines in log time; the order in a bucket is part of the state."""

    def __init__(self, records: WordArray, ends: WordArray) -> None:
        self.count = 0
        self._records = records
        self._ends = ends
        self._buckets: dict[int, int] = {}  # by window
        self._free_buckets: list[int] = []
        self._windows: list[int] = []  # a heap; may include those of emptied buckets

    def indexing(self) -> Steps[None]:
        """Find the buckets in arrays that come from a checkpoint."""
        for bucket in range(0, self._ends.end(), BUCKET_WORDS):
            count = int(self._ends.get(bucket + COUNT))
            if count:
                window = self.at(self._ends.get(bucket + FIRST)) >> WINDOW_BITS
                self._buckets[window] = bucket
                heappush(self._windows, window)
                self.count += count
            else:
                self._free_buckets.append(bucket)
            if bucket % PAGE_WORDS == 0:
                yield 0

    # --- by position -------------------------------------------------------------------------

    def at(self, position: int) -> int:
        """Return the deadline of the key at a position, -1 if it has none."""
        records, record = self._records, RECORD_WORDS * position
        return (int(records.get(record + HIGH)) << WORD_BITS | int(records.get(record + LOW))) - 1

    def set(self, position: int, old_ms: int, deadline_ms: int) -> None:
        """Replace the deadline `old_ms`, which may be -1, by one at the end of its bucket."""
        window = deadline_ms >> WINDOW_BITS
        if old_ms < 0:
            self._link(position, window)
        elif window != old_ms >> WINDOW_BITS or self.last_position(window) != position:
            self._unlink(position, old_ms >> WINDOW_BITS)
            self._link(position, window)
        self._write(position, old_ms, deadline_ms)

    def clear(self, position: int, old_ms: int) -> None:
        """Remove the deadline that a position has."""
        self._unlink(position, old_ms >> WINDOW_BITS)
        self._write(position, old_ms, -1)

    def key_removed(self, position: int, last: int) -> None:
        """Follow the last key to the position of a removed one, whose deadline was cleared."""
        if last != position:
            self._move(last, position)
        self._records.truncate(RECORD_WORDS * last)

    def in_order(self) -> Iterator[int]:
        """Yield the positions in an order in which `set` rebuilds equal buckets."""
        for window in sorted(self._buckets):
            bucket = self._buckets[window]
            position = int(self._ends.get(bucket + FIRST))
            for _ in range(int(self._ends.get(bucket + COUNT))):
                yield position
                position = self._records.get(RECORD_WORDS * position + AFTER)

    # --- by bucket ---------------------------------------------------------------------------

    def first_window(self) -> int:
        """Return the number of the earliest bucket, -1 when there is no deadline."""
        windows = self._windows
        while windows:
            if windows[0] in self._buckets:
                return windows[0]
            heappop(windows)
        return -1

    def last_position(self, window: int) -> int:
        """Return the position that entered this bucket last, -1 if there is no such bucket."""
        bucket = self._buckets.get(window, -1)
        return -1 if bucket < 0 else self._ends.get(bucket + LAST)

    def just_expired(self, now_ms: int, count: int) -> list[int]:
        """Return at most `count` positions that have expired in the current window.

        Only the `DUE_MAX` oldest deadlines are examined. With equal TTLs they pass first.
        """
        bucket = self._buckets.get(now_ms >> WINDOW_BITS)
        found: list[int] = []
        if bucket is None:
            return found
        position = int(self._ends.get(bucket + FIRST))
        for _ in range(min(int(self._ends.get(bucket + COUNT)), DUE_MAX)):
            if len(found) >= count:
                break
            if self.at(position) < now_ms:
                found.append(position)
            position = self._records.get(RECORD_WORDS * position + AFTER)
        return found

    def buckets(self) -> int:
        """Return the number of buckets."""
        return len(self._buckets)

    def earliest(self, count: int) -> list[int]:
        """Return `count` positions of the earliest buckets, or all if there are fewer."""
        found: list[int] = []
        for window in self._ascending_windows():
            if len(found) >= count:
                break
            found += self._first_positions(self._buckets[window], count - len(found))
        return found

    def next_swept(self, now_ms: int, count: int) -> list[int]:
        """Return the first `count` positions that a sweep at this time would remove, or fewer."""
        found: list[int] = []
        for window in self._ascending_windows():
            if len(found) >= count or window_end_ms(window) >= now_ms:
                break
            position = self.last_position(window)
            size = int(self._ends.get(self._buckets[window] + COUNT))
            for _ in range(min(size, count - len(found))):
                found.append(position)
                position = self._records.get(RECORD_WORDS * position + BEFORE)
        return found

    def _ascending_windows(self) -> Iterator[int]:
        windows = self._windows
        # Read the heap's smallest numbers without popping: a child is never below its parent.
        frontier = [(windows[0], 0)] if windows else []
        seen = -1
        while frontier:
            window, at = heappop(frontier)
            for child in (2 * at + 1, 2 * at + 2):
                if child < len(windows):
                    heappush(frontier, (windows[child], child))
            if window != seen and window in self._buckets:
                yield window
            seen = window

    def sample(self, count: int, from_each: int, rng: Rng) -> list[int]:
        """Return about `count` positions from random buckets, at most `from_each` of one bucket."""
        found: list[int] = []
        windows = self._windows
        for _ in range(count):
            if not windows or len(found) >= count:
                break
            bucket = self._buckets.get(windows[rng.below(len(windows))])
            if bucket is not None:
                found += self._first_positions(bucket, from_each)
        return found

    def free_some(self, count: int) -> int:
        """Drop at most `count` objects and return how many; afterwards no key has a deadline."""
        self.count = 0
        for freed in range(count):
            if self._buckets:
                self._buckets.popitem()
            elif self._free_buckets:
                self._free_buckets.pop()
            elif self._windows:
                self._windows.pop()
            else:
                return freed
        return count

    def _first_positions(self, bucket: int, count: int) -> list[int]:
        found: list[int] = []
        position = int(self._ends.get(bucket + FIRST))
        for _ in range(min(count, int(self._ends.get(bucket + COUNT)))):
            found.append(position)
            position = self._records.get(RECORD_WORDS * position + AFTER)
        return found

    # --- records -----------------------------------------------------------------------------

    def _link(self, position: int, window: int) -> None:
        """Append a position to a window's bucket."""
        self.count += 1
        ends, bucket = self._ends, self._buckets.get(window, -1)
        if bucket < 0:
            bucket = self._new_bucket(window)
            ends.set(bucket + FIRST, position)
        else:
            self._join(ends.get(bucket + LAST), position)
        ends.set(bucket + LAST, position)
        ends.set(bucket + COUNT, ends.get(bucket + COUNT) + 1)

    def _new_bucket(self, window: int) -> int:
        free = self._free_buckets
        bucket = self._buckets[window] = free.pop() if free else BUCKET_WORDS * len(self._buckets)
        heappush(self._windows, window)
        if len(self._windows) > 2 * len(self._buckets) + STALE_WINDOWS_MAX:
            self._windows = list(self._buckets)
            heapify(self._windows)
        return bucket

    def _unlink(self, position: int, window: int) -> None:
        """Take a position out of its bucket; the caller overwrites its deadline."""
        self.count -= 1
        ends, bucket = self._ends, self._buckets[window]
        count = ends.get(bucket + COUNT) - 1
        ends.set(bucket + COUNT, count)
        records, record = self._records, RECORD_WORDS * position
        if not count:
            del self._buckets[window]
            self._free_buckets.append(bucket)
        elif ends.get(bucket + FIRST) == position:
            ends.set(bucket + FIRST, records.get(record + AFTER))
        elif ends.get(bucket + LAST) == position:
            ends.set(bucket + LAST, records.get(record + BEFORE))
        else:
            self._join(records.get(record + BEFORE), records.get(record + AFTER))

    def _move(self, source: int, target: int) -> None:
        """Move a record to a position without a deadline; its place in the bucket stays."""
        deadline_ms = self.at(source)
        if deadline_ms < 0:
            return
        self._write(source, deadline_ms, -1)
        self._write(target, -1, deadline_ms)
        ends, bucket = self._ends, self._buckets[deadline_ms >> WINDOW_BITS]
        if ends.get(bucket + FIRST) == source:
            ends.set(bucket + FIRST, target)
        else:
            self._join(self._records.get(RECORD_WORDS * source + BEFORE), target)
        if ends.get(bucket + LAST) == source:
            ends.set(bucket + LAST, target)
        else:
            self._join(target, self._records.get(RECORD_WORDS * source + AFTER))

    def _write(self, position: int, old_ms: int, deadline_ms: int) -> None:
        records, record = self._records, RECORD_WORDS * position
        records.set(record + LOW, (deadline_ms + 1) & WORD_MASK)
        if (deadline_ms + 1) >> WORD_BITS != (old_ms + 1) >> WORD_BITS:
            records.set(record + HIGH, (deadline_ms + 1) >> WORD_BITS)

    def _join(self, before: int, after: int) -> None:
        self._records.set(RECORD_WORDS * before + AFTER, after)
        self._records.set(RECORD_WORDS * after + BEFORE, before)


def window_end_ms(window: int) -> int:
    """Return the last millisecond that falls into the bucket."""
    return ((window + 1) << WINDOW_BITS) - 1
