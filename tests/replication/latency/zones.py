"""A replicated group whose nodes are in distant zones and have slow disks, and clients that time it."""

import random
from collections.abc import Callable, Sequence
from typing import Self

from respkv.testing.simulation.world import MILLISECOND
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster

ROUND_TRIP_MS = 20
SYNC_MS = 30
LIMIT_MS = ROUND_TRIP_MS + SYNC_MS  # no durable write can be faster
SCRIPT = "EVAL \"return redis.call('INCR', KEYS[1])\" 1 count"


def add_delays(
    cluster: SimulatedCluster, round_trip_ms: float = ROUND_TRIP_MS, sync_ms: float = SYNC_MS
) -> None:
    """Slow down all links and disks, once the metadata group has written its first entries."""
    cluster.advance(2)
    for node in cluster.nodes:
        node.machine.sync_us = (round(sync_ms * MILLISECOND), round(sync_ms * MILLISECOND))
        node.machine.quick_syncs = 0
        for peer in cluster.nodes:
            cluster.delay(node, peer, round_trip_ms / 2000)


class Zones(SimulatedReplicatedCluster):
    """The times that it reports leave out the round trip between a client and its node."""

    round_trip_ms: float = ROUND_TRIP_MS
    sync_ms: float = SYNC_MS

    def __enter__(self) -> Self:
        super().__enter__()
        add_delays(self, self.round_trip_ms, self.sync_ms)
        self._idle: dict[SimulatedNode, list[InlineClient]] = {node: [] for node in self.nodes}
        self._client_ms = 0.0
        self._client_ms = self.time_ms(self.nodes[0], "PING")
        return self

    def time_ms(self, node: SimulatedNode, *commands: str) -> float:
        """Send a pipeline on an idle connection, and return how long its replies take."""
        client = self._idle[node].pop() if self._idle[node] else InlineClient(node)
        began = self.world.now
        replies = client.pipeline(*commands)
        assert not any(isinstance(reply, str) for reply in replies), replies
        self._idle[node].append(client)
        return (self.world.now - began) / MILLISECOND - self._client_ms

    def open_loop(
        self, per_second: int, seconds: float, request: Callable[[int], Sequence[str]]
    ) -> list[float]:
        """Send the numbered requests at random times, to the nodes in turn; return their times."""
        rng, tasks = random.Random(1), []
        for number in range(round(per_second * seconds)):
            node, commands = self.nodes[number % len(self.nodes)], request(number)
            tasks.append(self.spawn(lambda at=node, sent=commands: self.time_ms(at, *sent)))
            self.world.run_until(self.world.now + round(1e6 * rng.expovariate(per_second)))
        return [task.result() for task in tasks]

    def closed_loop(self, clients: int, rounds: int, *commands: str) -> list[float]:
        """Let clients at all nodes repeat a pipeline; return the times."""
        tasks = []
        for number in range(clients):
            node = self.nodes[number % len(self.nodes)]
            tasks.append(
                self.spawn(lambda at=node: [self.time_ms(at, *commands) for _ in range(rounds)])
            )
            self.advance(0.003)
        return [time_ms for task in tasks for time_ms in task.result()]
