"""Switches and reads the change feed in any mode, across failovers and splits."""

from collections import defaultdict
from collections.abc import Callable
from typing import Any, Final

from respkv.data.keyspace.feed import DEFAULT_KEEP, FEED_NAME
from respkv.tools.admin.feed import (
    BATCH_EVENTS,
    FEED,
    IS_OFF,
    SPLIT,
    Cursor,
    Event,
    StreamStatus,
    parse_events,
    parse_status,
)
from respkv.tools.migration.errors import MigrationError
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.refusals import code_of, is_unknown_command
from respkv.tools.remote.router import Router
from respkv.tools.remote.slot_map import Address
from respkv.tools.remote.target import Target

# Readers poll: XREAD BLOCK would need a connection for each partition, and is a log entry.
POLL_SECONDS: Final = 0.02

Call = tuple[bytes | str | int, ...]


class FeedClient:
    """For one thread. Methods raise like `Router.retrying`."""

    def __init__(self, seed: Target, timeout: float) -> None:
        self.router = Router(seed, timeout, f"the deployment at {seed.host}:{seed.port}")
        try:
            self.names: list[bytes] = self.router.call(FEED, b"STREAMS")
        except ErrorReply as refusal:
            if not is_unknown_command(refusal):
                raise
            raise MigrationError(
                f"{seed.host}:{seed.port} is not respkv: name one with --host and --port"
            ) from None

    def close(self) -> None:
        """Close all connections."""
        self.router.close()

    def turn_on(self, keep: int | None, prefixes: list[bytes]) -> None:
        """Turn on all streams. Without `keep`, a feed that is on retains its own."""

        def calls() -> list[Call]:
            keeps = self._present_keeps() if keep is None else [keep] * len(self.names)
            return [(FEED, b"ON", *each, *prefixes) for each in zip(self.names, keeps, strict=True)]

        self._run_on_all(calls)

    def _present_keeps(self) -> list[int]:
        """Return the retention that was chosen, or else each stream's share of the default."""
        statuses = self.statuses()
        shares = [int(name.partition(b"}:")[2] or 0) for name in self.names]
        unsplit = max(shares) // 2 or len(shares)
        defaults = [DEFAULT_KEEP // (each or unsplit) for each in shares]
        pairs = zip(statuses, defaults, strict=True)
        chosen = [status.keep for status, default in pairs if status and status.keep != default]
        return [max(chosen)] * len(defaults) if chosen else defaults

    def turn_off(self) -> None:
        """Turn off all streams."""
        self._run_on_all(lambda: [(FEED, b"OFF", name) for name in self.names])

    def statuses(self) -> list[StreamStatus | None]:
        """Return the status of each stream, or None where it is off. This updates `names`."""
        replies = self._run_on_all(lambda: [(FEED, b"STATUS", name) for name in self.names])
        return [reply and parse_status(reply) for reply in replies]

    def is_sharded(self) -> bool:
        """Return whether the deployment is in cluster mode by now."""
        self.statuses()
        return self.names != [FEED_NAME]

    def _run_on_all(self, calls: Callable[[], list[Call]]) -> list[Any]:
        """Run a call for each of `names`, and start again whenever a split has changed them."""
        while True:
            try:
                own = calls()
                return self.run(list(zip(self.names, own, strict=True)))
            except ErrorReply as refusal:
                if code_of(refusal) != SPLIT:
                    raise
            self.names = self.router.retrying(self._newer_names)

    def _newer_names(self) -> list[bytes]:
        names: list[bytes] = self.router.call_once(self.router.nodes[0], FEED, b"STREAMS")
        if names == self.names or len(names) < len(self.names):
            raise ErrorReply("TRYAGAIN the node has not learned of a split yet")
        return names

    def require_on(self) -> list[StreamStatus]:
        """Like `statuses`, but raise MigrationError unless all streams are on."""
        found = list(filter(None, self.statuses()))
        if len(found) < len(self.names):
            raise MigrationError(IS_OFF)
        return found

    def read(self, cursor: Cursor) -> list[Event]:
        """Return the next events of each stream, without waiting or moving the cursor."""
        while True:
            if len(cursor.ids) != len(self.names):
                cursor.follow_splits(self.require_on())
            partitions = cursor.readable()
            positions = [(self.names[each], cursor.ids[each]) for each in partitions]
            read = b"XREAD", b"COUNT", BATCH_EVENTS, b"STREAMS"
            try:
                replies = self.run([(name, (*read, name, after)) for name, after in positions])
                break
            except ErrorReply as refusal:
                if code_of(refusal) != SPLIT:
                    raise
            cursor.follow_splits(self.require_on())
        return [event for events in map(parse_events, partitions, replies) for event in events]

    def run_in(self, db: int, calls: list[tuple[bytes, Call]]) -> list[Any]:
        """Like `run`. The replies are None for a database that sharding has removed."""
        try:
            return self.run(calls, db)
        except ErrorReply:
            if db == 0 or not self.is_sharded():
                raise
            return [None] * len(calls)

    def run(self, calls: list[tuple[bytes, Call]], db: int | None = None) -> list[Any]:
        """Run idempotent calls, each at the node that serves the key that it is paired with."""

        def attempt() -> list[Any]:
            by_node: defaultdict[Address, list[int]] = defaultdict(list)
            for number, (key, _) in enumerate(calls):
                by_node[self.router.address_of(key)].append(number)
            replies: dict[int, Any] = {}
            for address, numbers in by_node.items():
                client = self.router.client(address)
                if db is not None:
                    client.call("SELECT", str(db))
                own = client.pipeline([calls[number][1] for number in numbers])
                replies.update(zip(numbers, own, strict=True))
            return [replies[number] for number in range(len(calls))]

        return self.router.retrying(attempt)
