"""A connection's requests that have not run yet, and how long they have waited."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.network.socket_state import socket_state
from respkv.node.frontend.buffers.query_buffer import QueryBuffer
from respkv.node.frontend.dispatch import Dispatcher
from respkv.node.node import Node
from respkv.replica.delays import DELAYED_MS, FULL_SOCKET_BYTES_MIN
from respkv.wire.request import RequestParser
from respkv.wire.run import Argv, Run, encode_command

# The states of request processing; node/DESIGN.md has the diagram. `resume` returns to RUNNING.
RUNNING: Final = 0  # requests are dispatched as they arrive
DEFERRED: Final = 1  # the next request needs an earlier reply, a leader, or the end of a pause
BLOCKED: Final = 2  # in a command that may wait forever, such as BLPOP: EOF is handled at once
STREAMING: Final = 3  # requests wait until the streamed replies have been sent
SOCKET_BYTES_MAX: Final = 16 << 20  # input that may wait in the socket buffers of both ends


class ConnectionInput(Dispatcher):
    """The part of `Connection` that holds suspended requests and unparsed input."""

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self._parser = RequestParser(node.config["proto-max-bulk-len"])
        self._transport: Any = None
        self._state = RUNNING
        self._waiting: list[Run] | None = None  # parsed requests; None exactly while RUNNING
        self._backlog = QueryBuffer()  # unparsed bytes that follow `_waiting`
        self._read_pause_reasons: set[str] = set()
        self._is_lost = False  # the socket is closed; requests that had arrived may still run
        self._when_answered: Callable[[], None] | None = None
        self._deferred_ms = 0  # since when the first of `_waiting` has waited; 0: not counted
        self._is_paused = False  # that wait is for the end of CLIENT PAUSE
        # `waited_ms` holds for the requests that begin within so many more bytes of input,
        self._delayed_bytes = 0
        self._delayed_unread = 0  # and for at most so many that are still in the socket.
        self._reading_ahead: list[Run] | None = None  # `_waiting`, during `Stalls.reading_ahead`

    def input_bytes(self) -> int:
        return self._parser.buffered_bytes + self._backlog.size

    def _has_input(self) -> bool:
        return bool(self._waiting) or self._backlog.size > 0

    def _pause_reading(self, reason: str) -> None:
        """Pause reading, because the client sends faster than its requests run.

        A client in a blocking command is still read, so that a disconnect is detected.
        """
        self._read_pause_reasons.add(reason)
        if not (self.closing or self._is_lost):
            self._transport.pause_reading()

    def _resume_reading(self, reason: str) -> None:
        self._read_pause_reasons.discard(reason)
        if not (self._read_pause_reasons or self.closing or self._is_lost):
            self._transport.resume_reading()

    # --- suspending requests -----------------------------------------------------------------

    @property
    def is_waiting(self) -> bool:
        return self._waiting is not None

    def requests_waiting(self) -> list[Run] | None:
        return self._waiting

    def wait(self) -> None:
        self._suspend(DEFERRED)

    def wait_with(self, argvs: list[Argv]) -> None:
        if self.node.cluster is not None or self.node.guarded:
            self._count_wait()
        self.wait()
        waiting = self._waiting
        if waiting is not None and argvs:
            waiting.append((argvs, b"".join(map(encode_command, argvs))))
            self._is_deferred = True

    def _suspend(self, state: int) -> None:
        """Leave RUNNING. If the connection is already suspended, it keeps its state."""
        if self._waiting is None:
            self._waiting = []
            self._state = state

    def block_when_answered(self, call: Callable[[], None]) -> None:
        if self.node.cluster is not None:
            self._count_wait()
        self._suspend(BLOCKED)
        self._when_answered = call
        self._check_answered()

    def _check_answered(self) -> None:
        call = self._when_answered
        if call is not None and self.node.router.is_idle(self):
            self._when_answered = None
            if self._state == BLOCKED and self._deferred_ms:
                if self.blocked is None:
                    self._end_wait()
                self._deferred_ms = 0  # the client has asked for any other wait
            call()

    # --- delayed input; see "Late writes" in replica/DESIGN.md -------------------------------

    def poll_closed(self) -> bool:
        return self.has_closed or self._is_lost or socket_state(self._transport)[1]

    def note_stall(self, stall_ms: int) -> None:
        self._note_delay(stall_ms, not self._is_lost and socket_state(self._transport)[0])

    def _count_wait(self) -> None:
        """Before the connection is suspended: its requests will wait for others than itself."""
        if self._waiting is None:
            self._deferred_ms = self.node.runtime.fast_monotonic_ms()
            self._is_paused = self.node.guarded and self.node.pause.holds(self)

    def _end_wait(self) -> int:
        """Add the wait to the requests. Return when it began, or 0 for a pause, which has no limit."""
        began_ms, self._deferred_ms = self._deferred_ms, 0
        waited_ms = self.node.runtime.fast_monotonic_ms() - began_ms
        if waited_ms >= DELAYED_MS:
            is_unread = bool(self._read_pause_reasons) and socket_state(self._transport)[0]
            self._note_delay(DELAYED_MS if self._is_paused else waited_ms, is_unread)
        return 0 if self._is_paused else began_ms

    def _note_delay(self, waited_ms: int, is_in_socket: bool) -> None:
        self._end_delay()
        if is_in_socket or self._has_input() or self._parser.buffered_bytes:
            self.waited_ms = max(self.waited_ms, waited_ms)
            self._delayed_bytes = self._backlog.size
            if is_in_socket:
                self._delayed_unread = SOCKET_BYTES_MAX

    def _read_delayed(self, size: int) -> None:
        """Count bytes that have waited in the socket. Once that is empty, further input is new."""
        self._delayed_bytes += size
        if self._reading_ahead is not None:
            if not self.node.stalls.count_read_ahead(size):
                self._end_read_ahead(self._reading_ahead)
        elif size >= FULL_SOCKET_BYTES_MIN and self._delayed_unread == SOCKET_BYTES_MAX:
            self._read_ahead()
        has_more = self._reading_ahead is not None or socket_state(self._transport)[0]
        self._delayed_unread = max(self._delayed_unread - size, 0) if has_more else 0
        if not self._delayed_unread:
            self._end_read_ahead(self._reading_ahead)

    def _read_ahead(self) -> None:
        node = self.node
        # After `self._waiting is None`, compiled code would insist on None despite `wait`.
        if node.cluster is not None and not self.is_waiting and not self._read_pause_reasons:
            self.wait()
            self._reading_ahead = self._waiting
            end = partial(self._end_read_ahead, self._waiting)
            node.runtime.run_waits(node.stalls.reading_ahead(self, end))

    def _end_read_ahead(self, runs: list[Run] | None) -> None:
        if runs is not None and runs is self._reading_ahead:
            self._reading_ahead = None
            self._read_delayed(0)
            if runs is self._waiting:
                self.resume()

    def _end_delay(self) -> None:
        has_unparsed = self._delayed_bytes + self._parser.buffered_bytes > 0
        if not (has_unparsed or self._waiting or self._delayed_unread):
            self.waited_ms = 0
