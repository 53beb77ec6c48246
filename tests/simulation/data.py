"""Random commands of every data type under all faults, on nodes with different options.

python -m tests data [--seed N | --seeds A..B] [--seconds 60]

Crashes, snapshots and leader changes occur between and within command sequences. Every few entries,
the replicas of a partition must have the same digest, although each packs other values.
"""

from typing import Final

import respkv.server.daemon.commands  # noqa: F401 - declares EVAL
from respkv.base.errors import CommandError
from respkv.data.commands.table import Argv, keys_of, resolve
from respkv.testing.simulation.world import World
from tests.data.commands.generated_calls import CallGenerator
from tests.harness.long_threshold import lowered_threshold
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.model.cluster import Cluster
from tests.simulation.model.connection import SimulatedConnection
from tests.simulation.runs import run_seeds
from tests.simulation.workloads.clients import DataClient, SimulatedClient
from tests.simulation.workloads.keys import Call

CLIENTS: Final = 4
SLOTS: Final = 3  # hash slots in use
BURST_MAX: Final = 12
STRAYS: Final = 100  # per mille: bursts that ignore which node leads the slot
STORE_REPLY_SCRIPT: Final = b"""
    local reply = redis.call(unpack(ARGV))
    redis.call("SET", KEYS[1], cjson.encode({reply}))
    return reply
"""


class DataWorkload:
    """A workload of arbitrary commands, sent alone, in transactions and in scripts."""

    def __init__(self, world: World, databases: int) -> None:
        self._world = world
        self._databases = databases
        self._calls = [
            CallGenerator(world.rng, b"{d%d}" % slot, json=True) for slot in range(SLOTS)
        ]

    def burst(self, client: SimulatedClient) -> list[Call]:
        """Return the next few calls, all for one slot, usually one that the client's node leads."""
        slots = list(range(SLOTS))
        if not self._world.happens(STRAYS):
            slots = [slot for slot in slots if client.expects_here(b"{d%d}" % slot)] or slots
        slot = slots[self._world.rng.below(len(slots))]
        return [self._next(slot) for _ in range(self._world.between(1, BURST_MAX))]

    def _next(self, slot: int) -> Call:
        roll = self._world.rng.below(100)
        db = self._world.rng.below(self._databases)
        tag = b"{d%d}" % slot
        if roll < 10:
            setup = self._calls[slot].setup()
            commands = [setup[self._world.rng.below(len(setup))]]
        else:
            commands = [self._command(slot) for _ in range(3 if roll < 25 else 1)]

        def submit(connection: SimulatedConnection) -> None:
            if len(commands) > 1:
                connection.transaction(db, commands)
            elif roll < 40:
                connection.command(
                    db, b"EVAL", STORE_REPLY_SCRIPT, b"1", tag + b"kept", *commands[0]
                )
            else:
                connection.command(db, *commands[0])

        def done(_: SimulatedClient, operation: Operation) -> None:
            self._world.count("commands of every type answered")

        return Call("data", tag, None, submit, done)

    def _command(self, slot: int) -> Argv:
        while True:
            argv = self._calls[slot].generate_any()
            if b"BLOCK" not in argv and self._is_in_slot(argv, slot):
                return argv

    def _is_in_slot(self, argv: Argv, slot: int) -> bool:
        """Return whether the command has keys, and all of them are in this slot."""
        try:
            keys = keys_of(resolve(argv), argv)
        except CommandError, IndexError:
            return False
        return bool(keys) and all(key.startswith(b"{d%d}" % slot) for key in keys)


class DataCluster(Cluster):
    """A cluster whose clients send arbitrary commands.

    Every second seed lowers the threshold for incremental replies to two items.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._lowers_threshold = seed % 2 == 0
        data = DataWorkload(self.world, self.databases)
        self.clients = [
            self.clients[0],
            *[DataClient(self, 1 + client, data) for client in range(CLIENTS)],
        ]

    def run(self, seconds: int) -> None:
        """Run the simulation with this seed's threshold for incremental replies."""
        with lowered_threshold(self._lowers_threshold):
            super().run(seconds)


def main() -> int:
    return run_seeds("tests data", DataCluster, 60)
