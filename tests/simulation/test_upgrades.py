"""A few seeds of switching semantics on; `python -m tests.simulation.upgrades` runs more."""

import pytest

from tests.simulation.runs import run_seed
from tests.simulation.upgrades import UpgradedCluster


@pytest.mark.parametrize("seed", [2, 4, 8])
def test_replicas_stay_alike_while_semantics_are_switched_on(seed: int) -> None:
    result = run_seed(UpgradedCluster, seed, 45)
    assert result.failure == ""
    assert result.counts["entries by the semantics before"] > 20
    assert result.counts["digests compared"] > 20
