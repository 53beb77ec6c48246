"""Finds out which records are *cold*, that is, not in the page cache, and waits until they are.

Prefetching is only a hint: a lookup reads whatever the probe has not handed over.

The failed read of a probe has started the I/O, and a thread costs more CPU than a fast device takes
time. So a cold probe is first repeated in the next turns. Then threads wait for the newest one only,
and the others are repeated when that has ended.
"""

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, Protocol

from respkv.data.storage.damage import RecordLost
from respkv.data.storage.records import FileRange, RangeReader, merged, range_of
from respkv.data.storage.table import Table
from respkv.data.storage.volume import Volume

# A probe of a cold record starts its read, which waits if the device's queue is full.
COLD_PROBES_MAX: Final = 32
THREADS_MAX: Final = 16
THREADS_PER_PROBE: Final = 8
RANGES_PER_THREAD: Final = 4  # for fewer, another thread costs more time than it saves
RANGES_PER_CALL_MAX: Final = 64
POLL_US: Final = 200
POLLS_MAX: Final = 64  # in a row, if the clock stands still
# Polling earns one point when it succeeds, and costs these when it does not. Without points, a probe
# is repeated only once, which earns a point too, so polling is tried again now and then.
POLL_FAILURE_POINTS: Final = 8
POLL_POINTS_MAX: Final = 64


class Scheduler(Protocol):
    """The part of a node's runtime that prefetching needs."""

    def monotonic_us(self) -> int:
        """Return monotonic microseconds."""

    def call_soon(self, call: Callable[[], object]) -> None:
        """Schedule a call for the next turn."""

    def run_blocking(
        self, call: Callable[[], None], then: Callable[[OSError | None], None]
    ) -> None:
        """Run a call on a thread."""


class ColdRead:
    """The record of a key, or else of a position."""

    def __init__(
        self, table: Table, key: bytes | None, position: int, address: int, is_whole: bool
    ) -> None:
        self.table = table
        self.key = key
        self.position = position
        self.address = address
        self.is_whole = is_whole
        self.file_name = table.file_at(address).name

    def is_still_cold(self) -> bool:
        """Probe again."""
        if self.key is None:
            return self.table.fetch_at(self.position, self.is_whole) != 0
        return self.table.fetch_key(self.key, self.is_whole) != 0


class Probe:
    """Collects the cold ones of the records that are about to be read, whole or only their heads.

    After many cold ones, it assumes that the others are cold too.
    """

    def __init__(self) -> None:
        self.cold: list[ColdRead] = []

    def add_record(self, table: Table, key: bytes, is_whole: bool) -> None:
        """Probe the record of a key, if it has one."""
        if len(self.cold) >= COLD_PROBES_MAX:
            address = table.likely_address(key)
        else:
            address = table.fetch_key(key, is_whole)
        if address:
            self.cold.append(ColdRead(table, key, -1, address, is_whole))

    def add_position(self, table: Table, position: int, is_whole: bool) -> None:
        """Probe the record at a position."""
        if len(self.cold) >= COLD_PROBES_MAX or table.fetch_at(position, is_whole):
            self.cold.append(ColdRead(table, None, position, table.address(position), is_whole))

    def read_cold(self) -> None:
        """Read the cold records, waiting for the device; raises like `Table.read`."""
        for cold in self.cold:
            with suppress(RecordLost):
                if cold.key is not None:
                    cold.table.find(cold.key, cold.is_whole)
                elif cold.is_whole:
                    cold.table.read(cold.position)
                else:
                    cold.table.read_head(cold.position)

    def repeat(self) -> bool:
        """Probe the cold records again, up to the first that still is; return whether none is."""
        while self.cold and not self.cold[-1].is_still_cold():
            self.cold.pop()
        return not self.cold


class _Request:
    """The wait for one probe."""

    def __init__(self, probe: Probe, scheduler: Scheduler, then: Callable[[], None]) -> None:
        self.probe = probe
        self.scheduler = scheduler
        self.then = then
        self.began_us = scheduler.monotonic_us()
        self.rounds = 0  # of reads by threads
        self.ranges: list[FileRange] = []  # that no thread has taken yet
        self.ranges_per_call = 0
        self.unread = 0


class Prefetcher:
    """Shares a few threads among the probes, in turn. Each caller has at most one waiting."""

    def __init__(self, volume: Volume) -> None:
        self._volume = volume
        self._polled: list[_Request] = []  # oldest first; a poll is scheduled unless it is empty
        self._polls = 0
        self._poll_points = POLL_POINTS_MAX
        self._behind: dict[_Request, list[_Request]] = {}  # older ones, which have no thread
        self._waiting: deque[_Request] = deque()  # for a thread
        self._running: list[RangeReader] = []  # oldest first

    def read(self, probe: Probe, scheduler: Scheduler, then: Callable[[], None]) -> None:
        """Call `then` once the cold records of a probe, which has some, are in the page cache."""
        request = _Request(probe, scheduler, then)
        if len(probe.cold) > COLD_PROBES_MAX:  # not all of its reads have started
            self._use_threads(request)
            return
        if not self._polled:
            scheduler.call_soon(self._poll)
        self._polled.append(request)

    def tick(self) -> None:
        """Let no probe wait long for the read of another, which may hang."""
        for request in list(self._behind):
            self._release_behind(request)

    def oldest_read(self) -> object:
        """Return a value that stays equal while the oldest call is in one read; None if idle."""
        return (self._running[0], self._running[0].done) if self._running else None

    def _poll(self) -> None:
        polled, count = self._polled, 0
        while count < len(polled) and polled[count].probe.repeat():
            count += 1
        ready, cold = polled[:count], polled[count:]
        self._polled = []
        self._polls = 0 if ready else self._polls + 1
        self._poll_points = min(self._poll_points + count, POLL_POINTS_MAX)
        if cold:
            scheduler = cold[0].scheduler
            is_late = scheduler.monotonic_us() - cold[0].began_us > POLL_US
            if self._poll_points > 0 and not (is_late or self._polls > POLLS_MAX):
                self._polled = cold
                scheduler.call_soon(self._poll)
            else:
                self._poll_points += -POLL_FAILURE_POINTS if self._poll_points > 0 else 1
                self._polls = 0
                self._behind[cold[-1]] = cold[:-1]
                self._use_threads(cold[-1])
        for request in ready:
            request.then()

    def _release_behind(self, request: _Request) -> None:
        for older in self._behind.pop(request, []):
            if older.probe.repeat():
                older.then()
            else:
                self._use_threads(older)

    def _use_threads(self, request: _Request) -> None:
        # A head that is cold again has no checksum of its own, so the whole record is needed.
        is_again = request.rounds > 0
        request.rounds += 1
        request.ranges = merged(
            [
                range_of(at.file_name, at.address, at.is_whole or is_again)
                for at in request.probe.cold
            ]
        )
        request.unread = len(request.ranges)
        share = max(-(-request.unread // THREADS_PER_PROBE), RANGES_PER_THREAD)
        request.ranges_per_call = min(share, RANGES_PER_CALL_MAX)
        calls = -(-request.unread // request.ranges_per_call)
        self._waiting.extend([request] * min(calls, THREADS_PER_PROBE))
        self._start_calls()

    def _start_calls(self) -> None:
        while self._waiting and len(self._running) < THREADS_MAX:
            request = self._waiting.popleft()
            if request.ranges:
                reader = RangeReader(self._volume, request.ranges[-request.ranges_per_call :])
                del request.ranges[-request.ranges_per_call :]
                self._running.append(reader)
                request.scheduler.run_blocking(
                    reader.run, partial(self._call_ended, request, reader)
                )

    def _call_ended(self, request: _Request, reader: RangeReader, _: OSError | None) -> None:
        self._running.remove(reader)
        request.unread -= len(reader.ranges)
        is_read = not request.unread
        if request.ranges:
            self._waiting.append(request)
        self._start_calls()
        if is_read:
            self._release_behind(request)
            if request.probe.repeat() or request.rounds > 1 or request.probe.cold[-1].is_whole:
                request.then()
            else:
                self._use_threads(request)
