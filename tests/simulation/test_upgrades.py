"""A few seeds of switching semantics on; `python -m tests.simulation.upgrades` runs more."""

from collections import Counter

from tests.simulation.few_seeds import run_until_exercised
from tests.simulation.upgrades import UpgradedCluster


def test_replicas_stay_alike_while_semantics_are_switched_on() -> None:
    def is_exercised(counts: Counter[str]) -> bool:
        return counts["entries by the semantics before"] > 20 and counts["digests compared"] > 20

    run_until_exercised(UpgradedCluster, 45, is_exercised, times=3)
