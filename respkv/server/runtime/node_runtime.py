"""A node's turns, the flushing of its replies, and its failure, on any event loop."""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.clock import Rng
from respkv.base.steps import Waits
from respkv.data.log.wal import Wal
from respkv.replication.replica.client import Client
from respkv.replication.replica.log_writer import LogWriter
from respkv.replication.replica.outages import Intervals
from respkv.replication.replica.peer_clocks import PeerClocks
from respkv.replication.replica.runtime import Runtime
from respkv.server.runtime.history import SPAN_SECONDS_MIN, SPANS_MAX, History
from respkv.server.runtime.holder_waits import HolderWaits
from respkv.server.runtime.loop import Loop

SEAL_MS: Final = 10  # time without a write, after which the last batch is sealed
LONE_INPUTS_MIN: Final = 8  # after this many in a row, a client seems to be the only one
COALESCE_SECONDS: Final = 0.01  # ready replies stop waiting for the client's next ones after this


class NodeRuntime(Runtime):
    """The part of `Runtime` that the server and the simulator share.

    A subclass adds the clocks, the syncs and the threads, and ends the process after a failure.
    """

    # Set by the constructor of `Node`, like `notifier` and `send_messages`.
    on_end_of_turn: Callable[[], None]
    # Set by `LifeCycle`, like `storage`.
    wal: Wal
    log_writer: LogWriter

    def __init__(self, loop: Loop, rng: Rng) -> None:
        self.rng = rng
        self.peer_clocks = PeerClocks()
        self.freezes, self.long_turns = Intervals(), Intervals()
        self.has_failed = False  # nothing is applied or sent any more
        self.is_closed = False  # no scheduled call runs any more
        self.current_client: Client | None = None  # the client whose input is being dispatched
        self.blocking_calls = 0  # that threads are running
        self.syncs = 0  # number of WAL syncs
        self.sync_seconds = 0.0  # total duration of those syncs
        self.sync_spans = History(SPANS_MAX)  # the end and the milliseconds of the slow ones
        self.holder_waits: dict[int, HolderWaits] = {}  # by node number
        self.turn_seconds = 0.0  # delay before the end of each turn, to throttle writes
        self.seals = False  # once the WAL is open: seal it with an empty batch when idle
        self._call_soon: Callable[[Callable[[], object]], object] = loop.call_soon
        self._call_later: Callable[[float, Callable[[], object]], object] = loop.call_later
        self._end_turn_callback: Callable[[], None] = self._end_turn  # bound once
        self._ready_clients: list[Client] = []
        self._answered: list[Client] = []  # flushed once all readable clients have been read
        self._last_answered: Client | None = None
        self._last_reader = 0  # the `id` of the client whose input came last
        self._inputs_in_a_row = 0
        self._ends_with_input = False  # `end_input` ends the turn, if that is requested
        self._partly_answered: list[Client] = []  # flushed together with their next replies
        self._coalesce_timer_runs = False
        self._turn_requested = False
        self._in_turn = False
        self._seal_requested = False
        self._noted_lsn = 0  # `wal.next_lsn` when `_seal_due_ms` was set
        self._seal_due_ms = 0

    def runnable_ms(self) -> int:
        """Return for how long the event loop has run, or has waited for a CPU."""
        return 0

    def note_holder_wait(self, peer: int, waited_ms: int) -> None:
        """Keep the wait for INFO and RESPKV.TOP."""
        if peer not in self.holder_waits:
            self.holder_waits[peer] = HolderWaits(self)
        self.holder_waits[peer].add(waited_ms)

    # --- stopping ----------------------------------------------------------------------------

    def close(self) -> None:
        """Stop all writing, because the WAL is about to be closed."""
        self.is_closed = True

    def fail(self, error: BaseException) -> None:
        """Stop the node. A violated invariant or a fault of the machine is never worked around.

        The loop runs on while the process winds down, but an entry may be half applied. So the
        replies that wait are never sent: the entry may yet be skipped.
        """
        if not self.has_failed:
            self.has_failed = self.is_closed = True
            self._exit(error)

    def report_bug(self, message: str) -> None:
        """Log a broken rule that endangers no data. The simulator fails instead."""
        logging.getLogger("respkv").error("%s. Please report this bug", message)

    def _exit(self, error: BaseException) -> None:
        """Begin to end the process with this error."""
        raise NotImplementedError

    # --- scheduling: an error in any of these calls stops the node ---------------------------

    def call_or_fail(self, call: Callable[[], object]) -> None:
        """Run a call now, unless the node has stopped."""
        try:
            if not self.is_closed:
                call()
        except BaseException as error:
            self.fail(error)

    def call_soon(self, call: Callable[[], object]) -> None:
        """Schedule a call on the event loop."""
        self._call_soon(partial(self.call_or_fail, call))

    def call_later(self, seconds: float, call: Callable[[], object]) -> object:
        """Schedule a call on the event loop."""
        return self._call_later(seconds, partial(self.call_or_fail, call))

    def call_after_input(self, call: Callable[[], object]) -> None:
        """Like `call_soon`, for the next slice of long work, which lets time pass."""
        self.call_soon(call)

    def run_waits(self, waits: Waits) -> None:
        """Run work up to its first wait, and the rest after each wait."""
        seconds = next(waits, None)
        if seconds is None:
            return
        if seconds > 0:
            self.call_later(seconds, partial(self.run_waits, waits))
        else:
            self.call_after_input(partial(self.run_waits, waits))

    # --- turns -------------------------------------------------------------------------------

    def request_end_of_turn(self) -> None:
        """Schedule the end of the turn, after every currently readable socket has been read."""
        if not self._turn_requested:
            self._turn_requested = True
            if self.turn_seconds:
                self._call_later(self.turn_seconds, self._end_turn_callback)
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
            self._ends_with_input = not (
                self._turn_requested or self._in_turn or self.turn_seconds > 0
            )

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

    def _end_turn(self, is_another_scheduled: bool = False) -> None:
        # Forgetting a scheduled call would add one. Work that always requests another turn, such
        # as a mass expiry, would then run several times between two reads of the sockets.
        self._turn_requested = is_another_scheduled
        if self.is_closed:
            return
        if self._answered:  # these clients do not wait for the disk
            self._send_answered()
        self._in_turn = True
        try:
            self.log_writer.end_turn()
        except BaseException as error:
            self.fail(error)
            return
        if self.send_broadcasts is not None:
            self.send_broadcasts()
        self._in_turn = self.has_readers = False
        self.send_messages()
        self._send_replies()
        self.on_end_of_turn()
        if self.seals and not self.wal.sealed:
            if self.wal.next_lsn != self._noted_lsn:
                self._noted_lsn = self.wal.next_lsn
                self._seal_due_ms = self.fast_monotonic_ms() + SEAL_MS
            if not self._seal_requested:
                self._request_seal(SEAL_MS)

    def _request_seal(self, delay_ms: int) -> None:
        self._seal_requested = True
        self.call_later(delay_ms / 1000, self._seal)

    def _seal(self) -> None:
        self._seal_requested = False
        if self.log_writer.idle:
            left_ms = self._seal_due_ms - self.monotonic_ms()
            if left_ms > 0:
                self._request_seal(left_ms)
            else:
                self.seal_if_quiet()

    def seal_if_quiet(self) -> None:
        """Seal the `idle` log, unless it is in use: then each batch does that for those before it."""
        lsn = self.wal.next_lsn
        if self.monotonic_ms() >= self._seal_due_ms:
            self.log_writer.seal()
            if self.wal.next_lsn != lsn:
                self._write_back_seal()
        else:
            self.log_writer.store_end_if_due()

    def _write_back_seal(self) -> None:
        """Begin to write the seal's page, or the next direct write would have to do that first."""

    def _time_sync(self, seconds: float) -> None:
        is_awaited = self.log_writer.wait_for_sync
        self.note_latency("aof-fsync-always" if is_awaited else "aof-fsync-background", seconds)
        if is_awaited and seconds >= SPAN_SECONDS_MIN:
            duration_ms = int(seconds * 1000)
            self.sync_spans.add(duration_ms, [self.now_ms(), duration_ms])

    def _end_sync(self, lsn: int) -> None:
        """Apply the entries that a background sync has made durable now, not in the next turn."""
        try:
            is_scheduled = self._turn_requested
            self._turn_requested = self._in_turn = True
            self.log_writer.synced(lsn)
            self._end_turn(is_scheduled)
        except BaseException as failure:
            self.fail(failure)

    # --- replies -----------------------------------------------------------------------------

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
            self._call_later(COALESCE_SECONDS, self._end_coalescing)

    def _end_coalescing(self) -> None:
        self._coalesce_timer_runs = False
        waiting, self._partly_answered = self._partly_answered, []
        for client in waiting:
            client.send_replies()

    def _send_answered(self) -> None:
        answered, self._answered = self._answered, []
        for client in answered:
            client.send_replies()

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
