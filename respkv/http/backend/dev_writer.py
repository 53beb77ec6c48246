"""A small writer for demonstrations: what was acknowledged has to be there, whatever is killed.

Each of its keys has a task of its own that counts up in it, and reads before each write that nothing
acknowledged is missing. It begins when somebody asks for its figures and ends when nobody does any more.
"""

import asyncio
import contextlib
import time
from typing import Final

from redis.exceptions import ResponseError

from respkv.http.backend.client import Nodes
from respkv.http.problems import Problem

KEYS: Final = 32  # on most partitions
PREFIX: Final = "respkv:dev-writer"
PAUSE_SECONDS: Final = 0.2  # of each key: 160 writes a second in all
IDLE_SECONDS: Final = 10.0  # without a question it ends
CLOSE_SECONDS: Final = 1.0
# Not acknowledged, so not counted; or somebody else has written there.
NOT_DONE: Final = (Problem, ResponseError, ValueError)


class DevWriter:
    """Counts over all its runs."""

    def __init__(self, nodes: Nodes) -> None:
        self.acknowledged = 0
        self.lost = 0
        self._nodes = nodes
        self._asked = 0.0
        self._task: asyncio.Task[None] | None = None

    def ask(self) -> dict[str, int]:
        """Return the figures, and keep on writing for a while."""
        self._asked = time.monotonic()
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._run())
        return {"acknowledged": self.acknowledged, "lost": self.lost}

    async def close(self) -> None:
        """Stop writing, and leave no keys behind if that is quick."""
        self._asked = -IDLE_SECONDS
        if self._task is not None:
            with contextlib.suppress(asyncio.CancelledError, TimeoutError):
                await asyncio.wait_for(self._task, CLOSE_SECONDS)

    async def _run(self) -> None:
        run = time.time_ns()  # a late command of another run meets other keys
        names = [f"{PREFIX}:{run}:{number}" for number in range(KEYS)]
        await asyncio.gather(*map(self._count_up, names))

    async def _count_up(self, key: str) -> None:
        """Add 1 again and again until nobody asks any more; a late command cannot lower it."""
        held = 0
        while time.monotonic() < self._asked + IDLE_SECONDS:
            with contextlib.suppress(*NOT_DONE):
                found = int(await self._nodes.call("GET", key) or 0)
                self.lost += max(0, held - found)
                held = found
                held = int(await self._nodes.call("INCR", key))
                self.acknowledged += 1
            await asyncio.sleep(PAUSE_SECONDS)
        with contextlib.suppress(*NOT_DONE):
            await self._nodes.call("DEL", key)
