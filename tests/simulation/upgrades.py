"""A cluster that an earlier release bootstrapped is upgraded to the newest semantics.

python -m tests upgrades [--seed N | --seeds A..B] [--seconds 50]

One node receives the upgrade under all faults, and announces it to the others. Replicas must stay
identical before, during and after the upgrade.
"""

from collections.abc import Callable

from respkv.cluster.join import Answer
from respkv.errors import NeedsUpgrade
from respkv.semantics import SEMANTICS
from respkv.simulation.violation import Violation
from respkv.simulation.world import SECOND
from tests.simulation.data import DataCluster
from tests.simulation.model.node import SimulatedNode
from tests.simulation.runs import run_seeds
from tests.simulation.workloads.keys import NEVER

STATUS_FIELDS = 7  # in a bootstrap reply of the earlier release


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
        """Send a bootstrap request, and drop the reply's fields that the earlier release lacks."""

        def truncate_reply(answer: Answer) -> None:
            on_reply(answer[:STATUS_FIELDS] if isinstance(answer, list) else answer)

        super().ask(requester, number, argv, truncate_reply)

    def run(self, seconds: int) -> None:
        """Run the simulation, with an upgrade before the faults are healed."""
        self.expected_errors.add(NeedsUpgrade().text)
        self._is_exact = self.workload.exact_watch_from == 0
        self.workload.exact_watch_from = NEVER
        self.world.after(self.world.between(5, 20) * SECOND, self._upgrade)
        super().run(seconds)
        used = {node.member.view.semantics for node in self.nodes.values() if node.booted}
        if used != {SEMANTICS}:
            raise Violation(f"in the end nodes use semantics {sorted(used)}")

    def _upgrade(self) -> None:
        """Upgrade one node if none is upgraded; upgraded nodes announce it, as on a new link."""
        self.world.after(SECOND, self._upgrade)
        self._note_exact_watch()
        running = [node for node in self.nodes.values() if node.booted and not node.paused]
        upgraded = [node for node in running if node.member.view.semantics == SEMANTICS]
        for node in upgraded:
            node.handle(node.member.gossip.announce)
        if running and not upgraded:
            applied = [each.applied_index for each in self.invariants.partitions.values()]
            self.world.count("entries before the upgrade", sum(applied))
            node = running[self.world.rng.below(len(running))]
            node.handle(lambda: node.member.gossip.version_gate.learn(SEMANTICS))

    def _note_exact_watch(self) -> None:
        """Expect WATCH to be exact once each partition has applied an entry of the new semantics."""
        logs = [self.invariants.partitions[at].replay.entries for at in range(self.partitions)]
        if self._is_exact and all(log and log[-1].semantics == SEMANTICS for log in logs):
            self.workload.exact_watch_from = min(self.workload.exact_watch_from, self.world.now)


def main() -> int:
    return run_seeds("tests upgrades", UpgradedCluster, 50)
