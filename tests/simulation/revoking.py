"""Users are created and deleted, and a function is replaced, while nodes and leaders come and go.

Nothing may run for a user that was sent after its deletion was acknowledged. No call may run a
function whose successor was acknowledged before. In the end all partitions have the same of both.

python -m tests.simulation.revoking [--seed N | --seeds A..B] [--seconds 60]
"""

import sys
from typing import Any

from respkv.errors import CommandError
from respkv.simulation.violation import Violation
from respkv.simulation.world import MILLISECOND, SECOND
from tests.simulation.model.cluster import HEAL_SECONDS, Cluster
from tests.simulation.model.sender import Sender
from tests.simulation.runs import run_seeds

WRITERS = 2
ASKERS = 4  # no write keeps them waiting or sends them on, so they stay at a node that is cut off
CALLERS = 2
CUTS_PER_MILLE = 200  # of deletions, while there are other troubles
CUT_MS = 5_000
LAST_CUT_SECONDS = HEAL_SECONDS - 3  # before the end: one cut has the cluster to itself
LIBRARY = b"#!lua name=changing\nredis.register_function('version', function() return %d end)"
SHOWN = (
    *("deletions", "writes of the user", "refused to the user"),
    *("functions replaced", "functions called", "leaders", "restarts"),
)


class Admin(Sender):
    """Creates one user after the other, and deletes each."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.name = self._tried = b"nobody"  # the latest user that was acknowledged, and sent
        self.deleted: set[bytes] = set()
        self.logged_in_at: set[int] = set()  # nodes where it asks
        self._exists = False
        self._until = 0
        self.cuts_until = 0

    def request(self) -> list[bytes]:
        """Create a user, let it work for a while, or delete it."""
        if not self._exists:  # never the same again: an attempt without an answer may yet be done
            self._tried = b"bob%d" % self.world.now
            return [b"ACL", b"SETUSER", self._tried, *b"on nopass ~bob:* +set +config".split()]
        if self.world.now < self._until:
            return [b"PING"]
        self._cut_a_node_off()
        return [b"ACL", b"DELUSER", self.name]

    def _cut_a_node_off(self) -> None:
        """Now and then have a node miss the deletion: other troubles seldom last long enough."""
        cluster, world = self.cluster, self.world
        others = self.logged_in_at - {self.connection.node.id if self.connection else 0}
        is_calm = world.now < self.cuts_until and not cluster.network.cut
        if others and is_calm and (cluster.troubles.over or world.happens(CUTS_PER_MILLE)):
            links = cluster.network.isolate(min(others))
            world.after(CUT_MS * MILLISECOND, lambda: cluster.network.mend(links))

    def answered(self, reply: Any) -> None:
        """Go on with the next step, once this is done."""
        if reply == b"OK":
            self.name, self._exists = self._tried, True
            self.logged_in_at.clear()
            self._until = self.world.now + self.world.between(100, 500) * MILLISECOND
        elif isinstance(reply, int):
            self.world.count("deletions")
            self.deleted.add(self.name)
            self._exists = False


class Bob(Sender):
    """Is the latest user, as long as it may; `forbidden` has the keys that it has sent too late."""

    def __init__(self, cluster: Cluster, admin: Admin, writes: bool) -> None:
        super().__init__(cluster)
        self.forbidden: list[bytes] = []
        self._admin = admin
        self._writes = writes
        self._name = b""
        self._logged_in = self._is_late = False

    def opened(self) -> None:
        """It has to log in first."""
        self._logged_in = False

    def request(self) -> list[bytes]:
        """Log in, write a new key, or ask what a node could answer without a leader."""
        if not self._logged_in:
            self._name = self._admin.name
            return [b"AUTH", self._name, b""]
        self._is_late = self._name in self._admin.deleted
        if not self._writes:
            return [b"CONFIG", b"GET", b"port"]
        key = b"bob:%b:%d" % (self._name, self.world.now)
        if self._is_late:
            self.forbidden.append(key)
        return [b"SET", key, b""]

    def answered(self, reply: Any) -> None:
        """Count what was allowed."""
        if isinstance(reply, CommandError):
            self.world.count("refused to the user")
        elif not self._logged_in:
            self._logged_in = True
            if self.connection is not None and not self._writes:
                self._admin.logged_in_at.add(self.connection.node.id)
        elif self._is_late:
            raise Violation(f"a command has run for {self._name!r} after its deletion")
        elif reply == b"OK":
            self.world.count("writes of the user")


class Librarian(Sender):
    """Replaces a function by one that returns the next number."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.acknowledged = 0  # the latest
        self.unsure: set[int] = set()  # these may be loaded at any time
        self._version = 0

    def request(self) -> list[bytes]:
        """Load the next version, now and then."""
        if self.world.chance.below(8):
            return [b"PING"]
        self._version += 1
        self.unsure.add(self._version)
        return [b"FUNCTION", b"LOAD", b"REPLACE", LIBRARY % self._version]

    def answered(self, reply: Any) -> None:
        """Note what every partition has to have from now on."""
        if reply == b"changing":
            self.world.count("functions replaced")
            self.acknowledged = self._version
            self.unsure.remove(self._version)


class Caller(Sender):
    """Calls that function in any partition."""

    def __init__(self, cluster: Cluster, librarian: Librarian) -> None:
        super().__init__(cluster)
        self._librarian = librarian
        self._oldest = 0

    def request(self) -> list[bytes]:
        """Call it."""
        self._oldest = self._librarian.acknowledged
        return [b"FCALL", b"version", b"1", b"called:%d" % self.world.chance.below(100)]

    def answered(self, reply: Any) -> None:
        """Check which version has run."""
        if isinstance(reply, int):
            self.world.count("functions called")
            if reply < self._oldest and reply not in self._librarian.unsure:
                raise Violation(f"version {reply} of a function has run after {self._oldest}")
        elif self._oldest and b"Function not found" in reply.text:
            raise Violation("a function that was loaded is missing")


class RevokingCluster(Cluster):
    """A cluster with these users beside the others."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        admin, librarian = Admin(self), Librarian(self)
        self._admin = admin
        self._bobs = [Bob(self, admin, number < WRITERS) for number in range(WRITERS + ASKERS)]
        callers = [Caller(self, librarian) for _ in range(CALLERS)]
        self.users += [admin, librarian, *self._bobs, *callers]  # type: ignore[list-item]

    def run(self, seconds: int) -> None:
        """Run it, then look at what the partitions hold."""
        self._admin.cuts_until = (seconds - LAST_CUT_SECONDS) * SECOND
        super().run(seconds)
        keyspaces = [self.leading(partition)[0].keyspace for partition in range(self.partitions)]
        if len({(each.users.dump(), each.libraries.dump()) for each in keyspaces}) > 1:
            raise Violation("the partitions differ in their users or functions")
        for key in [key for bob in self._bobs for key in bob.forbidden]:
            keyspace = keyspaces[self.partition_of(key)]
            keyspace.select(0)
            if keyspace.contains(key):
                raise Violation(f"{key!r} was sent when its user did not exist")


if __name__ == "__main__":
    sys.exit(run_seeds("tests.simulation.revoking", RevokingCluster, 60, SHOWN))
