"""A cluster that an earlier release bootstrapped is upgraded to the newest semantics.

python -m tests upgrades [--seed N | --seeds A..B] [--seconds 50]

One node receives the upgrade under all faults, and announces it to the others. Replicas must stay
identical before, during and after the upgrade.
"""

from collections.abc import Callable

from respkv.base.errors import NeedsUpgrade
from respkv.base.semantics import LIVE_SEMANTICS_MIN, SEMANTICS
from respkv.replication.cluster.join import Answer
from respkv.testing.simulation.violation import Violation
from respkv.testing.simulation.world import SECOND
from tests.simulation.data import DataCluster
from tests.simulation.model.node import SimulatedNode
from tests.simulation.runs import run_seeds

SEMANTICS_FIELD = 7  # in a reply to STATUS


class UpgradedCluster(DataCluster):
    """A cluster whose nodes reply to bootstrap requests as the earlier release does."""

    needs_peers = True

    def ask(
        self,
        requester: SimulatedNode,
        number: int,
        argv: list[bytes],
        on_reply: Callable[[Answer], None],
    ) -> None:
        """Send a bootstrap request, whose reply names the semantics of the earlier release."""

        def lower_reply(answer: Answer) -> None:
            if isinstance(answer, list) and len(answer) > SEMANTICS_FIELD:
                answer[SEMANTICS_FIELD] = b"%d" % LIVE_SEMANTICS_MIN
            on_reply(answer)

        super().ask(requester, number, argv, lower_reply)

    def run(self, seconds: int) -> None:
        """Run the simulation, with an upgrade before the faults are healed."""
        self.expected_errors.add(NeedsUpgrade().text)
        self.world.after(self.world.between(5, 20) * SECOND, self._upgrade)
        super().run(seconds)
        used = {node.member.view.semantics for node in self.nodes.values() if node.booted}
        if used != {SEMANTICS}:
            raise Violation(f"in the end nodes use semantics {sorted(used)}")

    def _upgrade(self) -> None:
        """Upgrade one node if none is upgraded; upgraded nodes announce it, as on a new link."""
        self.world.after(SECOND, self._upgrade)
        running = [node for node in self.nodes.values() if node.booted and not node.paused]
        upgraded = [node for node in running if node.member.view.semantics == SEMANTICS]
        for node in upgraded:
            node.handle(node.member.gossip.announce)
        if running and not upgraded:
            applied = [each.applied_index for each in self.invariants.partitions.values()]
            self.world.count("entries before the upgrade", sum(applied))
            node = running[self.world.rng.below(len(running))]
            node.handle(lambda: node.member.gossip.version_gate.learn(SEMANTICS))


def main() -> int:
    return run_seeds("tests upgrades", UpgradedCluster, 50)
