"""Spreads TLS handshakes over turns.

A handshake takes about a millisecond. When a leader dies, its clients reconnect to the other nodes
all at once. Without a budget those nodes would stall long enough to be suspected dead too.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable
from typing import Final

TURN_SECONDS: Final = 0.002  # time budget for handshakes in each turn


class HandshakeQueue:
    """Runs handshake steps in FIFO order, a few in each turn."""

    def __init__(self) -> None:
        self._steps: deque[Callable[[], None]] = deque()
        self._is_scheduled = False  # `_run` is scheduled

    def add(self, step: Callable[[], None]) -> None:
        """Queue a handshake step."""
        self._steps.append(step)
        self._schedule()

    def _run(self) -> None:
        self._is_scheduled = False
        deadline = time.perf_counter() + TURN_SECONDS
        try:
            while self._steps and time.perf_counter() < deadline:
                self._steps.popleft()()
        finally:  # the loop reports a failed step; the remaining steps still run
            self._schedule()

    def _schedule(self) -> None:
        if self._steps and not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._run)
