"""Clusters that a release before has formed, in which the newest semantics are switched on.

python -m tests.simulation.upgrades [--seed N | --seeds A..B] [--seconds 50]

One node is told, in the midst of all troubles, and the others hear of it. Replicas must hold the same
before, while and after they do.
"""

import sys
from collections.abc import Callable

from respkv.cluster.join import Answer
from respkv.entry import SEMANTICS
from respkv.simulation.violation import Violation
from respkv.simulation.world import SECOND
from tests.simulation.data import DataCluster
from tests.simulation.model.node import SimulatedNode
from tests.simulation.runs import run_seeds

STATUS_FIELDS = 7  # of an answer in that release


class UpgradedCluster(DataCluster):
    """Its nodes have answered as that release does, while they formed it."""

    def ask(
        self,
        asker: SimulatedNode,
        number: int,
        argv: list[bytes],
        take: Callable[[Answer], None],
    ) -> None:
        """Leave out of every answer what that release does not say."""

        def take_as_before(answer: Answer) -> None:
            take(answer[:STATUS_FIELDS] if isinstance(answer, list) else answer)

        super().ask(asker, number, argv, take_as_before)

    def run(self, seconds: int) -> None:
        """Switch the newest semantics on some time before the troubles end."""
        self.world.after(self.world.between(5, 20) * SECOND, self._switch_on)
        super().run(seconds)
        used = {node.member.view.semantics for node in self.nodes.values() if node.booted}
        if used != {SEMANTICS}:
            raise Violation(f"in the end nodes use semantics {sorted(used)}")

    def _switch_on(self) -> None:
        """Tell a node, until one knows; have those that know tell it again, as when links open."""
        self.world.after(SECOND, self._switch_on)
        running = [node for node in self.nodes.values() if node.booted and not node.paused]
        knowing = [node for node in running if node.member.view.semantics == SEMANTICS]
        for node in knowing:
            node.handle(node.member._tell_peers)
        if running and not knowing:
            applied = [each.applied_index for each in self.invariants.partitions.values()]
            self.world.count("entries by the semantics before", sum(applied))
            node = running[self.world.chance.below(len(running))]
            node.handle(lambda: node.member.upgrading.learn(SEMANTICS))


if __name__ == "__main__":
    sys.exit(run_seeds("tests.simulation.upgrades", UpgradedCluster, 50))
