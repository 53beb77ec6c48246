"""Clients cache a counter under CLIENT TRACKING, while another client increments it.

The invalidation for an acknowledged increment must precede the reply to any later read, also of
another key. A client drops its cache only for an invalidation, or with its connection.
"""

from typing import Any

from hiredis import PushNotification

from respkv.base.errors import CommandError
from respkv.testing.simulation.violation import Violation
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.model.sender import Sender

KEY, OTHER_KEY = b"{cached}counter", b"{cached}other"
MODES: list[list[bytes]] = [[], [b"BCAST", b"PREFIX", KEY]]
INCREMENTS = 200  # per mille of the writer's requests; in between, the caches are valid


class Writer(Sender):
    """Increments the counter now and then."""

    acknowledged = 0

    def request(self) -> list[bytes]:
        return [b"INCR", KEY] if self.world.happens(INCREMENTS) else [b"PING"]

    def answered(self, reply: Any) -> None:
        if isinstance(reply, int):
            self.acknowledged = reply


class CachingClient(Sender):
    """Reads the counter if it has not cached it, and otherwise another key."""

    def __init__(self, cluster: Cluster, writer: Writer, mode: list[bytes]) -> None:
        super().__init__(cluster)
        self._writer, self._mode = writer, mode
        self._argv: list[bytes] = []  # in flight
        self._least = 0  # the acknowledged value when that was sent
        self.opened()

    def opened(self) -> None:
        self._setup = [[b"HELLO", b"3"], [b"CLIENT", b"TRACKING", b"ON", *self._mode]]
        self._cached: int | None = None

    def request(self) -> list[bytes]:
        read = [b"GET", KEY if self._cached is None else OTHER_KEY]
        self._argv, self._least = self._setup[0] if self._setup else read, self._writer.acknowledged
        return self._argv

    def handle_replies(self, connection: SimulatedConnection, values: list[Any]) -> None:
        for value in values:
            if not isinstance(value, PushNotification):
                super().handle_replies(connection, [value])
            elif connection is self.connection and (value[1] is None or KEY in value[1]):
                self.world.count("invalidations")
                self._cached = None

    def answered(self, reply: Any) -> None:
        if isinstance(reply, CommandError):
            return
        if self._setup:
            del self._setup[0]
        elif self._argv[1] == KEY:
            self._cached = int(reply or 0)
        if self._cached is not None and not self.cluster.has_lost_writes:
            self.world.count("caches checked")
            if self._cached < self._least:
                raise Violation(f"a client still caches {self._cached}, after {self._least}")


def add_tracking(cluster: Cluster) -> None:
    """Add the writer, and a client for each mode of tracking."""
    writer = Writer(cluster)
    cluster.clients += [writer, *[CachingClient(cluster, writer, mode) for mode in MODES]]
