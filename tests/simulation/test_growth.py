"""A few seeds of clusters that grow and shrink; `python -m tests growth` runs more."""

from collections import Counter

import pytest

from tests.simulation.few_seeds import run_until_exercised
from tests.simulation.model.scaling import ScalingCluster


@pytest.mark.slow
def test_replicas_end_up_where_the_topology_places_them() -> None:
    def is_exercised(counts: Counter[str]) -> bool:
        return counts["admin requests done"] > 0 and counts["replicas moved"] > 0

    run_until_exercised(ScalingCluster, 60, is_exercised, times=1)
