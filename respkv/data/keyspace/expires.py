"""Key expiration for one database: deadlines by key position, and time buckets for the sweep.

A bucket holds the keys whose deadlines fall into one window of 1,024 ms. It is swept once the
entire window has passed, newest entry first. A sweep therefore costs the same per key, however
often deadlines were moved. A heap of (deadline, key) would retain each superseded deadline until
its old time came, and one sweep could meet all of them.

Each key position has a record of 16 bytes: the deadline, and two links that make its bucket a
linked list. Records and buckets are in arrays of words, which checkpoints save incrementally.
Spread deadlines need a bucket for each key, so the buckets' hash table and heap are such arrays too.
"""

from collections.abc import Iterator
from typing import Final

from mypy_extensions import i64

from respkv.base.clock import Rng
from respkv.base.steps import Steps
from respkv.data.storage.word_array import PAGE_WORDS, WORD_BITS, WORD_MASK, WordArray
from respkv.data.storage.word_heap import WordHeap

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
NEXT: Final = 3  # in its hash chain or in the free list: a bucket plus one. It is not saved.
BUCKET_WORDS: Final = 4


class Deadlines:
    """Absolute deadlines in log time; the order in a bucket is part of the state."""

    def __init__(self, records: WordArray, ends: WordArray) -> None:
        self.count = 0
        self._records = records
        self._ends = ends
        self._bucket_count = 0
        self._buckets_end = 0  # no bucket from here on was used yet
        self._free_link: i64 = 0
        self._heads = WordArray()  # of the hash chains, by window
        self._chains: i64 = 15  # odd, so that evenly spaced windows are spread
        self._found_window: i64 = -1  # the last lookup, which equal TTLs repeat
        self._found_bucket: i64 = -1
        self._windows = WordHeap()  # may include those of emptied buckets

    def indexing(self) -> Steps[None]:
        """Find the buckets in arrays that come from a checkpoint."""
        self._buckets_end = self._ends.end()
        self._chains = self._buckets_end // BUCKET_WORDS | 15
        for bucket in range(0, self._buckets_end, BUCKET_WORDS):
            count = int(self._ends.get(bucket + COUNT))
            if count:
                self._add_bucket(bucket, self._window_of(bucket))
                self.count += count
            else:
                self._ends.set_unsaved(bucket + NEXT, self._free_link)
                self._free_link = bucket + 1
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
        stays = window == old_ms >> WINDOW_BITS and self.last_position(window) == position
        if old_ms >= 0 and not stays:
            self._unlink(position, old_ms >> WINDOW_BITS)
        self._write(position, old_ms, deadline_ms)
        if not stays:
            self._link(position, window)

    def clear(self, position: int, old_ms: int) -> None:
        """Remove the deadline that a position has."""
        self._unlink(position, old_ms >> WINDOW_BITS)
        self._write(position, old_ms, -1)

    def key_removed(self, position: int, last: int) -> None:
        """Follow the last key to the position of a removed one, whose deadline was cleared."""
        if last != position:
            self._move(last, position)
        self._records.truncate(RECORD_WORDS * last)

    def swap(self, first: int, second: int, size: int) -> None:
        """Follow two keys that exchange their positions, which are below `size`."""
        self._move(first, size)
        self._move(second, first)
        self._move(size, second)

    def in_order(self) -> Iterator[int]:
        """Yield the positions in an order in which `set` rebuilds equal buckets."""
        for window in sorted([int(self._window_of(each)) for each in self._used_buckets()]):
            bucket = int(self._find(window))
            position = int(self._ends.get(bucket + FIRST))
            for _ in range(int(self._ends.get(bucket + COUNT))):
                yield position
                position = self._records.get(RECORD_WORDS * position + AFTER)

    # --- by bucket ---------------------------------------------------------------------------

    def first_window(self) -> int:
        """Return the number of the earliest bucket, -1 when there is no deadline."""
        windows = self._windows
        while windows.count:
            if self._find(windows.at(0)) >= 0:
                return windows.at(0)
            windows.pop()
        return -1

    def last_position(self, window: int) -> int:
        """Return the position that entered this bucket last, -1 if there is no such bucket."""
        bucket = self._find(window)
        return -1 if bucket < 0 else self._ends.get(bucket + LAST)

    def just_expired(self, now_ms: int, count: int) -> list[int]:
        """Return at most `count` positions that have expired in the current window.

        Only the `DUE_MAX` oldest deadlines are examined. With equal TTLs they pass first.
        """
        bucket = self._find(now_ms >> WINDOW_BITS)
        found: list[int] = []
        if bucket < 0:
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
        return self._bucket_count

    def unsaved_arrays(self) -> list[WordArray]:
        """Return the arrays besides those of the table."""
        return [self._heads, self._windows.words]

    def earliest(self, count: int) -> list[int]:
        """Return `count` positions of the earliest buckets, or all if there are fewer."""
        found: list[int] = []
        for window in self._ascending_windows():
            if len(found) >= count:
                break
            found += self._positions(self._find(window), count - len(found))
        return found

    def next_swept(self, now_ms: int, count: int) -> list[int]:
        """Return the first `count` positions that a sweep at this time would remove, or fewer."""
        found: list[int] = []
        for window in self._ascending_windows():
            if len(found) >= count or window_end_ms(window) >= now_ms:
                break
            found += self._positions(self._find(window), count - len(found), newest_first=True)
        return found

    def _ascending_windows(self) -> Iterator[int]:
        seen = -1
        for window in self._windows.ascending():
            if window != seen and self._find(window) >= 0:
                yield window
            seen = window

    def sample(self, count: int, from_each: int, rng: Rng) -> list[int]:
        """Return about `count` positions from random buckets, at most `from_each` of one bucket."""
        found: list[int] = []
        windows = self._windows
        for _ in range(count):
            if not windows.count or len(found) >= count:
                break
            bucket = self._find(windows.at(rng.below(int(windows.count))))
            if bucket >= 0:
                found += self._positions(bucket, from_each)
        return found

    def _positions(self, bucket: int, count: int, newest_first: bool = False) -> list[int]:
        found: list[int] = []
        position = int(self._ends.get(bucket + (LAST if newest_first else FIRST)))
        link = BEFORE if newest_first else AFTER
        for _ in range(min(count, int(self._ends.get(bucket + COUNT)))):
            found.append(position)
            position = self._records.get(RECORD_WORDS * position + link)
        return found

    # --- the hash table of buckets -----------------------------------------------------------

    def _window_of(self, bucket: i64) -> i64:
        record = RECORD_WORDS * self._ends.get(bucket + FIRST)
        high = self._records.get(record + HIGH) << (WORD_BITS - WINDOW_BITS)
        return high + ((self._records.get(record + LOW) - 1) >> WINDOW_BITS)

    def _find(self, window: i64) -> i64:
        """Return the bucket of a window, or -1."""
        if window != self._found_window:
            link = self._heads.get(window % self._chains)
            while link and self._window_of(link - 1) != window:
                link = self._ends.get(link - 1 + NEXT)
            self._found_window, self._found_bucket = window, link - 1
        return self._found_bucket

    def _used_buckets(self) -> Iterator[int]:
        for bucket in range(0, self._buckets_end, BUCKET_WORDS):
            if self._ends.get(bucket + COUNT):
                yield bucket

    def _new_bucket(self, window: i64) -> i64:
        if self._bucket_count > 2 * self._chains:
            self._heads, self._chains = WordArray(), 4 * self._chains + 3
            for used in self._used_buckets():
                self._chain(used, self._window_of(used))
        if self._windows.count > 2 * self._bucket_count + STALE_WINDOWS_MAX:
            self._windows = WordHeap()
            for used in self._used_buckets():
                self._windows.push(self._window_of(used))
        bucket = self._free_link - 1
        if bucket < 0:
            bucket = self._buckets_end
            self._buckets_end += BUCKET_WORDS
        else:
            self._free_link = self._ends.get(bucket + NEXT)
        self._add_bucket(bucket, window)
        return bucket

    def _add_bucket(self, bucket: i64, window: i64) -> None:
        self._bucket_count += 1
        self._chain(bucket, window)
        self._windows.push(window)
        self._found_window, self._found_bucket = window, bucket

    def _chain(self, bucket: i64, window: i64) -> None:
        self._ends.set_unsaved(bucket + NEXT, self._heads.get(window % self._chains))
        self._heads.set_unsaved(window % self._chains, bucket + 1)

    def _free_bucket(self, bucket: i64, window: i64) -> None:
        holder, index = self._heads, window % self._chains
        while (link := holder.get(index)) != bucket + 1:
            holder, index = self._ends, link - 1 + NEXT
        holder.set_unsaved(index, self._ends.get(bucket + NEXT))
        self._ends.set_unsaved(bucket + NEXT, self._free_link)
        self._free_link = bucket + 1
        self._bucket_count -= 1
        self._found_window = -1

    # --- records -----------------------------------------------------------------------------

    def _link(self, position: int, window: int) -> None:
        """Append a position to a window's bucket."""
        self.count += 1
        ends, bucket = self._ends, self._find(window)
        if bucket < 0:
            bucket = self._new_bucket(window)
            ends.set(bucket + FIRST, position)
        else:
            self._join(ends.get(bucket + LAST), position)
        ends.set(bucket + LAST, position)
        ends.set(bucket + COUNT, ends.get(bucket + COUNT) + 1)

    def _unlink(self, position: int, window: int) -> None:
        """Take a position out of its bucket; the caller overwrites its deadline."""
        self.count -= 1
        ends, bucket = self._ends, self._find(window)
        count = ends.get(bucket + COUNT) - 1
        ends.set(bucket + COUNT, count)
        records, record = self._records, RECORD_WORDS * position
        if not count:
            self._free_bucket(bucket, window)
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
        ends, bucket = self._ends, self._find(deadline_ms >> WINDOW_BITS)
        self._write(source, deadline_ms, -1)
        self._write(target, -1, deadline_ms)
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
