"""Spreads the handshakes of many clients over turns.

One takes about a millisecond. When a leader has died, its clients come to the others all at once, and
these would stand still for so long that they look dead themselves.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable
from typing import Final

TURN_SECONDS: Final = 0.002  # of a turn, for handshakes


class Handshakes:
    """Runs steps in the order in which they come, a few each turn."""

    def __init__(self) -> None:
        self._steps: deque[Callable[[], None]] = deque()
        self._is_due = False  # `_run` will be called

    def add(self, step: Callable[[], None]) -> None:
        """Run a step soon."""
        self._steps.append(step)
        self._go_on()

    def _run(self) -> None:
        self._is_due = False
        ends = time.perf_counter() + TURN_SECONDS
        try:
            while self._steps and time.perf_counter() < ends:
                self._steps.popleft()()
        finally:  # a step that fails is reported by the loop, and holds up no other
            self._go_on()

    def _go_on(self) -> None:
        if self._steps and not self._is_due:
            self._is_due = True
            asyncio.get_running_loop().call_soon(self._run)
