"""ACL users are created and deleted, and a function is replaced, under all faults.

No command may run as a user if it was sent after the user's deletion was acknowledged. No call may
run a function after its replacement was acknowledged. At the end, all partitions must have the same
users and functions.
"""

from typing import Any

from respkv.base.errors import CommandError
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.model.cluster import HEAL_SECONDS, Cluster
from tests.simulation.model.sender import Sender

WRITERS = 2
READERS = 4  # never delayed or redirected by a write, so they stay at an isolated node
CALLERS = 2
CUTS_PER_MILLE = 200  # of deletions, until the other faults are healed
CUT_MS = 5_000
LAST_CUT_SECONDS = HEAL_SECONDS - 3  # before the end, so one cut occurs without other faults
LIBRARY = b"#!lua name=changing\nredis.register_function('version', function() return %d end)"


class Admin(Sender):
    """Creates and deletes one ACL user after another."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.name = self._tried = b"nobody"  # the latest user acknowledged, and attempted
        self.deleted: set[bytes] = set()
        self.logged_in_at: set[int] = set()  # nodes at which readers are logged in as that user
        self._exists = False
        self._until = 0

    def request(self) -> list[bytes]:
        """Create a user, wait while it works, or delete it."""
        if not self._exists:  # always a new name: an unanswered attempt may still take effect
            self._tried = b"bob%d" % self.world.now
            return [b"ACL", b"SETUSER", self._tried, *b"on nopass ~bob:* +set +config".split()]
        if self.world.now < self._until:
            return [b"PING"]
        self._cut_a_node_off()
        return [b"ACL", b"DELUSER", self.name]

    def _cut_a_node_off(self) -> None:
        """Sometimes make a node miss the deletion; other faults rarely last long enough."""
        cluster, world = self.cluster, self.world
        others = self.logged_in_at - {self.connection.node.id if self.connection else 0}
        is_calm = world.now < cluster.end - LAST_CUT_SECONDS * SECOND and not cluster.network.cut
        if others and is_calm and (cluster.faults.over or world.happens(CUTS_PER_MILLE)):
            links = cluster.network.isolate(min(others))
            world.after(CUT_MS * MILLISECOND, lambda: cluster.network.heal(links))

    def answered(self, reply: Any) -> None:
        """Advance to the next step if the command succeeded."""
        if reply == b"OK":
            self.name, self._exists = self._tried, True
            self.logged_in_at.clear()
            self._until = self.world.now + self.world.between(100, 500) * MILLISECOND
        elif isinstance(reply, int):
            self.world.count("deletions")
            self.deleted.add(self.name)
            self._exists = False


class RevokedClient(Sender):
    """Acts as the latest user; `forbidden` lists keys that it sent after the user's deletion."""

    def __init__(self, cluster: Cluster, admin: Admin, writes: bool) -> None:
        super().__init__(cluster)
        self.forbidden: list[bytes] = []
        self._admin = admin
        self._writes = writes
        self._name = b""
        self._logged_in = self._is_late = False

    def opened(self) -> None:
        """Log in again on each new connection."""
        self._logged_in = False

    def request(self) -> list[bytes]:
        """Log in, write a new key, or send a command that needs no leader."""
        if not self._logged_in:
            self._name = self._admin.name
            return [b"AUTH", self._name, b""]
        self._is_late = self._name in self._admin.deleted
        if not self._writes:
            return [b"CONFIG", b"HELP"]  # not one of those that are `allowed_without_quorum`
        key = b"bob:%b:%d" % (self._name, self.world.now)
        if self._is_late:
            self.forbidden.append(key)
        return [b"SET", key, b""]

    def answered(self, reply: Any) -> None:
        """Count the reply, and check that no command ran for a deleted user."""
        if isinstance(reply, CommandError):
            self.world.count("ACL user errors")
        elif not self._logged_in:
            self._logged_in = True
            if self.connection is not None and not self._writes:
                self._admin.logged_in_at.add(self.connection.node.id)
        elif self._is_late:
            raise Violation(f"a command has run for {self._name!r} after its deletion")
        elif reply == b"OK":
            self.world.count("ACL user writes")


class FunctionLoader(Sender):
    """Repeatedly replaces a function by one that returns the next version number."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.acknowledged = 0  # the latest acknowledged version
        self.unsure: set[int] = set()  # unacknowledged versions, which may load at any time
        self._version = 0

    def request(self) -> list[bytes]:
        """Occasionally load the next version."""
        if self.world.rng.below(8):
            return [b"PING"]
        self._version += 1
        self.unsure.add(self._version)
        return [b"FUNCTION", b"LOAD", b"REPLACE", LIBRARY % self._version]

    def answered(self, reply: Any) -> None:
        """Record the version that every partition must have from now on."""
        if reply == b"changing":
            self.world.count("functions replaced")
            self.acknowledged = self._version
            self.unsure.remove(self._version)


class Caller(Sender):
    """Calls the function in a random partition."""

    def __init__(self, cluster: Cluster, loader: FunctionLoader) -> None:
        super().__init__(cluster)
        self._loader = loader
        self._oldest = 0

    def request(self) -> list[bytes]:
        """Call the function, and record the oldest version that may run."""
        self._oldest = self._loader.acknowledged
        return [b"FCALL", b"version", b"1", b"called:%d" % self.world.rng.below(100)]

    def answered(self, reply: Any) -> None:
        """Check which version has run."""
        if isinstance(reply, int):
            self.world.count("functions called")
            if reply < self._oldest and reply not in self._loader.unsure:
                raise Violation(f"version {reply} of a function has run after {self._oldest}")
        elif self._oldest and b"Function not found" in reply.text:
            raise Violation("a function that was loaded is missing")


def add_users(cluster: Cluster) -> None:
    """Add the clients, and a check of the users, functions and keys of all partitions."""
    admin, loader = Admin(cluster), FunctionLoader(cluster)
    revoked = [RevokedClient(cluster, admin, at < WRITERS) for at in range(WRITERS + READERS)]
    cluster.clients += [admin, loader, *revoked, *[Caller(cluster, loader) for _ in range(CALLERS)]]

    def check() -> None:
        keyspaces = [cluster.leading(at)[0].keyspace for at in range(cluster.partitions)]
        if len({(each.users.dump(), each.libraries.dump()) for each in keyspaces}) > 1:
            raise Violation("the partitions differ in their users or functions")
        for key in [key for client in revoked for key in client.forbidden]:
            keyspace = keyspaces[cluster.partition_of(key)]
            keyspace.select(0)
            if keyspace.contains(key):
                raise Violation(f"{key!r} was sent when its user did not exist")

    cluster.final_checks.append(check)
