"""Simulates clients that list all keys, under faults and while replicas move and split.

python -m tests listings [--seed N | --seeds A..B] [--seconds 60]

A listing that ends without an error must contain every key that existed when it began,
except in the cases that docs/limits.md names. A new scan must list only the keys of its master.
"""

from collections.abc import Generator
from typing import Any

from hiredis import ReplyError

from respkv.data.keyspace.slots import slot_of
from respkv.testing.simulation.host import PORT_BASE
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND
from tests.simulation.gray.probe import Probe
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.scaling import ScalingCluster
from tests.simulation.runs import run_seeds

SHOWN = (
    *("scans checked", "scans of one slot checked", "key lists checked", "listings refused"),
    *("scans of one master checked", "scans excused", "key lists excused", "key lists resumed"),
    *("listed keys", "leaders", "replicas moved"),
)
SHAPES = ((3, 4, 1), (3, 2, 1), (5, 4, 1))
LISTERS = 3
KEYS_MAX = 24
TIMEOUT_MS = 3000
REFRESHES = 100  # per mille of the listings: the client fetches the slot map although it has one

# A client's work yields (node id, command) to get the reply, or milliseconds to pause.
Work = Generator[tuple[int, str] | int, Any, Any]


class Failed(Exception):
    """A command got an error or no reply, so the client fetches the slot map and starts again."""


class _Connection(Probe):
    """Passes each reply to its client; the end of the connection counts as an error."""

    lister: Lister

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        if self._replies:
            self.lister.resume(self, self._replies.popleft())

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self.lister.resume(self, ReplyError("closed"))


class Lister:
    """A cluster client. It connects when it needs to, and keeps its slot map until an error."""

    def __init__(self, cluster: Cluster, keys: list[bytes]) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._keys = keys  # whose writes were acknowledged; nothing deletes them
        self._connections: dict[int, _Connection] = {}
        self._awaited: _Connection | None = None
        self._requests = 0
        self._deaths: list[int] = []  # the nodes that have crashed
        self._ranges: list[tuple[int, int, int]] = []  # first slot, last slot and master
        self._seen: set[int] = set()  # the masters of its maps, for as long as they stay masters
        self._work = self._living()
        self._world.after(1000 * MILLISECOND, self._advance)

    def resume(self, connection: _Connection, reply: Any) -> None:
        """Continue with the reply to the last command."""
        if connection is self._awaited:
            self._awaited = None
            self._world.after(0, lambda: self._advance(reply))

    def node_died(self, node_id: int) -> None:
        """Reset the connection to a node that has crashed."""
        self._deaths.append(node_id)
        if node_id in self._connections:
            self._connections[node_id].wire.reset()

    def _advance(self, reply: Any = None) -> None:
        if all([client.stopped for client in self._cluster.clients]):
            return
        is_error = isinstance(reply, ReplyError)
        step = self._work.throw(Failed(str(reply))) if is_error else self._work.send(reply)
        if isinstance(step, int):
            self._world.after(step * MILLISECOND, self._advance)
        else:
            self._send(*step)

    def _send(self, node_id: int, command: str) -> None:
        node, connection = self._cluster.nodes[node_id], self._connections.get(node_id)
        if not node.booted:
            self._world.after(MILLISECOND, lambda: self._advance(ReplyError("refused")))
            return
        if connection is None:
            connection = self._connections[node_id] = _Connection(node)
            connection.lister = self
        elif connection.is_closed:
            del self._connections[node_id]
            self._world.after(0, lambda: self._advance(ReplyError("closed")))
            return
        self._awaited, self._requests = connection, self._requests + 1
        request = self._requests
        connection.send(command)

        def time_out() -> None:
            if self._requests == request and self._awaited is connection:
                connection.close()

        self._world.after(TIMEOUT_MS * MILLISECOND, time_out)

    def _living(self) -> Work:
        world = self._world
        while True:
            try:
                if not self._ranges or world.happens(REFRESHES):
                    yield from self._fetching_map()
                if len(self._keys) < KEYS_MAX:
                    key = b"{listed%d}" % world.now
                    yield self._master_of(key), f"SET {key.decode()} value"
                    self._keys.append(key)
                else:
                    kinds = (
                        self._scanning,
                        self._scanning_one_slot,
                        self._scanning_one_master,
                        self._listing,
                    )
                    yield from kinds[world.rng.below(len(kinds))](set(self._keys))
                    yield world.between(10, 1500)
            except Failed:
                world.count("listings refused")
                self._ranges = []
                yield world.between(10, 200)

    def _fetching_map(self, node_id: int = 0) -> Work:
        rows = yield node_id or self._world.between(1, len(self._cluster.nodes)), "CLUSTER SLOTS"
        self._ranges = [(first, last, master[1] - PORT_BASE) for first, last, master, *_ in rows]
        if sum([last - first + 1 for first, last, _ in self._ranges]) < 16384:
            raise Failed  # as in redis-py
        self._seen.update([master for _, _, master in self._ranges])
        self._seen &= self._shown()

    def _master_of(self, key: bytes) -> int:
        return next(at for first, last, at in self._ranges if first <= slot_of(key) <= last)

    def _masters(self) -> list[int]:
        masters = sorted({master for _, _, master in self._ranges})
        return sorted(masters, key=lambda _: self._world.rng.below(1 << 30))

    def _scanning(self, expected: set[bytes]) -> Work:
        """Scan one master after the other, or a page of each in turn."""
        cursors, found = dict.fromkeys(self._masters(), b"0"), set()
        is_interleaved, is_excused = self._world.happens(500), None
        known, deaths = set(cursors), len(self._deaths)
        while cursors:
            for master in list(cursors)[: None if is_interleaved else 1]:
                cursors[master] = yield from self._page(master, cursors[master], "?listed*", found)
                if is_excused is None:  # its map lacked a master from the beginning
                    is_excused = not self._shown() <= known
                if cursors[master] == b"0":
                    del cursors[master]
        if expected - found and (is_excused or known.intersection(self._deaths[deaths:])):
            self._world.count("scans excused")
        else:
            self._check("scans", expected, found)

    def _scanning_one_slot(self, expected: set[bytes]) -> Work:
        """Scan only the master of one hash tag, by a map that its connection has fetched."""
        key, found = sorted(expected)[self._world.rng.below(len(expected))], set()
        master = self._master_of(key)
        yield from self._fetching_map(master)
        if master == self._master_of(key):
            yield self._world.between(0, 3000)
            yield from self._pages(master, f"{key.decode()}*", found)
            self._check("scans of one slot", {key}, found)

    def _scanning_one_master(self, expected: set[bytes]) -> Work:
        """Scan a master with a current map, or with a pattern that only it gets."""
        master, found, has_map = self._masters()[0], set(), self._world.happens(500)
        before = self._leaders()
        yield from self._fetching_map(master if has_map else 0)
        if before is None:
            return
        yield from self._pages(master, "?listed*" + ("" if has_map else "*" * master), found)
        if self._leaders() == before:
            own = {key for key in expected | found if self._master_of(key) == master}
            if found - own:
                raise Violation(f"node {master} lists {found - own} by the map {self._ranges}")
            self._check("scans of one master", expected & own, found)

    def _views(self) -> list[Any]:
        members = [node.member for node in self._cluster.nodes.values() if node.booted]
        return [member.view for member in members if member is not None]

    def _shown(self) -> set[int]:
        """Return the nodes that are masters in the view of any node."""
        nodes = [view.nodes.get(number) for view in self._views() for number in view.shown]
        return {node.port - PORT_BASE for node in nodes if node is not None}

    def _leaders(self) -> Any:
        """Return the leaders and terms, or None unless all nodes agree and reach each other."""
        views = self._views()
        seen = {(*view.leaders, *view.terms) for view in views}
        is_calm = all(
            all(map(view.live_leader, range(view.partitions))) for view in views
        ) and not any(node.paused for node in self._cluster.nodes.values())
        return (seen, len(self._deaths)) if is_calm and len(seen) == 1 else None

    def _pages(self, master: int, pattern: str, found: set[bytes]) -> Work:
        cursor = None
        while cursor != b"0":
            cursor = yield from self._page(master, cursor or b"0", pattern, found)

    def _page(self, master: int, cursor: bytes, pattern: str, found: set[bytes]) -> Work:
        cursor, keys = yield master, f"SCAN {cursor.decode()} MATCH {pattern} COUNT 30"
        found.update(keys)
        yield self._world.between(0, 60)
        return cursor

    def _listing(self, expected: set[bytes]) -> Work:
        """Like redis-py, keep the replies when slots have moved, unless a node has crashed."""
        found, asked, deaths = set(), set(), len(self._deaths)
        while masters := [master for master in self._masters() if master not in asked]:
            try:
                found.update((yield masters[0], "KEYS ?listed*"))
                asked.add(masters[0])
            except Failed as error:
                if "just moved" not in str(error) or len(self._deaths) != deaths:
                    raise
                self._world.count("key lists resumed")
                yield from self._fetching_map()
            yield self._world.between(0, 60)
        if expected - found and self._seen - asked:
            # A lagging node gave it an older map, after the one error for that master.
            self._world.count("key lists excused")
        else:
            self._check("key lists", expected, found)

    def _check(self, kind: str, expected: set[bytes], found: set[bytes]) -> None:
        self._world.count(f"{kind} checked")
        self._world.count("listed keys", len(found))
        if missing := sorted(expected - found):
            raise Violation(f"one of the {kind} lacks {missing} by the map {self._ranges}")


class ListingCluster(ScalingCluster):
    """A scaling cluster in cluster mode, in which some clients list the keys."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, SHAPES)
        del self.clients[2:]
        keys: list[bytes] = []
        self._listers = [Lister(self, keys) for _ in range(LISTERS)]

    def node_died(self, node: Any, power_loss: bool) -> None:
        """Reset the listers' connections too."""
        super().node_died(node, power_loss)
        for lister in self._listers:
            lister.node_died(node.id)


def main() -> int:
    return run_seeds("tests listings", ListingCluster, 60, SHOWN)
