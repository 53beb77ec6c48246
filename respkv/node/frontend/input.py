"""A connection's requests that have not run yet, and when they arrived."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.network.socket_state import socket_state
from respkv.node.clients.stalls import FULL_SOCKET_BYTES_MIN
from respkv.node.frontend.buffers.query_buffer import QueryBuffer
from respkv.node.frontend.dispatch import Dispatcher
from respkv.node.node import Node
from respkv.replica.outages import STALL_MS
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
        self._runs_backlog = False  # one chunk in each turn
        self._is_reading = True
        self._is_lost = False  # the socket is closed; requests that had arrived may still run
        self._when_answered: Callable[[], None] | None = None
        self._unread_ms = 0  # since when input may have waited in the socket,
        self._unread_bytes = 0  # and how much at most
        self._partial_ms = 0  # when the incomplete request began to arrive; 0: there is none
        self._may_hide_close = False  # the socket may have filled up during a long stall
        self._reading_ahead: list[Run] | None = None  # `_waiting`, during `Stalls.reading_ahead`

    def input_bytes(self) -> int:
        return self._parser.buffered_bytes + self._backlog.size

    def _has_input(self) -> bool:
        return bool(self._waiting) or self._backlog.size > 0

    def _update_reading(self) -> None:
        """Pause or resume reading from the socket."""
        raise NotImplementedError

    # --- suspending requests -----------------------------------------------------------------

    @property
    def is_waiting(self) -> bool:
        return self._waiting is not None

    def requests_waiting(self) -> list[Run] | None:
        return self._waiting

    def wait(self) -> None:
        self._suspend(DEFERRED)

    def wait_with(self, argvs: list[Argv]) -> None:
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
        self._suspend(BLOCKED)
        self._when_answered = call
        self._check_answered()

    def _check_answered(self) -> None:
        call = self._when_answered
        if call is not None and self.node.router.is_idle(self):
            self._when_answered = None
            call()

    # --- delayed input; see "Late writes" in replica/DESIGN.md -------------------------------

    def poll_closed(self) -> bool:
        return self.has_closed or self._is_lost or socket_state(self._transport)[1]

    def note_stall(self, began_ms: int, is_long: bool) -> None:
        if not self._is_lost and socket_state(self._transport)[0]:
            self._note_unread(began_ms)
            self._may_hide_close |= is_long

    def _note_unread(self, since_ms: int) -> None:
        if self._unread_bytes <= 0:
            self._unread_ms, self._unread_bytes = since_ms, SOCKET_BYTES_MAX

    def _date_input(self, size: int) -> int:
        """Return when the bytes that were just read have arrived, at the earliest."""
        node = self.node
        arrived_ms = node.runtime.awake_ms
        if node.runtime.fast_monotonic_ms() - arrived_ms >= STALL_MS:
            node.check_stall()
            self._note_unread(arrived_ms)
            self._may_hide_close |= node.stalls.queued_since_ms != 0
        if self._unread_bytes <= 0:
            return arrived_ms
        if self._reading_ahead is not None and not node.stalls.count_read_ahead(size):
            self._end_read_ahead(self._reading_ahead)
        if self._may_hide_close and size >= FULL_SOCKET_BYTES_MIN:
            self._read_ahead()
        self._may_hide_close = False
        self._unread_bytes -= size
        self._check_unread()
        return self._unread_ms

    def _check_unread(self) -> None:
        """Once the socket is empty, further input is new."""
        if self._reading_ahead is None and (self._is_lost or not socket_state(self._transport)[0]):
            self._unread_bytes = 0

    def _read_ahead(self) -> None:
        node = self.node
        # After `self._waiting is None`, compiled code would insist on None despite `wait`.
        if not (self.is_waiting or self._runs_backlog):
            self.wait()
            self._reading_ahead = self._waiting
            end = partial(self._end_read_ahead, self._waiting)
            node.runtime.run_waits(node.stalls.reading_ahead(self, end))

    def _end_read_ahead(self, runs: list[Run] | None) -> None:
        if runs is not None and runs is self._reading_ahead:
            self._reading_ahead = None
            self._check_unread()
            if runs is self._waiting:
                self.resume()
