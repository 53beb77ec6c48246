"""The blocking workload: clients wait on lists, sorted sets and streams."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from respkv.data.keyspace.keyspace import Keyspace
from respkv.testing.simulation.world import World
from tests.simulation.checkers.observed import Observed
from tests.simulation.workloads.keys import Call
from tests.simulation.workloads.queues import Queues
from tests.simulation.workloads.sorted_sets import SortedSets
from tests.simulation.workloads.streams import Streams
from tests.simulation.workloads.unblocking import UnblockWorkload

if TYPE_CHECKING:
    from tests.simulation.workloads.clients import SimulatedClient

BLOCKING_CLIENTS = 4  # fewer would rarely block on the same key at the same time
UNBLOCKS = 100  # per mille: bursts that unblock another client of the node, if one is blocked


class BlockingWorkload:
    """Mixes the list, sorted set, stream and CLIENT UNBLOCK workloads."""

    def __init__(self, world: World, databases: int) -> None:
        self._world = world
        self._queues = Queues(world, databases)
        self._sorted_sets = SortedSets(world, databases)
        self._streams = Streams(world, databases)
        self._unblocking = UnblockWorkload(world)

    def burst(self, client: SimulatedClient) -> list[Call]:
        """Return a few calls on one key, or a CLIENT UNBLOCK for another client."""
        given_up, client.given_up = client.given_up, None
        if given_up is not None and (calls := self._pushing_for(given_up)):
            return calls
        if self._world.happens(UNBLOCKS):
            calls = self._unblock(client)
            if calls:
                return calls
        roll = self._world.rng.below(100)
        if roll < 40:
            return self._queues.burst(client)
        return (self._sorted_sets if roll < 60 else self._streams).burst(client)

    def _unblock(self, client: SimulatedClient) -> list[Call]:
        """Return a CLIENT UNBLOCK, often racing with a push that could serve the blocked call."""
        found = self._unblocking.call(client)
        if found is None:
            return []
        unblock, awaited = found
        if self._world.happens(500):
            return [unblock]
        calls = self._pushing_for(awaited)
        return [unblock, *calls] if self._world.happens(500) else [*calls, unblock]

    def _pushing_for(self, awaited: Observed) -> list[Call]:
        return self._queues.pushing_for(awaited) or self._sorted_sets.pushing_for(awaited)

    def check(self, keyspace_of: Callable[[bytes], Keyspace]) -> None:
        """Check the clients' histories against each other and against the final keyspace.

        Raises:
            Violation: a history is impossible for a list, sorted set or stream.
        """
        workloads = (self._queues, self._sorted_sets, self._streams)
        for workload in workloads:
            workload.check(keyspace_of)
        self._unblocking.check([call for workload in workloads for call in workload.calls()])
