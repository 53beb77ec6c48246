"""Advises a larger `cache-memory` while misses take much of the CPU, and that size would avoid them.

Each window is judged by its CPU time. The reuse distances of busy windows are collected until
there are enough for an estimate, which takes several windows if there are millions of keys.
"""

import logging
from bisect import bisect_right
from collections.abc import Callable
from typing import Final

from respkv.base.system import system
from respkv.data.keyspace.cache.cache import CACHED_KEY_BYTES, CacheBudget
from respkv.data.keyspace.cache.miss_sample import FIRST_ONE_IN, NOT_REUSED, MissSample

logger = logging.getLogger("respkv")

MIB: Final = 1 << 20
WINDOW_SECONDS: Final = 5
BUSY_SHARE_MIN: Final = 0.25  # of one core
MISS_SHARE_MIN: Final = 0.2  # of the CPU time that the event loop has used
WITHDRAWAL_WINDOWS: Final = 6
ESTIMATE_WINDOWS_MAX: Final = 60
DISTANCES_MIN: Final = 200
DISTINCT_KEYS_MIN: Final = 50
REUSED_SHARE_MIN: Final = 2 / 3  # of the misses; no cache would avoid the others
DISTANT_SHARE_MIN: Final = 0.25  # of the reuses, with a distance beyond the present cache
COVERED_SHARE: Final = 0.95  # of the reuses, by the advised size
MARGIN: Final = 1.1  # for the sampling error, and because CLOCK is not LRU
# A size that the memory limits must avoid these shares of the misses: if the present cache holds
# no keys that were only hit, and if it holds nothing else.
AVOIDED_AT_BEST_MIN: Final = 0.5
AVOIDED_AT_WORST_MIN: Final = 0.25
MEMORY_SHARE_MAX: Final = 0.75  # the rest is for the page cache and the child processes
CHANGE_FACTOR: Final = 1.3  # a smaller change of the estimate leaves the advice as it is
REMEMBERED_SECONDS: Final = 3_600  # advice that returns sooner is not logged again


def memory_beside(cache_bytes: int, limit_bytes: int = 0) -> int:
    """Return the memory that this process can have for a cache that now takes `cache_bytes`.

    Without `limit_bytes`, the limit is the machine's memory.
    """
    other_bytes = max(system.resident_bytes() - cache_bytes, 0)
    return int(MEMORY_SHARE_MAX * (limit_bytes or system.memory_bytes())) - other_bytes


class CacheWatch:
    """Samples the misses of a budget, and logs the advice. It raises no alarm."""

    def __init__(
        self,
        budget: CacheBudget,
        clock: Callable[[], float],
        cpu_clock: Callable[[], float],
        memory_for_cache: Callable[[int], int] = memory_beside,
    ) -> None:
        """Both clocks return seconds: monotonic time, and the CPU time of the event loop."""
        self._budget = budget
        self._clock = clock
        self._cpu_clock = cpu_clock
        self._memory_for_cache = memory_for_cache
        self._limit_bytes = -1
        self._advice_bytes = 0
        self._logged_bytes = 0
        self._confirmed_at = 0.0
        self._unconfirmed = 0  # quiet windows and estimates without advice, since then
        self._restart()

    def tick(self, limit_bytes: int) -> int:
        """Return the size to try in place of this `cache-memory`; 0: there is no advice."""
        if limit_bytes != self._limit_bytes:
            self._limit_bytes = limit_bytes
            self._advice_bytes = self._logged_bytes = 0
            self._restart()
        elif self._clock() - self._window_began >= WINDOW_SECONDS:
            self._end_window()
            self._begin_window()
        return self._advice_bytes

    def _restart(self) -> None:
        self._sample = self._budget.sample = MissSample(self._cpu_clock)
        self._quiet_windows = 0  # in a row
        self._busy_windows = 0  # since the last estimate
        self._begin_window()

    def _begin_window(self) -> None:
        self._window_began, self._cpu_before = self._clock(), self._cpu_clock()
        self._sample.clear_costs()

    def _end_window(self) -> None:
        sample = self._sample
        cpu_seconds = self._cpu_clock() - self._cpu_before
        is_busy = cpu_seconds >= BUSY_SHARE_MIN * (self._clock() - self._window_began)
        if not is_busy or sample.miss_seconds() < MISS_SHARE_MIN * cpu_seconds:
            self._note_unconfirmed()
            self._quiet_windows += 1
            if self._quiet_windows >= WITHDRAWAL_WINDOWS:
                self._restart()  # otherwise a nightly scan would count as reuse
            return
        self._quiet_windows = 0
        self._busy_windows += 1
        if len(sample.distances) >= DISTANCES_MIN or self._busy_windows >= ESTIMATE_WINDOWS_MAX:
            self._estimate()

    def _estimate(self) -> None:
        sample = self._sample
        if sample.one_in > FIRST_ONE_IN and sample.distinct_keys() < DISTINCT_KEYS_MIN:
            self._restart()  # keys that are no longer in use have made the sample too sparse
            return
        memory_bytes = self._memory_for_cache(self._budget.used_bytes)
        size = _helpful_size(sample, self._limit_bytes, memory_bytes)
        sample.clear_distances()
        self._busy_windows = 0
        if size:
            self._advise(size, memory_bytes)
        else:
            self._note_unconfirmed()

    def _note_unconfirmed(self) -> None:
        self._unconfirmed += 1
        if self._unconfirmed >= WITHDRAWAL_WINDOWS:
            self._advice_bytes = 0

    def _advise(self, size: int, memory_bytes: int) -> None:
        logged, now = self._logged_bytes, self._clock()
        is_similar = size / CHANGE_FACTOR < logged <= min(size * CHANGE_FACTOR, memory_bytes)
        if not is_similar or now - self._confirmed_at > REMEMBERED_SECONDS:
            self._logged_bytes = size
            logger.warning(
                "cache misses take a large share of this node's CPU time, and a larger cache "
                "would avoid many of them: try CONFIG SET cache-memory %dmb",
                size // MIB,
                extra={"fields": {"event": "cache_advice", "bytes": size}},
            )
        self._advice_bytes = self._logged_bytes
        self._confirmed_at, self._unconfirmed = now, 0


def _helpful_size(sample: MissSample, limit_bytes: int, memory_bytes: int) -> int:
    """Return a size of at most `memory_bytes` that would avoid many sampled misses, or 0."""
    misses = len(sample.distances)
    key_bytes = CACHED_KEY_BYTES + sample.mean_bytes()
    reuses = sorted([key_bytes * keys for keys in sample.distances if keys != NOT_REUSED])
    if misses < DISTANCES_MIN or len(reuses) < REUSED_SHARE_MIN * misses:
        return 0
    # A new working set that fits is missed repeatedly too, until the full cache has taken it.
    if len(reuses) - bisect_right(reuses, limit_bytes) < DISTANT_SHARE_MIN * len(reuses):
        return 0
    # A distance omits the keys that were only hit, and these may fill the present cache.
    wanted_mib = int(limit_bytes + MARGIN * reuses[int(COVERED_SHARE * len(reuses))]) // MIB + 1
    size = MIB * (wanted_mib + -wanted_mib % _round_step(wanted_mib))
    if size <= memory_bytes:
        return size
    possible_mib = memory_bytes // MIB
    size = MIB * (possible_mib - possible_mib % _round_step(possible_mib))
    at_best = bisect_right(reuses, size) / misses
    at_worst = bisect_right(reuses, size - limit_bytes) / misses
    return size if at_best >= AVOIDED_AT_BEST_MIN and at_worst >= AVOIDED_AT_WORST_MIN else 0


def _round_step(number: int) -> int:
    """Return the power of ten whose multiples give this number two significant digits."""
    return int(10 ** max(len(str(number)) - 2, 0))
