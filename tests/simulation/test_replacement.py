"""A few seeds with lost members; `python -m tests replacement` runs more."""

import pytest

from tests.simulation.few_seeds import run_until_exercised
from tests.simulation.replacement import ReplacementCluster


@pytest.mark.slow
def test_nothing_is_violated_while_members_are_replaced() -> None:
    run_until_exercised(
        ReplacementCluster, 50, lambda counts: counts["members lost"] > 0 and counts["ok"] > 50, 4
    )
