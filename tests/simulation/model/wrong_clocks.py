"""One node's wall clock is wrong by days, which must not affect any key's deadline."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from respkv.testing.simulation.host import WALL_AT_START_MS
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND, World
from tests.simulation.checkers.linearizability import Operation
from tests.simulation.workloads.keys import Call

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster
    from tests.simulation.workloads.clients import SimulatedClient

DAY_MS = 86_400_000
SKEWS_MS = (0, DAY_MS, -DAY_MS, 30 * DAY_MS, -30 * DAY_MS)
LIFETIMES_MS = (500, 5_000, 20_000, DAY_MS // 24)
TOLERANCE_MS = 2_000  # delayed messages blur a node's estimate of its peers' clocks
GONE = -2  # the reply of PTTL and PEXPIRETIME


def skew_one_clock(cluster: Cluster) -> None:
    """Periodically set one node's clock to a new wrong time, even while that node is down."""
    world = cluster.world
    node = cluster.nodes[world.between(1, cluster.size)]

    def jump() -> None:
        world.after(world.between(1, 10) * SECOND, jump)
        # With an empty log, a node cannot tell which of two clocks is behind.
        is_empty = len(cluster.served) < cluster.partitions
        skew_ms = SKEWS_MS[world.rng.below(len(SKEWS_MS))]
        node.skew_ms = abs(skew_ms) if is_empty else skew_ms
        world.count("clocks wrong by days", skew_ms != 0)

    jump()


@dataclass(slots=True)
class Deadline:
    """Bounds of a key's true deadline, in Unix milliseconds."""

    key: bytes
    earliest_ms: int
    latest_ms: int
    gone_at: int | None = None  # when a client first saw that the key had expired


class DeadlineChecks:
    """Sets each key once, and compares its deadline with the true time from then on."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._deadlines: list[Deadline] = []
        self._keys = 0

    def burst(self, client: SimulatedClient) -> list[Call]:
        """Return a client's next call: set a new key, or read the deadline of an old one."""
        if not self._deadlines or self._world.happens(200):
            return [self._set()]
        return [self._check(self._deadlines[self._world.rng.below(len(self._deadlines))])]

    def _set(self) -> Call:
        self._keys += 1
        key = b"deadline%d" % self._keys
        lifetime_ms = LIFETIMES_MS[self._world.rng.below(len(LIFETIMES_MS))]
        at_ms = _unix_ms(self._world.now) + lifetime_ms
        is_absolute = self._world.happens(500)
        option = (b"PXAT", b"%d" % at_ms) if is_absolute else (b"PX", b"%d" % lifetime_ms)

        def done(_: SimulatedClient, operation: Operation) -> None:
            latest_ms = at_ms if is_absolute else _unix_ms(operation.completed) + lifetime_ms
            self._deadlines.append(Deadline(key, at_ms, latest_ms))

        return Call(
            "deadline", key, None, lambda to: to.command(0, b"SET", key, b"", *option), done
        )

    def _check(self, deadline: Deadline) -> Call:
        name = (b"PTTL", b"PEXPIRETIME")[self._world.rng.below(2)]

        def done(_: SimulatedClient, operation: Operation) -> None:
            self._world.count("deadlines checked")
            _compare(deadline, name, operation)

        return Call(
            "deadline", deadline.key, None, lambda to: to.command(0, name, deadline.key), done
        )


def _compare(deadline: Deadline, name: bytes, operation: Operation) -> None:
    sent_ms, answered_ms = _unix_ms(operation.invoked), _unix_ms(operation.completed)
    earliest_ms = deadline.earliest_ms - TOLERANCE_MS
    latest_ms = deadline.latest_ms + TOLERANCE_MS
    reply = operation.result
    if reply == GONE:
        if answered_ms < earliest_ms:
            raise Violation(f"a key has vanished early: {deadline}, at {answered_ms}")
        deadline.gone_at = deadline.gone_at or operation.completed
        return
    if deadline.gone_at is not None and deadline.gone_at < operation.invoked:
        raise Violation(f"an expired key has come back: {deadline}")
    if sent_ms > latest_ms:
        raise Violation(f"a key has outlived its deadline: {deadline}, at {sent_ms}")
    if name == b"PTTL":
        earliest_ms, latest_ms = earliest_ms - answered_ms, latest_ms - sent_ms
    if not earliest_ms <= reply <= latest_ms:
        raise Violation(f"{name.decode()} is {reply}: {deadline}, at {answered_ms}")


def _unix_ms(world_time: int) -> int:
    return WALL_AT_START_MS + world_time // MILLISECOND
