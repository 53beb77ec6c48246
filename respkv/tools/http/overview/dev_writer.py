"""The dashboard's demo workload, which checks that no acknowledged write is lost.

One task per key increments a counter, and verifies with each GET and INCR that the last acknowledged
value is still there. The writer starts on the first poll of its statistics and stops when idle.
"""

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Iterator
from typing import Final

from redis.exceptions import ResponseError

from respkv.tools.admin.health import Fields
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.overview.activity import application_commands
from respkv.tools.http.overview.collector import Collector
from respkv.tools.http.problems import Problem, Unauthorized

KEYS: Final = 32  # enough to cover most partitions
PREFIX: Final = "respkv:dev-writer"
PAUSE_SECONDS: Final = 0.2  # per key: 160 writes a second in total
IDLE_SECONDS: Final = 10.0  # stop after this long without a poll
CLOSE_SECONDS: Final = 1.0
DELETE_PAUSE_SECONDS: Final = 1.0
DELETING_COMMANDS: Final = ("flushall", "flushdb", "swapdb", "del", "unlink", "getdel")
EVIDENCE_POLLS: Final = 3  # the node that has counted a deletion may miss one


class DevWriter:
    """The demo workload; its counters accumulate over all runs."""

    def __init__(self, nodes: Nodes, collector: Collector) -> None:
        self.acknowledged = 0
        self.lost = 0
        # A stale read would count as lost writes. None once the nodes have rejected the login.
        self._nodes: Nodes | None = nodes.linearizable()
        self._finder = nodes.topology.monitor.finder
        self._collector = collector
        self._asked = 0.0
        self._is_counting = False
        self._runs: set[asyncio.Task[None]] = set()  # the earlier ones are deleting their keys

    def poll(self, caller: Nodes) -> dict[str, int]:
        """Return the counters, and keep writing for another `IDLE_SECONDS`.

        The writer takes the caller's login if its own has been rejected.
        """
        self._nodes = self._usable() or caller.linearizable()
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
        held, before = 0, self._collector.infos
        while time.monotonic() < self._asked + IDLE_SECONDS:
            if nodes := self._usable():
                with self._ignoring_errors():
                    for command, added in (("GET", 0), ("INCR", 1)):
                        infos = self._collector.infos
                        found = int(await nodes.call(command, key) or 0) - added
                        if found < held and not await self._was_deleted(found, before):
                            self.lost += held - found
                        held, before = found + added, infos
                    self.acknowledged += 1
            await asyncio.sleep(PAUSE_SECONDS)

    async def _was_deleted(self, found: int, before: dict[str, Fields]) -> bool:
        """Return whether an eviction or a client's deletion since a poll explains a counter."""
        if found > 1:  # after a deletion, an INCR with an unknown outcome may have left 1
            return False
        collector = self._collector
        for _ in range(EVIDENCE_POLLS):
            await asyncio.sleep(collector.due - time.monotonic())
            await collector.latest()
            if _deletions(collector.infos) - _deletions(before):
                return True
        return False

    async def _delete(self, key: str) -> None:
        """Keep trying, because an outage may outlast the writer."""
        while True:
            if self._finder.is_ready and (nodes := self._usable()):
                with self._ignoring_errors():
                    await nodes.call("DEL", key)
                    return
            await asyncio.sleep(DELETE_PAUSE_SECONDS)

    def _usable(self) -> Nodes | None:
        """Return the client, unless its login has been rejected or its user has logged out."""
        return None if self._nodes is None or self._nodes.pool.is_closed else self._nodes

    @contextlib.contextmanager
    def _ignoring_errors(self) -> Iterator[None]:
        """The write was not acknowledged and is not counted, or another client overwrote the key."""
        with contextlib.suppress(Problem, ResponseError, ValueError):
            try:
                yield
            except Unauthorized:
                self._nodes = None


def _deletions(infos: dict[str, Fields]) -> Counter[tuple[str, str]]:
    """Return the evictions and the calls of `DELETING_COMMANDS`, by node process."""
    counts: Counter[tuple[str, str]] = Counter()
    for fields in infos.values():
        commands, process = application_commands(fields), fields["run_id"]
        counts[process, "evicted"] = int(fields["evicted_keys"])
        for name in commands.keys() & DELETING_COMMANDS:
            counts[process, name] = commands[name]["calls"]
    return counts
