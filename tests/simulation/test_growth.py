"""A few seeds of clusters that grow and shrink; more by `python -m tests.simulation.growth`."""

from collections import Counter

from tests.simulation.few_seeds import run_until_exercised
from tests.simulation.model.scaling import GrowingCluster


def test_copies_end_where_they_are_wanted() -> None:
    def is_exercised(counts: Counter[str]) -> bool:
        return counts["orders done"] > 0 and counts["copies moved"] > 0

    run_until_exercised(GrowingCluster, 60, is_exercised, times=1)
