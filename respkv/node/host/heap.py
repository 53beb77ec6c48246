"""Returns free memory to the operating system after the cache and the index have shrunk."""

from typing import Final

from respkv.system import system

SHRINKAGE_BYTES_MIN: Final = 4 << 20
LOW_SECONDS: Final = 5  # a queue that fills again at once would only pay for page faults
RESIDENT_BYTES_MAX: Final = 384 << 20  # a trim cannot yield, and may take a second for each GiB


class HeapTrimmer:
    """Trims the heap whenever the data in memory has fallen to half of its peak."""

    def __init__(self) -> None:
        self._peak_bytes = 0  # since the last trim
        self._low_seconds = 0

    def tick(self, used_bytes: int) -> None:
        """Call this once a second, with the size of the data that is in memory."""
        peak = self._peak_bytes = max(self._peak_bytes, used_bytes)
        is_low = peak - used_bytes >= max(peak // 2, SHRINKAGE_BYTES_MIN)
        self._low_seconds = self._low_seconds + 1 if is_low else 0
        if self._low_seconds >= LOW_SECONDS:
            self._peak_bytes, self._low_seconds = used_bytes, 0
            if system.resident_bytes() <= RESIDENT_BYTES_MAX:
                system.trim_heap()
