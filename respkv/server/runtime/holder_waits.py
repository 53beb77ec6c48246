"""What a leader has measured of its writes' waits for one follower that holds a lease."""

from collections import deque

from respkv.base.clock import Clock
from respkv.replication.cluster.info_parser import RECENT_SECONDS
from respkv.server.runtime.history import SPANS_MAX, History


class HolderWaits:
    """The total for the metrics, the spans for `respkv top`, and the recent peak for the verdict."""

    def __init__(self, clock: Clock) -> None:
        self.total_ms = 0
        self.spans = History(SPANS_MAX)  # the end and the milliseconds of each wait
        self._clock = clock
        self._by_second: deque[list[int]] = deque(maxlen=RECENT_SECONDS)  # it, and its waits' sum

    def add(self, waited_ms: int) -> None:
        """Add a wait that ends now."""
        self.total_ms += waited_ms
        self.spans.add(waited_ms, [self._clock.now_ms(), waited_ms])
        second = self._clock.monotonic_ms() // 1000
        if not self._by_second or self._by_second[-1][0] != second:
            self._by_second.append([second, 0])
        self._by_second[-1][1] += waited_ms

    def peak_ms(self) -> int:
        """Return the most that writes have waited within one of the last `RECENT_SECONDS`."""
        first = self._clock.monotonic_ms() // 1000 - RECENT_SECONDS
        return max([total_ms for second, total_ms in self._by_second if second > first], default=0)
