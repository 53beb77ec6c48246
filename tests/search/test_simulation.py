"""A few seeds of searches under faults; `python -m tests search` runs more."""

import pytest

from tests.search.simulation import SearchingCluster
from tests.simulation.few_seeds import run_until_exercised


@pytest.mark.slow
def test_every_search_equals_a_full_scan():
    def is_exercised(counts):
        crashes = counts["kills"] + counts["power losses"]
        return counts["documents found"] > 30 and counts["leaders"] > 1 and crashes > 0

    run_until_exercised(SearchingCluster, 30, is_exercised, times=2)
