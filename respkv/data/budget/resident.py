"""The measured size of the process, and the marks below the memory limit that it is held to."""

import sys
from collections.abc import Callable
from typing import Final, NamedTuple

from respkv.data.budget.shares import GAP_SHARE, MIB

BUILD_GAPS: Final = 2  # a search index stops building this far below the mark that refuses writes
WRITE_COPIES: Final = 8  # the process grows by 32 MiB while it receives and logs a value of 5 MB
WRITE_SHARE_MAX: Final = 3  # of the limit, that is kept free for such a write
FIRST_WRITE_BYTES: Final = 32 * MIB  # the cache leaves this free before any value is large
FIRST_WRITE_SHARE_MAX: Final = 6  # of the limit
RELEASE_INTERVAL_MS: Final = 10_000  # near the limit, if no data was freed
FULL_RELEASE_INTERVAL_MS: Final = 500


class HostMemory(NamedTuple):
    """A machine's memory. The defaults measure nothing, so the simulator is deterministic."""

    group_limit: Callable[[], int] = lambda: 0  # in bytes; 0: none
    resident_bytes: Callable[[], int] = lambda: 0
    release: Callable[[], None] = lambda: None  # returns the free heap to the system
    machine_bytes: int = 0  # 0: unknown
    scale: int = 1  # divides the usable memory, so that the simulator's few keys can fill it
    has_own_limit: Callable[[], bool] = lambda: True  # False: `group_limit` is only inherited
    lua_bytes: Callable[[], int] = lambda: 0  # of the Lua states, which belong to the process


class ResidentMemory:
    """Bounds the cache by the measured size of the process.

    Python reuses the memory of small objects only for small objects, and frees an arena only when
    it is empty. Evicting 100 MB of small keys may therefore make no room for one large value.

    Three marks lie below the limit. Under the first, the cache may grow. Above the second, it
    shrinks until the process does. Above the third, writes are refused once the cache is empty.

    If the process stays large with an empty cache, the first two marks move up to its size, so that
    the cache can reuse what Python has kept.
    """

    def __init__(self, host: HostMemory) -> None:
        self.size_bytes = 0
        self.cache_bytes_max = sys.maxsize
        self.is_high = False  # the cache must shrink
        self.is_full = False  # writes must be refused
        self._host = host
        self._limit_bytes = 0
        self._gap_bytes = 0  # the unit of the distances between the marks
        self._refuse_above = 0
        self._kept_bytes = 0  # the size with an empty cache, while that is above the first mark
        # The process has outlived a limit below its size, and may be unable to shrink. Refusing
        # would then last until a restart and prevent no kill, so only the estimates refuse writes.
        self._was_beyond = False
        self._data_peak_bytes = 0  # since the last release
        self._released_ms = 0

    def set_limit(self, limit_bytes: int) -> None:
        """Set the size that the process must not reach; 0: none."""
        if limit_bytes != self._limit_bytes:
            self._limit_bytes, self._gap_bytes = limit_bytes, limit_bytes // GAP_SHARE
            self._was_beyond = 0 < limit_bytes < self._host.resident_bytes()
            self.cache_bytes_max, self._kept_bytes, self.is_full = sys.maxsize, 0, False
            self.size_bytes = 0

    def measure(self, cache_bytes: int, other_bytes: int, value_bytes: int, now_ms: int) -> None:
        """Update `cache_bytes_max` and `is_high`.

        The sizes are the estimates of the cache, of the other data, and of the largest value. The
        marks leave room to receive and log another value like that one.
        """
        limit, gap = self._limit_bytes, self._gap_bytes
        self._refuse_above = self.refusal_mark_bytes(value_bytes)
        first_write_bytes = min(FIRST_WRITE_BYTES, limit // FIRST_WRITE_SHARE_MAX)
        shrink_above = min(self._refuse_above, limit - first_write_bytes) - 2 * gap
        grow_below = shrink_above - gap
        data_bytes = cache_bytes + other_bytes
        self._data_peak_bytes = max(self._data_peak_bytes, data_bytes)
        self.size_bytes = self._host.resident_bytes()
        interval_ms = FULL_RELEASE_INTERVAL_MS if self.is_full else RELEASE_INTERVAL_MS
        is_due = now_ms - self._released_ms >= interval_ms
        if self.size_bytes > grow_below and (is_due or self._data_peak_bytes - data_bytes >= gap):
            self._data_peak_bytes, self._released_ms = data_bytes, now_ms
            self._release()
        if self.size_bytes < grow_below:
            self._kept_bytes, self._was_beyond = 0, False
        elif self._kept_bytes:
            self._kept_bytes = min(self._kept_bytes, self.size_bytes)
            highest = sys.maxsize if self._was_beyond else self._refuse_above - gap
            shrink_above = max(shrink_above, min(self._kept_bytes + gap, highest))
            grow_below = shrink_above - gap // 2
        self.is_high = self.size_bytes > shrink_above
        self.is_full = self.is_full and self.size_bytes > self._refuse_above - gap
        if self.is_high:
            self.cache_bytes_max = 0
        elif self.size_bytes < grow_below:
            self.cache_bytes_max = cache_bytes + grow_below - self.size_bytes
        else:
            self.cache_bytes_max = min(self.cache_bytes_max, cache_bytes + gap)

    def check_full(self) -> None:
        """Set `is_full` if necessary; call it when the cache can free nothing more."""
        if self.is_high:
            self._kept_bytes = self.size_bytes
        if self.size_bytes > self._refuse_above and not (self.is_full or self._was_beyond):
            self._release()
            self.is_full = self.size_bytes > self._refuse_above

    def free_bytes(self, wanted_bytes: int, now_ms: int) -> int | None:
        """Return by how much the process may grow; None if its size is unknown or says nothing."""
        size, highest = self._host.resident_bytes(), self.command_mark_bytes()
        if not size or self._was_beyond:
            return None
        if size + wanted_bytes > highest and now_ms - self._released_ms >= FULL_RELEASE_INTERVAL_MS:
            self._released_ms = now_ms
            self._host.release()
            size = self._host.resident_bytes()
        return highest - size

    def free_bytes_now(self, wanted_bytes: int) -> int | None:
        """Like `free_bytes`, for a caller that gives up its work if too little is free."""
        if not (size := self._host.resident_bytes()) or self._was_beyond:
            return None
        if size + wanted_bytes > self.command_mark_bytes():
            self._host.release()
            size = self._host.resident_bytes()
        return self.command_mark_bytes() - size

    def is_measured(self) -> bool:
        """Return whether the size of the process is known, and says something."""
        return self.size_bytes > 0 and not self._was_beyond

    def exceeds(self, mark_bytes: int) -> bool:
        """Return whether the process is above a mark, even after it has released its free heap."""
        if not self.is_measured() or self._host.resident_bytes() <= mark_bytes:
            return False
        self._host.release()
        # Without this margin, every step near the mark would pay for a release.
        return self._host.resident_bytes() > mark_bytes - self._gap_bytes // 2

    def refusal_mark_bytes(self, value_bytes: int) -> int:
        """Return the size above which writes are refused, if the largest value has this size."""
        write_bytes = min(WRITE_COPIES * value_bytes, self._limit_bytes // WRITE_SHARE_MAX)
        return self._limit_bytes - max(2 * self._gap_bytes, write_bytes)

    def build_mark_bytes(self) -> int:
        """Return the size up to which work that can be abandoned may grow the process."""
        return self._refuse_above - BUILD_GAPS * self._gap_bytes

    def command_mark_bytes(self) -> int:
        """Return the size that one command may reach. A container counts other processes too."""
        return self._limit_bytes - 4 * self._gap_bytes

    def last_mark_bytes(self) -> int:
        """Return the size above which a kill is imminent."""
        return self._limit_bytes - self._gap_bytes // 2

    def _release(self) -> None:
        self._host.release()
        self.size_bytes = self._host.resident_bytes()
