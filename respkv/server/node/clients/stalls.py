"""Notices that the process has not read its sockets for a while, and dates the input in them."""

from collections.abc import Callable
from typing import Final

from respkv.base.steps import Waits
from respkv.replication.consensus.election_timer import TICK_MS
from respkv.replication.replica.outages import STALL_MS
from respkv.replication.replica.replica import Replica
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting import reasons
from respkv.server.runtime.node_runtime import NodeRuntime

ACCEPTING_TURNS: Final = 16  # enough to set up the connections of a full listen queue
FULL_SOCKET_BYTES_MIN: Final = 16 << 10  # less input than this cannot have filled a socket
READ_AHEAD_BYTES_MAX: Final = 64 << 20  # of all clients together
READ_AHEAD_POLL_SECONDS: Final = 0.05  # a sender with more data goes on within a round trip
READ_AHEAD_POLLS_MAX: Final = 10


class Stalls:
    """Maintains `Runtime.awake_ms`.

    A stall is a long turn, a freeze, or both. The process was frozen for the part in which it
    neither ran nor waited for a CPU. Freezes less than a tick apart are one, because the node has had
    no time to get rid of the writes that waited.
    """

    def __init__(self, runtime: NodeRuntime, clients: dict[int, Session]) -> None:
        self._runtime = runtime
        self._clients = clients
        self._runnable_ms = 0  # at the last check
        self._freeze: tuple[int, int] | None = None  # when the last one began and ended
        self._recent_ms: list[int] = []  # when the stalls began whose connections are being set up
        self._read_ahead_bytes = 0  # since the last moment at which no client was read ahead
        self._readers = 0

    @property
    def queued_since_ms(self) -> int:
        """When the stall began that the listen queue may have waited through; 0: there is none."""
        return self._recent_ms[0] if self._recent_ms else 0

    def check(self, replicas: Callable[[], list[Replica]]) -> None:
        """Record that the process of a node with peers runs, and any stall before that."""
        runtime = self._runtime
        before_ms, runnable_ms = runtime.awake_ms, self._runnable_ms
        now_ms = runtime.awake_ms = runtime.monotonic_ms()
        self._runnable_ms = runtime.runnable_ms()
        if now_ms - before_ms < STALL_MS:
            return
        frozen_from_ms = min(before_ms + self._runnable_ms - runnable_ms, now_ms)
        runtime.long_turns.add(before_ms, frozen_from_ms)
        if now_ms - frozen_from_ms >= STALL_MS:
            if self._freeze is not None and frozen_from_ms - self._freeze[1] < TICK_MS:
                frozen_from_ms = self._freeze[0]
            self._freeze = frozen_from_ms, now_ms
        runtime.freezes.add(frozen_from_ms, now_ms)
        for replica in replicas():
            if replica.leads:
                replica.outages.leader_stalls.add(min(before_ms, frozen_from_ms), now_ms)
            else:
                replica.outages.add(frozen_from_ms, now_ms)
        is_long = now_ms - before_ms >= min(runtime.delayed_ms, runtime.late_ms)
        for client in self._clients.values():
            client.socket.note_stall(before_ms, is_long)
        if is_long:
            runtime.run_waits(self._accepting(before_ms))

    def reading_ahead(self, client: Session) -> Waits:
        """Let a client's requests wait until its input has ceased, or it has closed.

        If its socket was full, more old input and then its close may still be on the client's side.
        """
        wait = client.inbox.begin_wait(reasons.READ_AHEAD)
        self._readers += 1
        for _ in range(READ_AHEAD_POLLS_MAX):
            before = client.inbox.unparsed_bytes()
            yield READ_AHEAD_POLL_SECONDS
            yield 0  # timers may run before the sockets are read
            if (
                client.inbox.unparsed_bytes() - before < FULL_SOCKET_BYTES_MIN
                or client.poll_closed()
            ):
                break
        self._readers -= 1
        if not self._readers:
            self._read_ahead_bytes = 0
        client.socket.check_unread()
        wait.end()

    def count_read_ahead(self, size: int) -> bool:
        """Count input that was read ahead, and return whether there is room for more."""
        self._read_ahead_bytes += size
        return self._read_ahead_bytes < READ_AHEAD_BYTES_MAX

    def _accepting(self, began_ms: int) -> Waits:
        self._recent_ms.append(began_ms)
        for _ in range(ACCEPTING_TURNS):
            yield 0
        self._recent_ms.remove(began_ms)
