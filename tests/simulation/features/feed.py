"""Readers of the change feed: the length of a list must equal the one computed from its events."""

from typing import Any

from respkv.base.errors import CommandError
from respkv.data.keyspace.slots import SLOTS, Layout, tag_of
from respkv.data.keyspace.snapshots.feed_streams import stream_name
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import World
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.model.cluster import Cluster
from tests.simulation.workloads.clients import SimulatedClient
from tests.simulation.workloads.keys import Call

READERS = 3
SCRIPT = b"return redis.call('RPUSH', KEYS[1], 'x')"
_GROWTH = {b"rpush": 1, b"lpop": -1}


class ListReader:
    """Changes a list, and computes its length from the feed alone; the two must agree.

    The feed also records the keys of all other clients, and is covered by the replicas' digests.
    """

    def __init__(self, world: World, number: int, layout: Layout) -> None:
        self._world = world
        self._slot = world.rng.below(SLOTS) if number else layout.slots[0][-1]  # the first to move
        self._key = b"feed%d{%b}" % (number, tag_of(self._slot))
        self._layout = layout  # as far as FEEDSPLIT has told
        self._partition = self._owner()
        self._start = b""  # of the next read; empty until the feed is known to be on
        self._length = 0
        self._lengths: dict[bytes, int] = {}  # by a key that was set in the same transaction

    def burst(self, client: SimulatedClient) -> list[Call]:
        key, marker = self._key, b"%b%d" % (self._key, self._world.now)
        if not self._start:
            self._partition = self._owner()
        stream = stream_name(self._layout, self._partition)
        if not self._start or self._lengths:
            on = b"RESPKV.FEED", b"ON", stream, b"1000000"
            argv = (b"XRANGE", stream, self._start, b"+") if self._start else on
            done = self._check if self._start else self._begin
            call = Call("feed read", stream, None, lambda to: to.command(0, *argv), done)
            call.refused = self._refused
            return [call]
        writes = (
            (b"RPUSH", key, b"x"),
            (b"EVAL", SCRIPT, b"1", key),
            (b"LPOP", key),
            (b"PEXPIRE", key, b"%d" % self._world.between(1, 500)),
        )
        write = writes[self._world.rng.below(len(writes))]
        # LREM removes the key if it has expired, which a read would only hide.
        reads = [[b"LREM", key, b"1", b"absent"], [b"LLEN", key]]
        reads += [[b"SET", marker, b""], [b"DEL", marker]]

        def note(_: SimulatedClient, operation: Operation) -> None:
            replies: Any = operation.result
            self._lengths[marker] = replies[1]

        return [
            Call("feed write", key, None, lambda to: to.command(0, *write), lambda *_: None),
            Call("feed length", key, None, lambda to: to.transaction(0, reads), note),
        ]

    def _owner(self) -> int:
        return next(at for at, slots in enumerate(self._layout.slots) if self._slot in slots)

    def _refused(self, error: CommandError) -> None:
        if error.text.startswith(b"FEEDSPLIT"):
            self._world.count("feed splits")
            name = stream_name(self._layout, self._partition)
            while stream_name(self._layout, self._partition) == name:
                self._layout = Layout(self._layout.initial, self._layout.count + 1)

    def _begin(self, *_: object) -> None:
        self._start = b"-"

    def _check(self, _: SimulatedClient, operation: Operation) -> None:
        entries: Any = operation.result
        for entry_id, fields in entries:
            self._start = b"(" + entry_id
            self._world.count("feed events")
            if fields[5] == self._key:
                is_gone = fields[3] in (b"expired", b"evicted")
                self._length = 0 if is_gone else self._length + _GROWTH.get(fields[3], 0)
            elif (length := self._lengths.pop(fields[5], None)) is not None:
                self._world.count("feed checks")
                if length != self._length:
                    raise Violation(f"{self._key!r} has {length} items, {self._length} by the feed")
        if (child := self._owner()) != self._partition:
            while self._layout.parent_of(child) != self._partition:
                child = self._layout.parent_of(child)
            self._partition, self._start = child, b"-"
        elif self._lengths:
            raise Violation(f"the feed lacks the events of {list(self._lengths)}")


def add_feed(cluster: Cluster) -> None:
    """Add the readers."""
    for number in range(READERS):
        cluster.add_client(ListReader(cluster.world, number, cluster.layout))
