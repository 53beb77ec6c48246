"""A few seeds with lost members; `python -m tests replacement` runs more."""

import pytest

from tests.simulation.replacement import ReplacementCluster
from tests.simulation.runs import run_seed


@pytest.mark.parametrize("seed", range(2, 6))
def test_nothing_is_violated_while_members_are_replaced(seed: int) -> None:
    result = run_seed(ReplacementCluster, seed, 50)
    assert result.failure == ""
    assert result.counts["members lost"] > 0
    assert result.counts["ok"] > 50
