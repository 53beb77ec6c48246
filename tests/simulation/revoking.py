"""A user who is created and deleted again and again, while nodes and leaders come and go.

Others are that user, and write. Nothing may stay in the data that was sent after a deletion was
acknowledged, and before the user was created anew.

python -m tests.simulation.revoking [--seed N | --seeds A..B] [--seconds 60]
"""

import sys
from bisect import bisect_right
from typing import Any

from respkv.errors import CommandError
from respkv.simulation.host import PORT_BASE
from respkv.simulation.violation import Violation
from respkv.simulation.world import MILLISECOND, SECOND
from tests.simulation.cluster import Cluster
from tests.simulation.connection import SimulatedConnection
from tests.simulation.runs import run_seeds

BOBS = 4
CREATE = [b"ACL", b"SETUSER", b"bob", b"on", b"nopass", b"~bob:*", b"+set"]
DELETE = [b"ACL", b"DELUSER", b"bob"]
PATIENCE = 4 * SECOND
SHOWN = ("deletions", "writes of the user", "refused to the user", "leaders", "restarts")


class Sender:
    """Sends one command at a time, as a `User` of `Cluster` does, and goes to another node if told."""

    def __init__(self, cluster: "RevokingCluster") -> None:
        self.cluster = cluster
        self.world = cluster.world
        self.connection: SimulatedConnection | None = None
        self.stopped = False
        self.waits = False
        self._node_id = 0
        self._sent = 0

    def start(self) -> None:
        """Begin."""
        self.soon()

    def soon(self) -> None:
        """Send the next command in a while."""
        self.world.after(self.world.between(1, 60) * MILLISECOND, self._next)

    def _next(self) -> None:
        if self.stopped or self.waits:
            return
        connection = self.connection
        if connection is None or not connection.open:
            node = self.cluster.nodes[self._node_id or self.world.between(1, self.cluster.size)]
            self._node_id = 0
            if not node.booted:
                self.soon()
                return
            connection = self.connection = SimulatedConnection(self, node)  # type: ignore[arg-type]
            self.opened()
        self.waits = True
        self._sent = sent = self._sent + 1
        argv = self.request()

        def arrive() -> None:
            if connection.open and connection.node.booted:
                connection.node.handle(lambda: submit(connection))
            else:
                connection.break_off()

        def submit(connection: SimulatedConnection) -> None:
            connection.command(0, *argv)
            connection.end_of_input()

        def impatient() -> None:
            if self.waits and sent == self._sent:
                connection.break_off()

        self.world.after(self.world.between(100, MILLISECOND), arrive)
        self.world.after(PATIENCE, impatient)

    def take(self, connection: SimulatedConnection, values: list[Any]) -> None:
        """A reply has come."""
        if connection is not self.connection or not values:
            return
        self.waits = False
        self.answered(values[0])
        if isinstance(values[0], CommandError) and values[0].text.startswith(b"MOVED"):
            self._node_id = int(values[0].text.rpartition(b":")[2]) - PORT_BASE
            connection.leave()
            self.connection = None
        self.soon()

    def lost(self, connection: SimulatedConnection) -> None:
        """The connection is gone, and with it what would have been answered."""
        if connection is self.connection:
            self.connection, self.waits = None, False
            self.soon()

    def look_again(self, node: object, after_ms: int) -> None:
        """It has not written anything that it might read."""

    def opened(self) -> None:
        """A new connection."""

    def request(self) -> list[bytes]:
        """Return the next command."""
        raise NotImplementedError

    def answered(self, reply: Any) -> None:
        """Take its reply."""


class Admin(Sender):
    """Creates and deletes the user; `forbidden` has when it certainly did not exist."""

    def __init__(self, cluster: "RevokingCluster") -> None:
        super().__init__(cluster)
        self.forbidden: list[tuple[int, int]] = []
        self._deleted_at = 0
        self._creates = True
        self._is_creating = True

    def request(self) -> list[bytes]:
        """Create the user, or delete it."""
        self._is_creating = self._creates
        if self._creates and self._deleted_at:
            self.forbidden.append((self._deleted_at, self.world.now))
            self._deleted_at = 0
        return CREATE if self._creates else DELETE

    def answered(self, reply: Any) -> None:
        """Go on with the other one, once this is done."""
        if isinstance(reply, CommandError):
            return
        if not self._is_creating:
            self.world.count("deletions")
            self._deleted_at = self.world.now
        self._creates = not self._is_creating


class Bob(Sender):
    """Is that user, as long as it may."""

    def __init__(self, cluster: "RevokingCluster") -> None:
        super().__init__(cluster)
        self._logged_in = False

    def opened(self) -> None:
        """It has to log in first."""
        self._logged_in = False

    def request(self) -> list[bytes]:
        """Log in, or write a key of its own."""
        if not self._logged_in:
            return [b"AUTH", b"bob", b""]
        key = b"bob:%d" % len(self.cluster.sent)
        self.cluster.sent[key] = self.world.now
        return [b"SET", key, b""]

    def answered(self, reply: Any) -> None:
        """Count what was allowed."""
        if isinstance(reply, CommandError):
            self.world.count("refused to the user")
        elif self._logged_in:
            self.world.count("writes of the user")
        else:
            self._logged_in = True


class RevokingCluster(Cluster):
    """A cluster with these users beside the others."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.sent: dict[bytes, int] = {}  # keys that the user has written, and when it sent that
        self.admin = Admin(self)
        self.users += [self.admin, *[Bob(self) for _ in range(BOBS)]]  # type: ignore[list-item]

    def run(self, seconds: int) -> None:
        """Run it, then look at what the user has written."""
        super().run(seconds)
        begins = [begin for begin, _ in self.admin.forbidden]
        for key, sent in self.sent.items():
            at = bisect_right(begins, sent) - 1
            if at >= 0 and sent < self.admin.forbidden[at][1]:
                (leader,) = self.leading(self.partition_of(key))
                leader.keyspace.select(0)
                if leader.keyspace.contains(key):
                    raise Violation(f"{key!r} was sent at {sent}, when its user did not exist")


if __name__ == "__main__":
    sys.exit(run_seeds("tests.simulation.revoking", RevokingCluster, 60, SHOWN))
