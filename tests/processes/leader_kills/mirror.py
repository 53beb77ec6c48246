"""Calls every write command, while the engine of `respkv export --follow` mirrors the keys."""

import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from respkv.data.commands.common.blocking import is_blocking
from respkv.data.commands.table import TABLE, Argv
from respkv.tools.admin.feed import OLDEST, Cursor, Event
from respkv.tools.migration.feed.client import FeedClient
from respkv.tools.migration.feed.destination import Destination
from respkv.tools.migration.feed.mirror import Mirror
from respkv.tools.migration.server import Server
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.router import Router
from respkv.tools.remote.target import Target
from tests.data.feed.calls import Calls
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.processes.leader_kills.loop import KEY, ROUND_SECONDS_MAX
from tests.tools.backup.deployment import Deployment
from tests.tools.migration.data import content
from tests.tools.migration.sources import VALKEY

PREFIX = KEY + b"/"
COUNTER = PREFIX + b"count"
CALLS = 60  # in a burst
_COUNT = b"EVAL", b"return redis.call('INCR', KEYS[1])", b"1", COUNTER


class Mirrored:
    """Each burst has its own keys, so that no later write repairs a lost event.

    For the same reason, flushes and swaps, which make the mirror scan, stay out of database 0.
    """

    def __init__(self, cluster: LocalCluster) -> None:
        self._stack = stack = ExitStack()
        seed = Target("127.0.0.1", cluster.nodes[0].port, "")
        self._writer = stack.enter_context(closing(Router(seed, ROUND_SECONDS_MAX)))
        self._feed = stack.enter_context(closing(FeedClient(seed, ROUND_SECONDS_MAX)))
        self._feed.turn_on(1_000_000, [PREFIX])
        self._cursor = Cursor(OLDEST, self._feed.require_on())
        self._seen: list[Event] = []
        self._bursts = 0
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        copy = stack.enter_context(ServerProcess(directory / "data", "--appendfsync", "no"))
        self._sides = Deployment(*cluster.nodes), Deployment(copy)
        destination = Destination(Server(seed.peer("127.0.0.1", copy.port)))
        self._mirror = Mirror(self._feed, stack.enter_context(closing(destination)))
        self._send([[b"SET", PREFIX, b"v"], [b"FLUSHALL"]])
        self._mirror.catch_up()

    def burst(self, under_way: Callable[[], None]) -> None:
        self._bursts += 1
        with ThreadPoolExecutor(1) as pool:
            writing = pool.submit(self._write, under_way)
            while not writing.done():
                self._mirror.step()
                self._seen += self._read(self._cursor)
                with suppress(TimeoutError):
                    writing.result(0.005)
            writing.result()

    def _write(self, under_way: Callable[[], None]) -> None:
        calls = Calls(self._bursts, f"{PREFIX.decode()}{self._bursts}:")
        self._send(calls.setup)
        for number in range(CALLS):
            if number == CALLS // 3:
                under_way()
            argv = calls.take()
            if argv[0] in (b"FLUSHALL", b"FLUSHDB", b"SWAPDB"):
                if not self._writer.is_cluster_mode:
                    argv = [b"SWAPDB", b"1", b"2"] if argv[0] == b"SWAPDB" else [b"FLUSHDB"]
                    self._send([[b"SELECT", b"1"], argv, [b"SELECT", b"0"]])
            elif is_blocking(TABLE[argv[0]], argv):
                self._send([[b"MULTI"], argv, [b"EXEC"]])
            else:
                self._send([argv, list(_COUNT)])

    def _send(self, commands: list[Argv]) -> None:
        """Send commands once, and wait for a leader if that fails."""
        router = self._writer
        try:
            router.client(router.address_of(KEY)).pipeline(list(map(tuple, commands)))
        except ErrorReply, Unreachable:
            router.call(b"EXISTS", KEY, key=KEY)

    def _read(self, cursor: Cursor) -> list[Event]:
        found: list[Event] = []
        while events := self._feed.read(cursor):
            found += events
            for event in events:
                cursor.advance(event)
        return found

    def verify(self) -> str:
        sides: list[dict[object, object]] = [{}, {}]

        def differences() -> str:
            return str(
                [key for key in sides[0] | sides[1] if sides[0].get(key) != sides[1].get(key)]
            )

        def is_equal() -> bool:  # a key may expire between the two reads
            self._mirror.catch_up()
            for number, side in enumerate(self._sides):
                values = content(side, VALKEY)
                del values["functions"]
                sides[number] = {at: value for at, value in values.items() if PREFIX in at[1]}
            return sides[0] == sides[1]

        wait_until(is_equal, differences, seconds=ROUND_SECONDS_MAX)
        seen = self._seen + self._read(self._cursor)
        stored = self._read(Cursor(OLDEST, self._feed.require_on()))
        assert seen == stored[: len(seen)], "events have changed after they were read"
        count = int(self._writer.call(b"GET", COUNTER, key=KEY))
        assert count == sum(event.key == COUNTER for event in seen), "not one event for each INCR"
        return f"the mirror equals the source: {len(sides[0]):,} keys, {len(seen):,} events"

    def close(self) -> None:
        self._stack.close()
