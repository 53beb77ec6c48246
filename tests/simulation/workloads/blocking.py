"""Users whose calls may wait, for elements of lists and sorted sets or entries of streams."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from respkv.keyspace.keyspace import Keyspace
from respkv.simulation.world import World
from tests.simulation.checkers.observed import Observed
from tests.simulation.workloads.keys import Call
from tests.simulation.workloads.queues import Queues
from tests.simulation.workloads.sorted_sets import SortedSets
from tests.simulation.workloads.streams import Streams
from tests.simulation.workloads.unblocking import Unblocking

if TYPE_CHECKING:
    from tests.simulation.workloads.users import User

WAITING_USERS = 4  # fewer would seldom wait for the same key at the same time
UNBLOCKS = 100  # per mille: bursts that end the wait of another user, if one waits there


class Waiting:
    """The work of these users."""

    def __init__(self, world: World, databases: int) -> None:
        self._world = world
        self._queues = Queues(world, databases)
        self._sorted_sets = SortedSets(world, databases)
        self._streams = Streams(world, databases)
        self._unblocking = Unblocking(world)

    def burst(self, user: "User") -> list[Call]:
        """Return a few calls on one key, or one that ends what another user waits for."""
        given_up, user.given_up = user.given_up, None
        if given_up is not None and (calls := self._pushing_for(given_up)):
            return calls
        if self._world.happens(UNBLOCKS):
            calls = self._unblock(user)
            if calls:
                return calls
        dice = self._world.chance.below(100)
        if dice < 40:
            return self._queues.burst(user)
        return (self._sorted_sets if dice < 60 else self._streams).burst(user)

    def _unblock(self, user: "User") -> list[Call]:
        """Often something to wait for comes together with the end of the wait."""
        found = self._unblocking.call(user)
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
        """Compare what users saw with each other, and with what a key's leader holds at the end.

        Raises:
            Violation: no list, sorted set or stream behaves like this.
        """
        works = (self._queues, self._sorted_sets, self._streams)
        for work in works:
            work.check(keyspace_of)
        self._unblocking.check([call for work in works for call in work.calls()])
