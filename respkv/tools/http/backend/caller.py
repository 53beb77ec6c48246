"""What no node can see of an HTTP request: its waits, which can make a write late, and its host."""

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from respkv.replication.replica.outages import DELAYED_MS
from respkv.tools.http.problems import unavailable

DELAYED_SECONDS: Final = DELAYED_MS / 1000
LATE_SECONDS: Final = 5.5  # above `RETRY_SECONDS`, whose errors name the cause


class Caller:
    """The HTTP client of one request, and how long its next write has waited for the nodes."""

    def __init__(self, closed: asyncio.Future[None]) -> None:
        self._closed = closed
        self._waited_seconds = 0.0

    def note_wait(self, began: float) -> None:
        """Record a wait. Only the longest counts, so that a request that advances is not late."""
        self._waited_seconds = max(self._waited_seconds, time.monotonic() - began)

    @contextmanager
    def writing(self, began: float, close: Callable[[], None]) -> Iterator[None]:
        """Guard one attempt of a write. `close` passes the client's close on, after a delay.

        Raises:
            Problem: the write is too late to be sent (503).
        """
        self.note_wait(began)
        if self._waited_seconds >= (DELAYED_SECONDS if self._closed.done() else LATE_SECONDS):
            raise unavailable("The write has waited too long for a node")
        self._waited_seconds = 0.0

        is_waiting = True

        def on_closed(_: object) -> None:
            if is_waiting:  # otherwise the connection may serve another request
                close()

        loop = asyncio.get_running_loop()
        timer = loop.call_later(DELAYED_SECONDS, self._closed.add_done_callback, on_closed)
        try:
            yield
        finally:
            is_waiting = False
            timer.cancel()
            self._closed.remove_done_callback(on_closed)


current_caller: Final[ContextVar[Caller | None]] = ContextVar("caller", default=None)
# The request is from another host, so its commands must not count as those of a local client.
serves_remote: Final[ContextVar[bool]] = ContextVar("serves_remote", default=False)
