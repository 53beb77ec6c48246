"""One seed with a hung disk; `python -m tests health` runs more."""

import pytest

from tests.simulation.health.seeds import SECONDS_MAX, build
from tests.simulation.runs import run_seed


@pytest.mark.slow
def test_the_status_is_true_while_a_disk_hangs() -> None:
    result = run_seed(build, 1, SECONDS_MAX)
    assert result.failure == ""
    assert result.counts["hung disk"]
