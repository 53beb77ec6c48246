"""An operator pauses writes. From the reply to the end of the pause, the data must not change.

The operator reads the counter of `pipelines.py` twice. A pause is kept in memory, so a restart
voids the comparison. In cluster mode a pause covers one node, so a new leader of the counter's
partition voids it too.
"""

from typing import Any

from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.features.pipelines import KEY, READ
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.workloads.clients import SimulatedClient
from tests.simulation.workloads.keys import Call


class Pauses:
    """Sends CLIENT PAUSE WRITE, and two reads behind it."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._next_at = 0

    def burst(self, client: SimulatedClient) -> list[Call]:
        world = client.world
        if world.now < self._next_at:  # meanwhile, it follows the counter's leader
            return [Call("read", KEY, None, lambda to: to.command(0, *READ), lambda *_: None)]
        self._next_at = world.now + world.between(800, 3000) * MILLISECOND
        pause_ms = world.between(100, 400)
        ends_at, circumstances = world.now + pause_ms * MILLISECOND * 9 // 10, self._circumstances()
        pause = [b"CLIENT", b"PAUSE", b"%d" % pause_ms, b"WRITE"]
        replies: list[Any] = []

        def begin(connection: SimulatedConnection) -> None:
            connection.command(0, *pause)

        def note(_: SimulatedClient, operation: Operation) -> None:
            replies.append(operation.result)
            if len(replies) == 3 and world.now < ends_at and circumstances == self._circumstances():
                world.count("pauses checked")
                if replies[1] != replies[2]:
                    raise Violation(f"the data changed during a pause: {replies}")

        reads = [Call("read", KEY, None, lambda to: to.command(0, *READ), note) for _ in range(2)]
        reads[1].after_ms = pause_ms // 2
        return [Call("pause", b"", None, begin, note), *reads]

    def _circumstances(self) -> object:
        cluster = self._cluster
        nodes = [(node.incarnation, node.booted) for node in cluster.nodes.values()]
        if cluster.starts_replicated and not cluster.with_splits:
            return nodes
        partition = cluster.partition_of(KEY)
        return nodes, partition, [each.leading_term for each in cluster.replicas(partition)]


def add_pauses(cluster: Cluster) -> None:
    """Add the operator."""
    cluster.workload.pauses_writes = True
    cluster.add_client(Pauses(cluster))
