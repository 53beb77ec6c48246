"""Returns free memory to the operating system, as after a backlog has drained.

One trim is not enough: later allocations wander through a large free heap, and touch its pages again.
"""

from typing import Final

from respkv.system import system

GROWTH_BYTES_MIN: Final = 8 << 20
REGROWTH_BYTES_MIN: Final = 2 << 20  # once a trim has found a large free heap
HIGH_SECONDS: Final = 5  # a queue that fills again at once would only pay for page faults
INTERVAL_SECONDS_MIN: Final = 30
RESIDENT_BYTES_MAX: Final = 384 << 20  # a trim cannot yield, and may take a second for each GiB


class HeapTrimmer:
    """Trims the heap when the memory beyond the data has grown by as much as the data takes."""

    def __init__(self) -> None:
        """Create this before recovery, so that the memory of the replayed log counts as growth."""
        self._least_excess_bytes = system.resident_bytes()  # since the last trim
        self._growth_bytes_min = GROWTH_BYTES_MIN
        self._wait_seconds = HIGH_SECONDS

    def tick(self, data_bytes: int) -> None:
        """Call this once a second, with the size of the data that is in memory."""
        resident = system.resident_bytes()
        excess = resident - data_bytes
        self._least_excess_bytes = min(self._least_excess_bytes, excess)
        self._wait_seconds -= 1
        is_high = excess - self._least_excess_bytes >= max(data_bytes, self._growth_bytes_min)
        if not is_high or resident > RESIDENT_BYTES_MAX:
            self._wait_seconds = max(self._wait_seconds, HIGH_SECONDS)
        elif not self._wait_seconds:
            system.trim_heap()
            self._least_excess_bytes = system.resident_bytes() - data_bytes
            if excess - self._least_excess_bytes >= GROWTH_BYTES_MIN:
                self._growth_bytes_min = REGROWTH_BYTES_MIN
            self._wait_seconds = INTERVAL_SECONDS_MIN
