"""Notices that the process has not run for a while, and marks the input that waited meanwhile."""

from collections.abc import Callable
from typing import Final

from respkv.node.clients.session import Session
from respkv.node.runtime.node_runtime import NodeRuntime
from respkv.replica.delays import DELAYED_MS, FULL_SOCKET_BYTES_MIN
from respkv.steps import Waits

ACCEPTING_TURNS: Final = 16  # enough to set up the connections of a full listen queue
READ_AHEAD_BYTES_MAX: Final = 64 << 20  # of all clients together
READ_AHEAD_POLL_SECONDS: Final = 0.05  # a sender with more data goes on within a round trip
READ_AHEAD_POLLS_MAX: Final = 10


class Stalls:
    """Maintains `Runtime.awake_ms`. A stall is a frozen process, or a very long turn."""

    def __init__(self, runtime: NodeRuntime, clients: dict[int, Session]) -> None:
        self.accept_wait_ms = 0  # how long a connection that is set up now may have waited
        self._runtime = runtime
        self._clients = clients
        self._recent_ms: list[int] = []
        self._read_ahead_bytes = 0  # since the last moment at which no client was read ahead
        self._readers = 0

    def check(self, delays_input: bool) -> int:
        """Record that the process runs. Return the stall that has delayed input, if any."""
        runtime = self._runtime
        before_ms, runtime.awake_ms = runtime.awake_ms, runtime.monotonic_ms()
        stall_ms = runtime.awake_ms - before_ms
        if stall_ms < DELAYED_MS or not delays_input:
            return 0
        for client in self._clients.values():
            client.note_stall(stall_ms)
        runtime.run_waits(self._accepting(stall_ms))
        return stall_ms

    def accepted_since_ms(self) -> int:
        """Return since when a connection that is accepted now may have waited."""
        return self._runtime.awake_ms - self.accept_wait_ms

    def reading_ahead(self, client: Session, end: Callable[[], None]) -> Waits:
        """Call `end` once a suspended client's input has ceased, or the client has closed.

        If its socket was full, more old input and then its close may still be on the client's side.
        """
        self._readers += 1
        for _ in range(READ_AHEAD_POLLS_MAX):
            before = client.input_bytes()
            yield READ_AHEAD_POLL_SECONDS
            yield 0  # timers may run before the sockets are read
            if client.input_bytes() - before < FULL_SOCKET_BYTES_MIN or client.poll_closed():
                break
        self._readers -= 1
        if not self._readers:
            self._read_ahead_bytes = 0
        end()

    def count_read_ahead(self, size: int) -> bool:
        """Count input that was read ahead, and return whether there is room for more."""
        self._read_ahead_bytes += size
        return self._read_ahead_bytes < READ_AHEAD_BYTES_MAX

    def _accepting(self, stall_ms: int) -> Waits:
        self._recent_ms.append(stall_ms)
        self.accept_wait_ms = max(self._recent_ms)
        for _ in range(ACCEPTING_TURNS):
            yield 0
        self._recent_ms.remove(stall_ms)
        self.accept_wait_ms = max(self._recent_ms, default=0)
