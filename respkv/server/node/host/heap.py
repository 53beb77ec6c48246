"""Returns free memory to the operating system, as after a backlog has drained.

One trim is not enough: later allocations wander through a large free heap, and touch its pages again.
"""

import time
from typing import Final

from respkv.base.system import system

GROWTH_BYTES_MIN: Final = 8 << 20
REGROWTH_BYTES_MIN: Final = 2 << 20  # once a trim has found a large free heap
HIGH_SECONDS: Final = 5  # a queue that fills again at once would only pay for page faults
CPU_SHARE: Final = 0.002  # a trim's cost sets the interval to the next
INTERVAL_SECONDS_MAX: Final = 30
RESIDENT_BYTES_MAX: Final = 384 << 20  # a trim cannot yield, and may take a second for each GiB


class HeapTrimmer:
    """Trims the heap when the memory beyond the data has grown by as much as the data takes."""

    def __init__(self) -> None:
        """Create this before recovery, so that the memory of the replayed log counts as growth."""
        self._least_excess_bytes = system.resident_bytes()  # since the last trim
        self._growth_bytes_min = GROWTH_BYTES_MIN
        self._high_seconds = 0
        self._wait_seconds = 0.0

    def tick(self, data_bytes: int) -> None:
        """Call this once a second, with the size of the data that is in memory."""
        resident = system.resident_bytes()
        excess = resident - data_bytes
        self._least_excess_bytes = min(self._least_excess_bytes, excess)
        growth = excess - self._least_excess_bytes
        is_high = growth >= max(data_bytes, self._growth_bytes_min)
        self._high_seconds = self._high_seconds + 1 if is_high else 0
        self._wait_seconds -= 1
        is_due = is_high and (growth < GROWTH_BYTES_MIN or self._high_seconds >= HIGH_SECONDS)
        if is_due and self._wait_seconds <= 0 and resident <= RESIDENT_BYTES_MAX:
            began = time.thread_time()
            system.trim_heap()
            self._wait_seconds = min((time.thread_time() - began) / CPU_SHARE, INTERVAL_SECONDS_MAX)
            self._high_seconds = 0
            self._least_excess_bytes = system.resident_bytes() - data_bytes
            if excess - self._least_excess_bytes >= GROWTH_BYTES_MIN:
                self._growth_bytes_min = REGROWTH_BYTES_MIN
