"""Clients contend for one counter with short pipelines, which no other write may divide."""

from typing import Any

from respkv.base.errors import CommandError
from respkv.testing.simulation.violation import Violation
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.model.cluster import Cluster
from tests.simulation.workloads.clients import SimulatedClient
from tests.simulation.workloads.keys import Call

KEY = b"counter:contended"  # the search workload has an index with this prefix
READ = [b"HGET", KEY, b"count"]
INCREMENT = [b"HINCRBY", KEY, b"count", b"1"]
CLIENTS = 2


class Increments:
    """Each reply of a pipeline must follow from the previous one."""

    def burst(self, client: SimulatedClient) -> list[Call]:
        commands = [READ, INCREMENT, READ, INCREMENT]
        if client.cluster.workload.pauses_writes:
            del commands[0]

        def done(_: SimulatedClient, operation: Operation) -> None:
            replies: Any = operation.result
            if any([isinstance(reply, CommandError) for reply in replies]):
                return
            client.world.count("contended pipelines")
            for at in range(1, len(commands)):
                if int(replies[at]) != int(replies[at - 1] or 0) + (commands[at] is INCREMENT):
                    raise Violation(f"a short pipeline was divided: {replies}")

        call = Call("increments", KEY, None, lambda to: to.pipeline(0, commands), done)
        call.is_pipeline = True
        return [call]


def add_pipelines(cluster: Cluster) -> None:
    """Add the clients."""
    for _ in range(CLIENTS):
        cluster.add_client(Increments())
