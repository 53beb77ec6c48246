"""The dashboard's demo workload, which checks that no acknowledged write is lost.

One task per key increments a counter, and verifies before each INCR that the last acknowledged
value is still there. The writer starts on the first poll of its statistics and stops when idle.
"""

import asyncio
import contextlib
import time
from typing import Final

from redis.exceptions import ResponseError

from respkv.http.backend.client import Nodes
from respkv.http.problems import Problem

KEYS: Final = 32  # enough to cover most partitions
PREFIX: Final = "respkv:dev-writer"
PAUSE_SECONDS: Final = 0.2  # per key: 160 writes a second in total
IDLE_SECONDS: Final = 10.0  # stop after this long without a poll
CLOSE_SECONDS: Final = 1.0
# The write was not acknowledged and is not counted, or another client overwrote the key.
IGNORED_ERRORS: Final = (Problem, ResponseError, ValueError)


class DevWriter:
    """The demo workload; its counters accumulate over all runs."""

    def __init__(self, nodes: Nodes) -> None:
        self.acknowledged = 0
        self.lost = 0
        self._nodes = nodes.linearizable()  # a stale read would count as lost writes
        self._asked = 0.0
        self._task: asyncio.Task[None] | None = None

    def poll(self) -> dict[str, int]:
        """Return the counters, and keep writing for another `IDLE_SECONDS`."""
        self._asked = time.monotonic()
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._run())
        return {"acknowledged": self.acknowledged, "lost": self.lost}

    async def close(self) -> None:
        """Stop writing, and delete the keys if that takes less than `CLOSE_SECONDS`."""
        self._asked = -IDLE_SECONDS
        if self._task is not None:
            with contextlib.suppress(asyncio.CancelledError, TimeoutError):
                await asyncio.wait_for(self._task, CLOSE_SECONDS)

    async def _run(self) -> None:
        run = time.time_ns()  # unique keys: a delayed command of an earlier run cannot interfere
        names = [f"{PREFIX}:{run}:{number}" for number in range(KEYS)]
        await asyncio.gather(*map(self._count_up, names))

    async def _count_up(self, key: str) -> None:
        """Increment a key until idle; unlike a SET, a delayed INCR cannot lower the value."""
        held = 0
        while time.monotonic() < self._asked + IDLE_SECONDS:
            with contextlib.suppress(*IGNORED_ERRORS):
                found = int(await self._nodes.call("GET", key) or 0)
                self.lost += max(0, held - found)
                held = found
                held = int(await self._nodes.call("INCR", key))
                self.acknowledged += 1
            await asyncio.sleep(PAUSE_SECONDS)
        with contextlib.suppress(*IGNORED_ERRORS):
            await self._nodes.call("DEL", key)
