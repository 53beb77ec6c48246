"""A seed of repeating clients; `python -m tests retries` runs more."""

import pytest

from tests.simulation.few_seeds import run_until_exercised
from tests.simulation.retries import RetryingCluster


@pytest.mark.slow
def test_repeats_count_once_under_faults() -> None:
    run_until_exercised(RetryingCluster, 30, lambda counts: counts["unknown"] > 0, times=1)
