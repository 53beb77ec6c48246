"""Schedules streamed replies: one slice of a few milliseconds between turns, round-robin."""

from collections import deque

from respkv.server.node.clients.session import Session
from respkv.server.runtime.node_runtime import NodeRuntime


class StreamedReplyScheduler:
    """The queue of clients that have a streamed reply in flight, and can accept more of it."""

    def __init__(self, runtime: NodeRuntime) -> None:
        self._runtime = runtime
        self._ready: deque[Session] = deque()
        self._began_ms = 0

    @property
    def is_busy(self) -> bool:
        """Whether a streamed reply is being built, or sent to a client that keeps up."""
        return bool(self._ready)

    def add(self, client: Session) -> None:
        """Schedule the next slice of this client's streamed reply."""
        self._ready.append(client)
        if len(self._ready) == 1:
            self._runtime.call_after_input(self._run_slice)

    def has_time(self) -> bool:
        """Return whether the current slice has time left."""
        return not self._runtime.is_time_up(self._began_ms)

    def _run_slice(self) -> None:
        client = self._ready[0]
        self._began_ms = self._runtime.monotonic_ms()
        has_more = client.send_some()
        self._ready.popleft()
        if has_more:
            self._ready.append(client)
        if self._ready:
            self._runtime.call_after_input(self._run_slice)
