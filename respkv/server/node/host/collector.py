"""Runs Python's cycle collector, as a safety net: the server is meant to leave no reference cycles.

A scan of a large cache takes hundreds of milliseconds, and cannot yield. So the objects that survive
are frozen whenever a scan has become slow, and later scans skip them. They are scanned again only
if the process grows as it would with a leak.
"""

import gc
import logging
import time
from typing import Final

logger = logging.getLogger("respkv")

NEW_OBJECTS_MAX: Final = 20_000  # collecting this many takes about 5 ms
SCAN_SECONDS_MAX: Final = 0.002
SURVIVORS_MAX: Final = 5_000  # new ones, after which the duration of a scan is measured again
CPU_SHARE: Final = 0.005  # of the server's own work, for scanning survivors again
POSTPONED_MAX: Final = 100  # collections, after which one runs despite streamed replies
GROWTH_BYTES_MIN: Final = 16 << 20
BYTES_PER_SECOND_WAITED: Final = 1 << 20  # the longer a full scan, the longer the growth must last
LEAKED_OBJECTS_MIN: Final = 1_000


class Collector:
    """Decides when to collect, and which objects."""

    def __init__(self) -> None:
        self._due = self._survivors = 0
        self._rescan_at = 0.0  # by the thread's CPU clock
        self._usual_bytes: int | None = None  # beyond the data, and not held by cycles
        self._high_seconds = 0

    def tick(self, is_due: bool, should_wait: bool) -> None:
        """Collect among the objects that are not frozen, if that is due or many are new."""
        self._due += is_due
        has_many = gc.get_count()[0] > NEW_OBJECTS_MAX
        if not (self._due or has_many) or (should_wait and self._due < POSTPONED_MAX):
            return
        self._due, began = 0, time.thread_time()
        self._survivors += gc.get_count()[0]
        if began < self._rescan_at and self._survivors < SURVIVORS_MAX:
            gc.collect(1)
            return
        self._survivors = 0
        gc.collect()
        seconds = time.thread_time() - began
        if seconds > SCAN_SECONDS_MAX:
            gc.freeze()
        else:
            self._rescan_at = began + seconds / CPU_SHARE

    def watch(self, resident_bytes: int, data_bytes: int) -> None:
        """Scan everything if the memory beyond the data stays high; call this once a second."""
        excess = max(resident_bytes - data_bytes, 0)
        if self._usual_bytes is None:
            self._usual_bytes = excess
        is_high = excess - self._usual_bytes > max(data_bytes, GROWTH_BYTES_MIN)
        self._high_seconds = self._high_seconds + 1 if is_high else 0
        if self._high_seconds * BYTES_PER_SECOND_WAITED <= self._usual_bytes + 2 * data_bytes:
            return
        self._high_seconds = 0
        gc.unfreeze()
        found = gc.collect()
        gc.freeze()
        if found < LEAKED_OBJECTS_MIN:
            self._usual_bytes = excess
        else:
            logger.info("a full garbage collection has freed %d objects", found)
