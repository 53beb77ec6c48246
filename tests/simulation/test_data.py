"""A few seeds of random commands of every type; `python -m tests.simulation.data` runs more."""

import pytest

from tests.simulation.data import DataCluster
from tests.simulation.runs import run_seed

SEEDS = (3, 4, 6)


@pytest.mark.parametrize("seed", SEEDS)
def test_replicas_stay_alike_through_every_trouble(seed: int) -> None:
    result = run_seed(DataCluster, seed, 40)
    assert result.failure == ""
    assert result.counts["commands of every type answered"] > 100
    assert result.counts["digests compared"] > 20
    assert result.counts["snapshots built"] > 0
    assert result.counts["kills"] + result.counts["power losses"] > 0
