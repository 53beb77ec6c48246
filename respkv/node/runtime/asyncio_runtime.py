"""The replicas' runtime on asyncio: turns, clocks, group commit and the flushing of replies."""

import asyncio
import os
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final

from librt.time import time as wall_seconds

from respkv.clock import SeededRng
from respkv.errors import LogFailed
from respkv.log.file_io import STAGED_BYTES_MAX
from respkv.log.spares import DISK_FULL_ERRNOS
from respkv.log.wal import Wal
from respkv.node.runtime.fsync import Syncer
from respkv.replica.client import Client
from respkv.replica.log_writer import LogWriter
from respkv.replica.runtime import Runtime
from respkv.steps import Steps, failure_of
from respkv.storage.prefetch import THREADS_MAX
from respkv.system import system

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
SEAL_SECONDS: Final = 0.01  # idle time after which the last batch is sealed
LONE_INPUTS_MIN: Final = 8  # after this many in a row, a client seems to be the only one
COALESCE_SECONDS: Final = 0.01  # ready replies stop waiting for the client's next ones after this


class NodeRuntime(Runtime):
    """Implements `Runtime` on an asyncio event loop."""

    # Set by the constructor of `Node`, like `notifier` and `send_messages`.
    on_end_of_turn: Callable[[], None]

    def __init__(self, loop: asyncio.AbstractEventLoop, wal: Wal, syncer: Syncer) -> None:
        self.rng = SeededRng(int.from_bytes(os.urandom(8), "little"))
        self.failed: asyncio.Future[None] = loop.create_future()
        self.log_writer: LogWriter
        self.current_client: Client | None = None  # the client whose input is being dispatched
        self.before_replies: Callable[[], None] | None = None  # one-shot hook for this turn
        self._loop = loop
        self._call_soon = loop.call_soon
        self._clock_ns = system.clock_ns()
        self._monotonic_ms = 0
        self._read_at = self._valid_until = 0.0  # of `_monotonic_ms`, by the wall clock
        self._end_turn_callback: Callable[[], None] = self._end_turn  # bound once
        self.wal = wal
        self._syncer = syncer
        self._ready_clients: list[Client] = []
        self._answered: list[Client] = []  # flushed once all readable clients have been read
        self._last_answered: Client | None = None
        self._last_reader = 0  # the `id` of the client whose input came last
        self._inputs_in_a_row = 0
        self._ends_with_input = False  # `end_input` ends the turn, if that is requested
        self._partly_answered: list[Client] = []  # flushed together with their next replies
        self._coalesce_timer_runs = False
        self._steps: deque[Steps[None]] = deque()
        self._slice_ended = 0.0
        self._turn_requested = False
        self._in_turn = False
        self._threads = ThreadPoolExecutor(THREADS_MAX + BACKGROUND_THREADS)
        self.blocking_calls = 0  # that threads are running
        self.syncs = 0  # number of WAL syncs
        self.sync_seconds = 0.0  # total duration of those syncs
        self._quick_syncs = 0  # score of recent syncs: +1 for a fast one, -8 for a slow one
        self._quick_share = 0.0  # moving average of the share of syncs that were fast
        self.turn_seconds = 0.0  # delay before the end of each turn, to throttle writes
        self.seals = False  # once the WAL is open: seal it with an empty batch when idle
        self._seal_requested = False
        self._closed = False
        syncer.attach(loop, self._synced, self.fail)

    def close(self) -> None:
        """Stop all writing, because the WAL is about to be closed."""
        self._closed = True

    def now_ms(self) -> int:
        """Return the wall-clock time in Unix milliseconds."""
        return time.time_ns() // 1_000_000

    def monotonic_ms(self) -> int:
        """Return monotonic milliseconds, including time during which the machine was suspended."""
        return self._clock_ns() // 1_000_000

    def monotonic_us(self) -> int:
        """Like `monotonic_ms`, in microseconds."""
        return self._clock_ns() // 1000

    def call_soon(self, call: Callable[[], object]) -> None:
        """Schedule a call on the event loop. An error in it stops the node."""
        self._call_soon(self._call_or_fail, call)

    def _call_or_fail(self, call: Callable[[], object]) -> None:
        try:
            if not self._closed:
                call()
        except BaseException as error:
            self.fail(error)

    def call_later(self, seconds: float, call: Callable[[], object]) -> object:
        """Schedule a call on the event loop."""
        return self._loop.call_later(seconds, call)

    def fast_monotonic_ms(self) -> int:
        """Read the monotonic clock once a millisecond; librt's wall clock costs a tenth as much."""
        now = wall_seconds()
        if not self._read_at < now < self._valid_until:
            nanoseconds = self._clock_ns()
            self._monotonic_ms = nanoseconds // 1_000_000
            self._read_at, self._valid_until = now, now + 0.001 - nanoseconds % 1_000_000 * 1e-9
        return self._monotonic_ms

    def request_end_of_turn(self) -> None:
        """Schedule the end of the turn, after every currently readable socket has been read."""
        if not self._turn_requested:
            self._turn_requested = True
            if self.turn_seconds:
                self._loop.call_later(self.turn_seconds, self._end_turn)
            elif not self._ends_with_input:
                self._call_soon(self._end_turn_callback)

    def begin_input(self, client: Client) -> None:
        """Note that a client's socket is being read; `end_input` must follow.

        No other input would join the turn of a lone client, so it needs no callback of the loop.
        """
        if id(client) != self._last_reader:
            self._last_reader, self._inputs_in_a_row = id(client), 0
        elif self._inputs_in_a_row < LONE_INPUTS_MIN:
            self._inputs_in_a_row += 1
        else:
            self._ends_with_input = not (self._turn_requested or self._in_turn or self.turn_seconds)

    def end_input(self) -> None:
        """End the turn of a lone client."""
        if self._ends_with_input:
            self._ends_with_input = False
            if self._turn_requested:
                self._end_turn()

    def request_sending(self) -> None:
        """Make sure that a turn ends, so that queued messages and replies are sent."""
        if not self._in_turn:
            self.request_end_of_turn()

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
        if not self._closed and (self.wal.durable_lsn < lsn or self.log_writer.syncing_lsn == lsn):
            self._syncer.sync(self.wal.sync_file, lsn)

    def is_time_up(self, began_ms: int) -> bool:
        """Return whether work that began at `began_ms` has used up its time slice."""
        return self.monotonic_ms() - began_ms >= SLICE_MS

    def run_steps(self, steps: Steps[None]) -> None:
        """Run a job incrementally, in time slices. Concurrent jobs take steps round-robin."""
        self._steps.append(steps)
        if len(self._steps) == 1:
            self._slice_ended = time.monotonic()
            self._call_soon(self._run_slice)

    def _run_slice(self) -> None:
        if self._closed:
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
        try:
            if not self._closed:
                then(future.result())
        except BaseException as error:
            self.fail(error)

    def replies_ready(self, client: Client) -> None:
        """Send the client's replies when the turn ends."""
        if client is not self.current_client:
            self._ready_clients.append(client)
            self.request_sending()

    def input_answered(self, client: Client) -> None:
        """Send the replies that a client's input produced, at once if it seems to be the only
        client.

        With many clients, doing all reads and then all writes takes a sixth less time than
        alternating.
        """
        if client is self._last_answered:
            client.send_replies()
            return
        self._last_answered = client
        self.has_readers = True
        if not self._answered:
            self._call_soon(self._send_answered)
        self._answered.append(client)

    def input_partly_answered(self, client: Client) -> None:
        """Send the client's replies together with its next ones, or after COALESCE_SECONDS.

        A pipeline such as GET, SET then costs one system call and one wake-up, not two.
        """
        client.coalesced_replies = len(client.replies)
        self._partly_answered.append(client)
        if not self._coalesce_timer_runs:
            self._coalesce_timer_runs = True
            self._loop.call_later(COALESCE_SECONDS, self._end_coalescing)

    def _end_coalescing(self) -> None:
        self._coalesce_timer_runs = False
        waiting, self._partly_answered = self._partly_answered, []
        for client in waiting:
            client.send_replies()

    def _send_answered(self) -> None:
        answered, self._answered = self._answered, []
        for client in answered:
            client.send_replies()

    def fail(self, error: BaseException) -> None:
        """Stop the node. A violated invariant or a failed disk is never worked around."""
        if not self.failed.done():
            self.failed.set_exception(error)

    def _end_turn(self, is_another_scheduled: bool = False) -> None:
        # Forgetting a scheduled call would add one. Work that always requests another turn, such
        # as a mass expiry, would then run several times between two reads of the sockets.
        self._turn_requested = is_another_scheduled
        if self._closed:
            return
        if self._answered:  # these clients do not wait for the disk
            self._send_answered()
        self._in_turn = True
        try:
            self.log_writer.end_turn()
        except BaseException as error:
            self.fail(error)
            return
        if self.before_replies is not None:
            hook, self.before_replies = self.before_replies, None
            hook()
        self._in_turn = self.has_readers = False
        self.send_messages()
        self._send_replies()
        self.on_end_of_turn()
        if self.seals and not self._seal_requested and not self.wal.sealed:
            self._seal_requested = True
            self._loop.call_later(SEAL_SECONDS, self._seal)

    def _seal(self) -> None:
        self._seal_requested = False
        try:
            if self.log_writer.idle and not self._closed:
                self.log_writer.seal()
        except BaseException as error:
            self.fail(error)

    def _synced(self, lsn: int, written: bool, error: int, seconds: float) -> None:
        if error:
            self._sync_failed(lsn, written, error)
            return
        if self._closed:
            return
        self._note_sync(seconds)
        try:
            # Apply the newly durable entries in this turn, not in the next one.
            is_scheduled = self._turn_requested
            self._turn_requested = self._in_turn = True
            self.log_writer.synced(lsn)
            self._end_turn(is_scheduled)
        except BaseException as failure:
            self.fail(failure)

    def _send_replies(self) -> None:
        if self._ready_clients:
            ready, self._ready_clients = self._ready_clients, []
            for client in ready:
                client.send_replies()
        if self._partly_answered:
            waiting, self._partly_answered = self._partly_answered, []
            for client in waiting:
                if len(client.replies) == client.coalesced_replies:
                    self._partly_answered.append(client)
                else:
                    client.send_replies()
