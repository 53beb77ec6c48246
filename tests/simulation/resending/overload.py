"""Resending clients overload a node: none is passed, and no write is refused or dropped.

python -m tests overload [--seed N | --seeds A..B] [--seconds 20]

The seeds take turns with a standalone server, a leader, a follower and a node of a cluster.
"""

from collections.abc import Callable

from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.harness.simulated import SimulatedNode
from tests.simulation.resending import history
from tests.simulation.resending.client import FORMS, ResendingClient
from tests.simulation.resending.scenarios import Scenario
from tests.simulation.runs import add_up, parser_of, seeds_of, show

ROLES = ("cluster", "standalone", "leader", "follower")
WRITE_MS = 50  # so that a round admits one client
HASTY_CLIENTS = 14
TIMEOUTS_MS = (2, 100, 100, 150, 150, 200, 200, 300)  # the first is a close right after sending
STORM_SECONDS = 6
RAMP_UP = 500 * MILLISECOND  # until the node is behind
HEAD_START = SECOND  # for the steps of a pipeline, after its admission


class HastyClient(ResendingClient):
    """Draws a short timeout for each attempt, during a storm."""

    forms = (*FORMS, *["WATCH and MULTI"] * 4)  # a pipeline of these advances in steps
    retry_ms = 2, 6

    def timeout_seconds(self) -> float:
        if self._world.now not in self.busy_time[RAMP_UP:]:
            return super().timeout_seconds()
        return TIMEOUTS_MS[self._world.rng.below(len(TIMEOUTS_MS))] / 1000


class Overload(Scenario):
    """All clients use one node, and send more than it can run. There is no fault."""

    def __init__(self, seed: int) -> None:
        self._role = role_of(seed)
        super().__init__(seed, "replicated" if self._role in ("leader", "follower") else self._role)

    def prepare(self) -> None:
        cluster, leader, count = self.cluster, self.leader(), HASTY_CLIENTS + 2
        node = self._node = self.peers_of(leader)[0] if self._role == "follower" else leader
        keys = [f"key{number}" for number in range(count)]
        if self.mode == "cluster":
            keys = [key.decode() for key in cluster.keys_led_by(node, count)]
        self.clients += [HastyClient(cluster, key, 30) for key in keys[:HASTY_CLIENTS]]
        self.clients += [ResendingClient(cluster, key, 30) for key in keys[HASTY_CLIENTS:]]
        for client in self.clients:
            client.master = node
        for each in cluster.nodes:
            each.machine.sync_us, each.machine.quick_syncs = (5 * MILLISECOND, 20 * MILLISECOND), 0

    def run(self, seconds: int) -> None:
        super().run(seconds // 4)  # a storm is costly to simulate

    def before_write(self, keyspace: Keyspace, argv: Argv) -> None:
        if self.cluster.current is not None:
            self.cluster.current.machine.spend(WRITE_MS)

    def events(self) -> list[Callable[[SimulatedNode], None]]:
        return [self.storm]

    def storm(self, _: SimulatedNode) -> None:
        self._node.call("CONFIG", "RESETSTAT")
        for client in self.clients:
            client.busy_time = range(self.world.now, self.world.now + STORM_SECONDS * SECOND)
        self.cluster.advance(STORM_SECONDS)
        fields = self._node.info("respkv")
        assert int(fields["admissions_waited"]), "the storm does not overload the node"
        self.world.count("waits for admission", int(fields["admissions_waited"]))

    def check(self, attempts: list[history.Attempt], applied: list[int]) -> None:
        history.check_replies(attempts, applied)
        history.check_all_ran(attempts, applied)
        answered = [one for each in self.clients for one in each.attempts if one.is_acknowledged]
        for attempt in attempts:
            for later in answered:
                if later.sent > attempt.sent and later.ended + HEAD_START < attempt.ended:
                    raise Violation(f"a client was passed: {attempt}, by {later}")
            if attempt.refusal:
                raise Violation(f"load alone caused an error: {attempt}: {attempt.refusal}")


def role_of(seed: int) -> str:
    """Return what the overloaded node of a seed is."""
    return ROLES[seed % len(ROLES)]


def main() -> int:
    """Run the selected seeds; return 0 if there was no violation."""
    arguments = parser_of("tests overload", 20).parse_args()
    totals = add_up(Overload, seeds_of(arguments), arguments, role_of)
    show([*totals.table(), f"{totals.seeds} seeds, {totals.violations} violations"], arguments)
    return 1 if totals.violations else 0
