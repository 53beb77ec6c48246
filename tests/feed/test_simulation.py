"""A seed of feed readers; `python -m tests feed` runs more."""

import pytest

from tests.feed.simulation import FeedCluster
from tests.simulation.few_seeds import run_until_exercised


@pytest.mark.slow
def test_the_feed_has_each_change_once_under_faults() -> None:
    run_until_exercised(FeedCluster, 20, lambda counts: counts["feed events"] > 0, times=1)
