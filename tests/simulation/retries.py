"""Simulates clients that repeat requests with RESPKV.ONCE, under faults and while replicas move.

python -m tests retries [--seed N | --seeds A..B] [--seconds 60]

Each repeat must get the first reply, and nothing may count twice.
"""

from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import World
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.model.scaling import ScalingCluster
from tests.simulation.runs import run_seeds
from tests.simulation.workloads.clients import SimulatedClient
from tests.simulation.workloads.keys import Call

SHOWN = ("requests", "repeats", "unknown", "leaders", "snapshots installed", "replicas moved")
SCRIPT = b"return redis.call('INCR', KEYS[1])"
# Per mille of the replies after which a client goes on. The slow ones repeat across many faults.
PACES = (800, 800, 100, 10)


class Counter:
    """Request number N increments the client's own key, so every reply to it must be N."""

    def __init__(self, world: World, number: int) -> None:
        self._world = world
        self._pace = PACES[number]
        self._key = b"once%d" % number
        self._sequence = 1

    def burst(self, client: SimulatedClient) -> list[Call]:
        key, sequence = self._key, self._sequence
        once = [b"RESPKV.ONCE", key, b"%d" % sequence]

        def submit(connection: SimulatedConnection) -> None:
            if sequence % 4 == 0:
                connection.command(0, *once, b"EVAL", SCRIPT, b"1", key)
            elif sequence % 4 == 1:
                connection.command(0, *once, b"INCR", key)
            else:
                reads = [[b"GET", key]] * (sequence % 2)
                connection.transaction(0, [[b"INCR", key], *reads], once)

        call = Call("once", key, None, submit, self._check)
        call.fails_with = b"ONCE"
        return [call]

    def _check(self, _: SimulatedClient, operation: Operation) -> None:
        reply = operation.result
        if (reply[0] if isinstance(reply, list) else reply) != self._sequence:
            raise Violation(f"increment {self._sequence} of {self._key!r} returned {reply!r}")
        goes_on = self._world.happens(self._pace)
        self._world.count("requests" if goes_on else "repeats")
        self._sequence += goes_on


class RetryingCluster(ScalingCluster):
    """A scaling cluster in which some of the clients are counters."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        for number in range(len(PACES)):
            self.clients[number] = SimulatedClient(self, number, Counter(self.world, number))


def main() -> int:
    return run_seeds("tests retries", RetryingCluster, 60, SHOWN)
