"""Simulates readers of the change feed, under faults and while replicas move.

python -m tests feed [--seed N | --seeds A..B] [--seconds 60]

The length of a list must equal the one computed from its events.
"""

from typing import Any

from respkv.keyspace.slots import SLOTS, tag_of
from respkv.simulation.violation import Violation
from respkv.simulation.world import World
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.model.scaling import ScalingCluster
from tests.simulation.runs import run_seeds
from tests.simulation.workloads.clients import SimulatedClient
from tests.simulation.workloads.keys import Call

SHOWN = ("feed events", "unknown", "leaders", "snapshots installed", "replicas moved")
READERS = 3
SCRIPT = b"return redis.call('RPUSH', KEYS[1], 'x')"
_GROWTH = {b"rpush": 1, b"lpop": -1}


class ListReader:
    """Changes a list, and computes its length from the feed alone; the two must agree.

    The feed also records the keys of all other clients, and is covered by the replicas' digests.
    """

    def __init__(self, world: World, number: int, partitions: int) -> None:
        tag = b"{%b}" % tag_of(number % partitions * SLOTS // partitions)
        self._world = world
        self._stream = b"__feed__:" + tag
        self._key = b"feed%d%b" % (number, tag)
        self._start = b""  # of the next read; empty until the feed is known to be on
        self._length = 0

    def burst(self, client: SimulatedClient) -> list[Call]:
        key = self._key
        if not self._start:
            on = b"RESPKV.FEED", b"ON", self._stream, b"1000000"
            return [Call("feed on", key, None, lambda to: to.command(0, *on), self._begin)]
        writes = (
            (b"RPUSH", key, b"x"),
            (b"EVAL", SCRIPT, b"1", key),
            (b"LPOP", key),
            (b"PEXPIRE", key, b"%d" % self._world.between(1, 500)),
        )
        write = writes[self._world.rng.below(len(writes))]
        # LREM removes the key if it has expired, which a read would only hide.
        reads = [[b"LREM", key, b"1", b"absent"], [b"LLEN", key]]
        reads.append([b"XRANGE", self._stream, self._start, b"+"])
        return [
            Call("feed write", key, None, lambda to: to.command(0, *write), lambda *_: None),
            Call("feed read", key, None, lambda to: to.transaction(0, reads), self._check),
        ]

    def _begin(self, *_: object) -> None:
        self._start = b"-"

    def _check(self, _: SimulatedClient, operation: Operation) -> None:
        replies: Any = operation.result
        for entry_id, fields in replies[2]:
            self._start = b"(" + entry_id
            self._world.count("feed events")
            if fields[5] == self._key:
                is_gone = fields[3] in (b"expired", b"evicted")
                self._length = 0 if is_gone else self._length + _GROWTH.get(fields[3], 0)
        if replies[1] != self._length:
            raise Violation(f"{self._key!r} has {replies[1]} items, but {self._length} by the feed")


class FeedCluster(ScalingCluster):
    """A scaling cluster in which some of the clients read the feed."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.with_splits = False  # a reader knows one stream
        for number in range(READERS):
            reader = ListReader(self.world, number, self.partitions)
            self.clients[number] = SimulatedClient(self, number, reader)


def main() -> int:
    return run_seeds("tests feed", FeedCluster, 60, SHOWN)
