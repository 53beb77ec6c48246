"""The replicas' runtime on asyncio: clocks, syncs, threads and incremental work."""

import asyncio
import os
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, Final

from librt.time import time as wall_seconds

from respkv.base.clock import SeededRng
from respkv.base.errors import LogFailed
from respkv.base.steps import Steps, failure_of
from respkv.base.system import system
from respkv.data.log.file_io import STAGED_BYTES_MAX, DirectFile
from respkv.data.log.spares import DISK_FULL_ERRNOS
from respkv.data.storage.prefetch import THREADS_MAX
from respkv.server.runtime.fsync import Syncer
from respkv.server.runtime.node_runtime import NodeRuntime

# A slice of incremental work is as long as the rest of the last turn, within these limits. A write
# needs several turns on several nodes, and each waits for a slice.
SLICE_SECONDS_MIN: Final = 0.0005
SLICE_SECONDS: Final = 0.005
SLICE_MS: Final = 5
BACKGROUND_THREADS: Final = 6  # that prefetching leaves to checkpoints and compaction
# A small batch is synced inline while at least 8 of 9 syncs are faster than this, since the sync
# process adds about 100 us. Slower syncs go to that process, and the loop reads requests meanwhile.
QUICK_SYNC_SECONDS: Final = 0.001
QUICK_SYNCS_MIN: Final = 16
DISK_FULL_RETRY_SECONDS: Final = 0.1  # retry interval for a write that found the disk full


class AsyncioRuntime(NodeRuntime):
    """Implements `Runtime` on an asyncio event loop. `failed` gets the error that stops the node."""

    # Compiled code need not test whether attributes with a default are set.
    _monotonic_ms: int = 0
    _read_at: float = 0.0  # of `_monotonic_ms`, by the wall clock
    _valid_until: float = 0.0
    _wall_ms: int = 0
    _wall_read_at: float = 0.0
    _wall_valid_until: float = 0.0

    def __init__(
        self, loop: asyncio.AbstractEventLoop, syncer: Syncer, rearm_watchdog: Callable[[int], None]
    ) -> None:
        super().__init__(loop, SeededRng(int.from_bytes(os.urandom(8), "little")))
        self.failed: asyncio.Future[None] = loop.create_future()
        self._loop = loop
        self._clock_ns = system.clock_ns()
        self._syncer = syncer
        self._rearm_watchdog = rearm_watchdog
        self._steps: deque[Steps[None]] = deque()
        self._slice_ended = 0.0
        self._threads = ThreadPoolExecutor(THREADS_MAX + BACKGROUND_THREADS)
        self._writeback: Future[None] | None = None  # of the last seal
        self._quick_syncs = 0  # score of recent syncs: +1 for a fast one, -8 for a slow one
        self._quick_share = 0.0  # moving average of the share of syncs that were fast
        syncer.attach(loop, self._synced, self.fail)

    def _exit(self, error: BaseException) -> None:
        if not self.failed.done():
            self.failed.set_exception(error)

    def now_ms(self) -> int:
        """Return the wall-clock time in Unix milliseconds, converting it once a millisecond."""
        now = wall_seconds()
        if not self._wall_read_at < now < self._wall_valid_until:
            nanoseconds = time.time_ns()
            self._wall_ms, self._wall_read_at = nanoseconds // 1_000_000, now
            self._wall_valid_until = now + 0.001 - nanoseconds % 1_000_000 * 1e-9
        return self._wall_ms

    def now_us(self) -> int:
        """Like `now_ms`, in microseconds."""
        return time.time_ns() // 1000

    def monotonic_ms(self) -> int:
        """Return monotonic milliseconds, including time during which the machine was suspended."""
        return self._clock_ns() // 1_000_000

    def monotonic_us(self) -> int:
        """Like `monotonic_ms`, in microseconds."""
        return self._clock_ns() // 1000

    def runnable_ms(self) -> int:
        """Return for how long the event loop has run, or has waited for a CPU."""
        return system.runnable_ms()

    def fast_monotonic_ms(self) -> int:
        """Read the monotonic clock once a millisecond; librt's wall clock costs a tenth as much."""
        now = wall_seconds()
        if not self._read_at < now < self._valid_until:
            nanoseconds = self._clock_ns()
            self._monotonic_ms = nanoseconds // 1_000_000
            self._read_at, self._valid_until = now, now + 0.001 - nanoseconds % 1_000_000 * 1e-9
        return self._monotonic_ms

    def start_sync(self, lsn: int) -> None:
        """Sync the WAL: inline if that is fast and could delay nothing else, or in the background."""
        self.send_messages()  # followers write and sync in parallel with the leader
        if (
            not self.log_writer.wait_for_sync  # everysec: one sync covers a second of writes
            or self.has_readers
            or self.has_remote_peers
            or self.wal.written_bytes > STAGED_BYTES_MAX
            or self._quick_syncs < QUICK_SYNCS_MIN
        ):
            self._syncer.sync(self.wal.sync_file, lsn)
            return
        started = time.perf_counter()
        written, error = self._syncer.sync_inline(self.wal.sync_file)
        if error:
            self._sync_failed(lsn, written, error)
            return
        self._note_sync(time.perf_counter() - started)
        self.log_writer.synced(lsn)
        self.send_messages()  # a follower acknowledges before it applies

    def _note_sync(self, seconds: float) -> None:
        self.syncs += 1
        self.sync_seconds += seconds
        self._quick_share += (float(seconds < QUICK_SYNC_SECONDS) - self._quick_share) / 16
        self.has_quick_syncs = self._quick_share > 0.5
        if seconds < QUICK_SYNC_SECONDS:
            self._quick_syncs = min(self._quick_syncs + 1, 2 * QUICK_SYNCS_MIN)
        else:
            self._quick_syncs = max(self._quick_syncs - 8, 0)
            self._time_sync(seconds)

    def _sync_failed(self, lsn: int, written: bool, error: int) -> None:
        if not written and error in DISK_FULL_ERRNOS:
            self.wal.handle_overwrite_enospc()
            self._loop.call_later(DISK_FULL_RETRY_SECONDS, self._sync_again, lsn)
            return
        self.fail(
            LogFailed(
                f"fdatasync of the log failed: {os.strerror(error)}. The state of the log on "
                "disk is unknown, so the server stops: check the disk, then restart the server"
            )
        )

    def _sync_again(self, lsn: int) -> None:
        if not self.is_closed and (
            self.wal.durable_lsn < lsn or self.log_writer.syncing_lsn == lsn
        ):
            self._syncer.sync(self.wal.sync_file, lsn)

    def _write_back_seal(self) -> None:
        # Even starting can block on a congested disk. The call changes no data and consumes no
        # error, so it is harmless if the descriptor has been closed or reused by then.
        file: object = self.wal.sync_file
        if isinstance(file, DirectFile) and (self._writeback is None or self._writeback.done()):
            self._writeback = self._threads.submit(system.start_writeback, file.fd)

    def is_time_up(self, began_ms: int) -> bool:
        """Return whether work that began at `began_ms` has used up its time slice."""
        return self.monotonic_ms() - began_ms >= SLICE_MS

    def set_watchdog(self, factor: int) -> None:
        """Let the rest of this turn take so many times the usual limit of CPU time."""
        self._rearm_watchdog(factor)

    def run_steps(self, steps: Steps[None]) -> None:
        """Run a job incrementally, in time slices. Concurrent jobs take steps round-robin."""
        self._steps.append(steps)
        if len(self._steps) == 1:
            self._slice_ended = time.monotonic()
            self._call_soon(self._run_slice)

    def _run_slice(self) -> None:
        if self.is_closed:
            return
        now = time.monotonic()
        slice_deadline = now + min(max(now - self._slice_ended, SLICE_SECONDS_MIN), SLICE_SECONDS)
        try:
            while self._steps and time.monotonic() < slice_deadline:
                if next(self._steps[0], None) is None:
                    self._steps.popleft()
                else:
                    self._steps.rotate(-1)
        except BaseException as error:
            self.fail(error)
            return
        self._slice_ended = time.monotonic()
        if self._steps:
            self._call_soon(self._run_slice)

    def run_blocking(
        self, call: Callable[[], None], then: Callable[[OSError | None], None]
    ) -> None:
        """Run a call on a thread, and pass its error to `then` on the event loop."""
        self.blocking_calls += 1
        future = self._loop.run_in_executor(self._threads, failure_of, call)
        future.add_done_callback(partial(self._blocking_ended, then))

    def _blocking_ended(self, then: Callable[[OSError | None], None], future: Any) -> None:
        self.blocking_calls -= 1
        self.call_or_fail(lambda: then(future.result()))

    def _synced(self, lsn: int, written: bool, error: int, seconds: float) -> None:
        if error:
            self._sync_failed(lsn, written, error)
        elif not self.is_closed:
            self._note_sync(seconds)
            self._end_sync(lsn)
