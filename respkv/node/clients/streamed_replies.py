"""Sends long replies: a few milliseconds of work between two turns, for one client after the other."""

from collections import deque
from collections.abc import Callable

from respkv.node.clients.session import Session
from respkv.node.runtime.loop import Loop
from respkv.replica.runtime import Runtime


class LongReplies:
    """The clients with a long reply under way that can take more of it now."""

    def __init__(self, loop: Loop, runtime: Runtime, fail: Callable[[BaseException], None]) -> None:
        self._loop = loop
        self._runtime = runtime
        self._fail = fail
        self._ready: deque[Session] = deque()
        self._began_ms = 0

    @property
    def is_busy(self) -> bool:
        """Whether one is being made, or sent to a client that takes it."""
        return bool(self._ready)

    def add(self, client: Session) -> None:
        """Go on with this client's long reply."""
        self._ready.append(client)
        if len(self._ready) == 1:
            self._loop.call_soon(self._run_slice)

    def has_time(self) -> bool:
        """Return whether the slice goes on."""
        return not self._runtime.is_time_up(self._began_ms)

    def _run_slice(self) -> None:
        client = self._ready[0]
        self._began_ms = self._runtime.monotonic_ms()
        try:
            goes_on = client.send_some()
        except BaseException as error:  # what `answer_to` does not answer
            self._fail(error)
            return
        self._ready.popleft()
        if goes_on:
            self._ready.append(client)
        if self._ready:
            self._loop.call_soon(self._run_slice)
