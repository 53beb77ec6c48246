"""Key expiration for one database: deadlines by key, and time buckets for the active sweep.

A bucket holds the keys whose deadlines fall into one window of 1,024 ms. It is swept once the
entire window has passed, newest entry first. A sweep therefore costs the same per key, however
often deadlines were moved. A heap of (deadline, key) would retain each superseded deadline until
its old time came, and one sweep could meet all of them.
"""

from heapq import heapify, heappop, heappush
from itertools import islice
from typing import Final

from respkv.clock import Rng

WINDOW_BITS: Final = 10
STALE_WINDOWS_MAX: Final = 4_096


class Deadlines:
    """Absolute deadlines in log time; the order in a bucket is part of the state."""

    def __init__(self) -> None:
        self.by_key: dict[bytes, int] = {}
        self._buckets: dict[int, dict[bytes, None]] = {}
        self._windows: list[int] = []  # heap of bucket numbers; may include emptied buckets

    def set(self, key: bytes, deadline_ms: int) -> None:
        """Give `key` a deadline, or move the one it has."""
        old_ms = self.by_key.get(key)
        if old_ms is not None:
            self._unlink(key, old_ms)
        self.by_key[key] = deadline_ms
        window = deadline_ms >> WINDOW_BITS
        bucket = self._buckets.get(window)
        if bucket is None:
            self._buckets[window] = {key: None}
            heappush(self._windows, window)
            if len(self._windows) > 2 * len(self._buckets) + STALE_WINDOWS_MAX:
                self._windows = list(self._buckets)
                heapify(self._windows)
        else:
            bucket[key] = None

    def restore(self, keys: list[bytes], deadlines_ms: list[int]) -> None:
        """Add deadlines for keys that have none, in the order that `in_order` returned."""
        self.by_key.update(zip(keys, deadlines_ms, strict=True))
        buckets = self._buckets
        for key, deadline_ms in zip(keys, deadlines_ms, strict=True):
            window = deadline_ms >> WINDOW_BITS
            bucket = buckets.get(window)
            if bucket is None:
                buckets[window] = {key: None}
                heappush(self._windows, window)
            else:
                bucket[key] = None

    def remove(self, key: bytes) -> bool:
        """Forget the deadline of `key`; return whether it had one."""
        deadline_ms = self.by_key.pop(key, -1)
        if deadline_ms < 0:
            return False
        self._unlink(key, deadline_ms)
        return True

    def first_window(self) -> int:
        """Return the number of the earliest bucket, -1 when there is no deadline."""
        windows = self._windows
        while windows:
            if windows[0] in self._buckets:
                return windows[0]
            heappop(windows)
        return -1

    def holds(self, window: int) -> bool:
        """Return whether the bucket has any key."""
        return window in self._buckets

    def detach_buckets(self) -> dict[int, dict[bytes, None]]:
        """Return the buckets of a dropped database, for lazy freeing."""
        return self._buckets

    def pop_last(self, window: int) -> bytes:
        """Remove and return the key that entered this bucket last.

        This uses `popitem`: an iterator walks over every deleted slot before it finds the first
        key, so emptying a large bucket would take quadratic time.
        """
        bucket = self._buckets[window]
        key, _ = bucket.popitem()
        if not bucket:
            del self._buckets[window]
        del self.by_key[key]
        return key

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
                found += islice(self._buckets[window], count - len(found))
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
                found += islice(bucket, from_each)
        return found

    def in_order(self) -> list[bytes]:
        """Return the keys in an order that rebuilds equal buckets when deadlines are set again."""
        return [key for window in sorted(self._buckets) for key in self._buckets[window]]

    def _unlink(self, key: bytes, deadline_ms: int) -> None:
        window = deadline_ms >> WINDOW_BITS
        bucket = self._buckets[window]
        del bucket[key]
        if not bucket:
            del self._buckets[window]


def window_end_ms(window: int) -> int:
    """Return the last millisecond that falls into the bucket."""
    return ((window + 1) << WINDOW_BITS) - 1
