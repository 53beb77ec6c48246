"""A few seeds of random commands of every type; `python -m tests data` runs more."""

from collections import Counter

import pytest

from tests.simulation.data import DataCluster
from tests.simulation.few_seeds import run_until_exercised


@pytest.mark.slow
def test_replicas_stay_identical_under_all_faults() -> None:
    def is_exercised(counts: Counter[str]) -> bool:
        return (
            counts["commands of every type answered"] > 100
            and counts["digests compared"] > 20
            and min(counts["values packed"], counts["values unpacked"]) > 20
            and counts["snapshots built"] > 0
            and counts["kills"] + counts["power losses"] > 0
        )

    run_until_exercised(DataCluster, 40, is_exercised, times=3)
