"""Statistics over the last few seconds, from one sample a tick: rates and peaks."""

from collections import deque
from typing import Final, NamedTuple

from librt.vecs import vec
from mypy_extensions import i64

from respkv.replication.cluster.info_parser import RECENT_SECONDS

RATE_TICKS: Final = 16  # both windows are as long as those of Redis
PEAK_TICKS: Final = 80


class Totals(NamedTuple):
    """The counters whose rates INFO reports."""

    commands: int = 0
    input_bytes: int = 0
    output_bytes: int = 0
    peer_input_bytes: int = 0
    peer_output_bytes: int = 0


class RecentPeak:
    """The largest size of the last `PEAK_TICKS` ticks."""

    def __init__(self) -> None:
        self._by_tick: vec[i64] = vec[i64]([0] * PEAK_TICKS)  # a ring
        self._current: i64 = 0

    def note(self, size: int) -> None:
        """Record a size."""
        if size > self._by_tick[self._current]:
            self._by_tick[self._current] = size

    def tick(self) -> None:
        """Begin a new tick, and forget the oldest."""
        self._current = (self._current + 1) % PEAK_TICKS
        self._by_tick[self._current] = 0

    def peak(self) -> int:
        """Return the largest recent size."""
        peak: i64 = 0
        for size in self._by_tick:
            peak = max(peak, size)
        return peak


class RecentCounts:
    """How much some counters have grown in the last `RECENT_SECONDS`."""

    def __init__(self) -> None:
        self.due_ms = 0  # the monotonic time of the next sample
        self._samples: deque[dict[str, int]] = deque(maxlen=RECENT_SECONDS)

    def add(self, now_ms: int, totals: dict[str, int]) -> None:
        """Add the sample of one second."""
        self.due_ms = now_ms + 1000
        self._samples.append(totals)

    def growth(self, totals: dict[str, int]) -> dict[str, int]:
        """Return the growth up to these totals."""
        oldest = self._samples[0] if self._samples else totals
        return {name: max(0, total - oldest[name]) for name, total in totals.items()}


class Samples:
    """A node's recent counters, its largest client buffers, and its time above maxmemory."""

    def __init__(self) -> None:
        self.input_buffer = RecentPeak()
        self.output_buffer = RecentPeak()
        self.recent = RecentCounts()
        self.over_limit_ms = 0  # since the data last grew beyond maxmemory; 0 while it fits
        self.over_limit_total_ms = 0
        self._totals: deque[tuple[int, Totals]] = deque(maxlen=RATE_TICKS + 1)

    def add(self, now_ms: int, totals: Totals, is_over_limit: bool) -> None:
        """Add the sample of one tick. `now_ms` is monotonic."""
        if is_over_limit and self._totals:
            elapsed_ms = now_ms - self._totals[-1][0]
            self.over_limit_ms += elapsed_ms
            self.over_limit_total_ms += elapsed_ms
        else:
            self.over_limit_ms = 0
        self._totals.append((now_ms, totals))
        self.input_buffer.tick()
        self.output_buffer.tick()

    def rates(self) -> Totals:
        """Return how much each counter has recently grown per second."""
        if not self._totals:
            return Totals()
        (first_ms, first), (last_ms, last) = self._totals[0], self._totals[-1]
        elapsed_ms = max(1, last_ms - first_ms)
        return Totals(
            *[1000 * max(0, last[at] - first[at]) // elapsed_ms for at in range(len(last))]
        )
