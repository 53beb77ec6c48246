"""Switches and reads the change feed of a deployment of any mode, across failovers and moves."""

from collections import defaultdict
from typing import Any, Final

from respkv.admin.feed import (
    BATCH_EVENTS,
    FEED,
    IS_OFF,
    Cursor,
    Event,
    StreamStatus,
    parse_events,
    parse_status,
)
from respkv.keyspace.types.feed import DEFAULT_KEEP
from respkv.migration.errors import MigrationError
from respkv.remote.client import Refused
from respkv.remote.refusals import is_unknown_command
from respkv.remote.router import Router
from respkv.remote.slot_map import Address
from respkv.remote.target import Target

# Readers poll: XREAD BLOCK would need a connection for each partition, and is a log entry.
POLL_SECONDS: Final = 0.02

Call = tuple[bytes | str | int, ...]


class FeedClient:
    """For one thread. Methods raise like `Router.retrying`."""

    def __init__(self, seed: Target, timeout: float) -> None:
        self.router = Router(seed, timeout, f"the deployment at {seed.host}:{seed.port}")
        try:
            self.names: list[bytes] = self.router.call(FEED, b"STREAMS")
        except Refused as refusal:
            if not is_unknown_command(refusal):
                raise
            raise MigrationError(
                f"{seed.host}:{seed.port} is not respkv 0.3.0 or later: name one with --host and "
                "--port"
            ) from None

    def close(self) -> None:
        """Close all connections."""
        self.router.close()

    def turn_on(self, keep: int | None, prefixes: list[bytes]) -> None:
        """Turn on all streams. Without `keep`, a feed that is on retains its own."""
        if keep is None:
            default = DEFAULT_KEEP // len(self.names)
            keep = max([each.keep for each in self.statuses() if each], default=default)
        self.run([(name, (FEED, b"ON", name, keep, *prefixes)) for name in self.names])

    def turn_off(self) -> None:
        """Turn off all streams."""
        self.run([(name, (FEED, b"OFF", name)) for name in self.names])

    def statuses(self) -> list[StreamStatus | None]:
        """Return the status of each stream, or None where it is off."""
        replies = self.run([(name, (FEED, b"STATUS", name)) for name in self.names])
        return [reply and parse_status(reply) for reply in replies]

    def require_on(self) -> list[StreamStatus]:
        """Like `statuses`, but raise MigrationError unless all streams are on."""
        found = list(filter(None, self.statuses()))
        if len(found) < len(self.names):
            raise MigrationError(IS_OFF)
        return found

    def read(self, cursor: Cursor) -> list[Event]:
        """Return the next events of each stream, without waiting or moving the cursor."""
        replies = self.run(
            [
                (name, (b"XREAD", b"COUNT", BATCH_EVENTS, b"STREAMS", name, after))
                for name, after in zip(self.names, cursor.ids, strict=True)
            ]
        )
        return [event for each in enumerate(replies) for event in parse_events(*each)]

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
