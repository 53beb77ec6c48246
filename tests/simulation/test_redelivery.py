"""A few seeds of workers that pop jobs; `python -m tests redelivery` runs more."""

from collections import Counter

import pytest

from tests.simulation.few_seeds import run_until_exercised
from tests.simulation.redelivery import SECONDS, job_cluster


@pytest.mark.slow
def test_no_job_is_lost_and_only_a_fault_doubles_one() -> None:
    def is_exercised(counts: Counter[str]) -> bool:
        return counts["jobs confirmed"] > 0 and counts["jobs returned"] > 0

    run_until_exercised(job_cluster, SECONDS, is_exercised, times=2)
