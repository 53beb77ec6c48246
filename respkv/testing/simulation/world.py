"""The discrete-event core of the simulator: virtual time and a lossy network."""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Final, Protocol

from respkv.testing.simulation.rng import BulkRng
from respkv.testing.simulation.violation import Violation

MILLISECOND: Final = 1000  # times are microseconds
SECOND: Final = 1000 * MILLISECOND
EVENTS_AT_ONE_TIME_MAX: Final = 20_000
TRACE_PRIME: Final = 1_000_000_007
SEQUENCE_BITS: Final = 32


class World:
    """The event queue and clock. Equal seeds give equal runs, regardless of PYTHONHASHSEED."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.now = 0
        self.rng = BulkRng(seed * 2 + 1)
        self.counts: dict[str, int] = {}
        self.trace = 0  # a checksum of all events, to compare two runs
        self._events: list[int] = []  # a heap; each item packs a time and a sequence number
        self._calls: dict[int, Callable[[], None]] = {}  # by event
        self._sequence = 0
        self._events_at_this_time = 0

    def after(self, delay: int, call: Callable[[], None]) -> None:
        """Schedule a call `delay` microseconds from now; ties run in scheduling order."""
        self._sequence += 1
        event = (self.now + delay << SEQUENCE_BITS) + self._sequence
        self._calls[event] = call
        heappush(self._events, event)

    def run_until(self, time: int) -> None:
        """Run the events up to `time`.

        Raises:
            Violation: events keep being scheduled for one instant (a livelock).
        """
        events = self._events
        while events and events[0] >> SEQUENCE_BITS <= time:
            event = heappop(events)
            now = event >> SEQUENCE_BITS
            if now != self.now:
                self._events_at_this_time = 0
            self._events_at_this_time += 1
            if self._events_at_this_time > EVENTS_AT_ONE_TIME_MAX:
                raise Violation(f"livelock: time does not advance past {now} us")
            self.now = now
            self.trace = (self.trace * 31 + event) % TRACE_PRIME
            self._calls.pop(event)()
        self.now = time

    def next_time(self) -> int:
        """Return when the next event is due, or a second from now if there is none."""
        return self._events[0] >> SEQUENCE_BITS if self._events else self.now + SECOND

    def count(self, what: str, number: int = 1) -> None:
        """Add to a named counter of the run's report."""
        self.counts[what] = self.counts.get(what, 0) + number

    def happens(self, per_mille: int) -> bool:
        """Return True `per_mille` times in a thousand."""
        return per_mille > 0 and self.rng.below(1000) < per_mille

    def between(self, low: int, high: int) -> int:
        """Return an integer in [low, high]."""
        return low + self.rng.below(high - low + 1)


class Addressed(Protocol):
    """A message or frame with a sender and a recipient."""

    sender: int
    recipient: int


class Network:
    """Drops, duplicates, delays and reorders messages. Links can be cut in either direction."""

    def __init__(self, world: World, deliver: Callable[[Addressed], None], size: int = 3) -> None:
        self.loss = 0  # per mille, as are the next three
        self.duplication = 0
        self.straggling = 0
        self.splitting = 0  # a turn's messages are sent as separate frames
        self.cut: set[tuple[int, int]] = set()
        # Distant links take this much longer. Like TCP, they reorder only the stragglers.
        self.distances: dict[tuple[int, int], int] = {}
        self._arrivals: dict[tuple[int, int], int] = {}  # of their last messages
        self._numbers = range(1, size + 1)
        self._world = world
        self._deliver = deliver

    def send(self, message: Addressed) -> None:
        """Send a message, subject to the configured faults."""
        world = self._world
        link = message.sender, message.recipient
        if link in self.cut or world.happens(self.loss):
            world.count("messages lost")
            return
        copies = 1
        if world.happens(self.duplication):
            world.count("messages doubled")
            copies = 2
        for _ in range(copies):
            delay = world.between(200, 2 * MILLISECOND)
            if world.happens(self.straggling):
                world.count("messages late")
                delay = world.between(5 * MILLISECOND, 900 * MILLISECOND)
            elif link in self.distances:
                arrival = max(world.now + delay + self.distances[link], self._arrivals.get(link, 0))
                self._arrivals[link], delay = arrival, arrival - world.now
            world.after(delay, lambda: self._deliver(message))

    def isolate(self, node: int) -> set[tuple[int, int]]:
        """Cut a node off in both directions; return the links for `heal`."""
        links = {link for other in self._numbers for link in ((node, other), (other, node))}
        self.cut |= links
        return links

    def heal(self, links: set[tuple[int, int]]) -> None:
        """Restore links that were cut."""
        self.cut -= links
