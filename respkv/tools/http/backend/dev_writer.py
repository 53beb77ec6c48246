"""The dashboard's demo workload, which checks that no acknowledged write is lost.

One task per key increments a counter, and verifies before each INCR that the last acknowledged
value is still there. The writer starts on the first poll of its statistics and stops when idle.
"""

import asyncio
import contextlib
import time
from typing import Final

from redis.exceptions import ResponseError

from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.backend.connection import checked
from respkv.tools.http.problems import Problem

KEYS: Final = 32  # enough to cover most partitions
PREFIX: Final = "respkv:dev-writer"
PAUSE_SECONDS: Final = 0.2  # per key: 160 writes a second in total
IDLE_SECONDS: Final = 10.0  # stop after this long without a poll
CLOSE_SECONDS: Final = 1.0
DELETE_PAUSE_SECONDS: Final = 1.0
# The write was not acknowledged and is not counted, or another client overwrote the key.
IGNORED_ERRORS: Final = (Problem, ResponseError, ValueError)


class DevWriter:
    """The demo workload; its counters accumulate over all runs."""

    def __init__(self, nodes: Nodes) -> None:
        self.acknowledged = 0
        self.lost = 0
        self._nodes = nodes.linearizable()  # a stale read would count as lost writes
        self._asked = 0.0
        self._is_counting = False
        self._runs: set[asyncio.Task[None]] = set()  # the earlier ones are deleting their keys

    def poll(self) -> dict[str, int]:
        """Return the counters, and keep writing for another `IDLE_SECONDS`."""
        self._asked = time.monotonic()
        if not self._is_counting:
            self._is_counting = True
            self._runs.add(run := asyncio.create_task(self._run()))
            run.add_done_callback(self._runs.discard)
        return {"acknowledged": self.acknowledged, "lost": self.lost}

    async def close(self) -> None:
        """Stop writing, and delete the keys if that takes less than `CLOSE_SECONDS`."""
        self._asked = -IDLE_SECONDS
        with contextlib.suppress(asyncio.CancelledError, TimeoutError):
            await asyncio.wait_for(asyncio.gather(*self._runs), CLOSE_SECONDS)

    async def _run(self) -> None:
        run = time.time_ns()  # unique keys: a delayed command of an earlier run cannot interfere
        names = [f"{PREFIX}:{run}:{number}" for number in range(KEYS)]
        try:
            await asyncio.gather(*map(self._count_up, names))
        finally:
            self._is_counting = False
        await asyncio.gather(*map(self._delete, names))

    async def _count_up(self, key: str) -> None:
        """Increment a key until idle; unlike a SET, a delayed INCR cannot lower the value."""
        held = 0
        while time.monotonic() < self._asked + IDLE_SECONDS:
            with contextlib.suppress(*IGNORED_ERRORS):
                found = int(await self._nodes.call("GET", key) or 0)
                # After an eviction, an INCR with an unknown outcome may have left 1.
                if found < held and not (found <= 1 and await self._has_evicted()):
                    self.lost += held - found
                held = found
                held = int(await self._nodes.call("INCR", key))
                self.acknowledged += 1
            await asyncio.sleep(PAUSE_SECONDS)

    async def _has_evicted(self) -> bool:
        nodes, argv = self._nodes, [b"INFO", b"stats"]
        is_cluster = await nodes.is_cluster_mode()
        infos = await nodes.call_all(argv) if is_cluster else [await nodes.call(*argv)]
        return any([parse_info(checked(each).decode())["evicted_keys"] != "0" for each in infos])

    async def _delete(self, key: str) -> None:
        """Keep trying, because an outage may outlast the writer."""
        while True:
            with contextlib.suppress(*IGNORED_ERRORS):
                await self._nodes.call("DEL", key)
                return
            await asyncio.sleep(DELETE_PAUSE_SECONDS)
