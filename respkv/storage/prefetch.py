"""Finds out which records are *cold*, that is, not in the page cache, and has threads read them.

Prefetching is only a hint. It changes no state, and the later read verifies the record as always.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.storage.records import FileRange, RangeReader, RecordFile, ranges_of
from respkv.storage.volume import Volume

# A probe of a cold record starts its read, which waits if the device's queue is full.
COLD_PROBES_MAX: Final = 32
THREADS_MAX: Final = 16
THREADS_PER_PROBE: Final = 8
RANGES_PER_THREAD: Final = 4  # for fewer, another thread costs more time than it saves
RANGES_PER_CALL_MAX: Final = 64

RunBlocking = Callable[[Callable[[], None], Callable[[OSError | None], None]], None]


class Probe:
    """Collects the cold ones of the records that are about to be read."""

    def __init__(self) -> None:
        self.cold: list[tuple[str, int]] = []  # file names and addresses

    def add(self, file: RecordFile, address: int) -> None:
        """Probe a record; after many cold ones, assume that it is cold too."""
        if len(self.cold) >= COLD_PROBES_MAX or not file.fetch(address):
            self.cold.append((file.name, address))


class _Request:
    """The reads for one probe."""

    def __init__(self, probe: Probe, run_blocking: RunBlocking, then: Callable[[], None]) -> None:
        self.ranges: list[FileRange] = ranges_of(probe.cold)  # that no thread has taken yet
        share = max(-(-len(self.ranges) // THREADS_PER_PROBE), RANGES_PER_THREAD)
        self.ranges_per_call = min(share, RANGES_PER_CALL_MAX)
        self.unread = len(self.ranges)
        self.run_blocking = run_blocking
        self.then = then


class Prefetcher:
    """Shares a few threads among the probes, in turn. Each caller has at most one waiting."""

    def __init__(self, volume: Volume) -> None:
        self.cold_reads = 0  # records
        self._volume = volume
        self._waiting: deque[_Request] = deque()
        self._running: list[RangeReader] = []  # oldest first

    def read(self, probe: Probe, run_blocking: RunBlocking, then: Callable[[], None]) -> None:
        """Call `then` once the cold records of a probe, which has some, are in the page cache."""
        self.cold_reads += len(probe.cold)
        request = _Request(probe, run_blocking, then)
        calls = -(-request.unread // request.ranges_per_call)
        self._waiting.extend([request] * min(calls, THREADS_PER_PROBE))
        self._start_calls()

    def oldest_read(self) -> object:
        """Return a value that stays equal while the oldest call is in one read; None if idle."""
        return (self._running[0], self._running[0].done) if self._running else None

    def _start_calls(self) -> None:
        while self._waiting and len(self._running) < THREADS_MAX:
            request = self._waiting.popleft()
            if request.ranges:
                reader = RangeReader(self._volume, request.ranges[-request.ranges_per_call :])
                del request.ranges[-request.ranges_per_call :]
                self._running.append(reader)
                request.run_blocking(reader.run, partial(self._call_ended, request, reader))

    def _call_ended(self, request: _Request, reader: RangeReader, _: OSError | None) -> None:
        self._running.remove(reader)
        request.unread -= len(reader.ranges)
        is_done = not request.unread
        if request.ranges:
            self._waiting.append(request)
        self._start_calls()
        if is_done:
            request.then()
