"""A few directed scenarios; CI runs all of them with `python -m tests.simulation.gray`."""

import pytest

from tests.simulation.gray.scenarios import SCENARIOS, SECONDS_MAX, build
from tests.simulation.runs import run_seed


@pytest.mark.slow
@pytest.mark.parametrize("scenario", ["killed-consumer", "hung-disk", "clock-restart"])
def test_nothing_is_violated(scenario: str) -> None:
    result = run_seed(build, 1 + list(SCENARIOS).index(scenario), SECONDS_MAX)
    assert result.failure == ""
    assert result.counts[scenario] == 1
    assert result.counts["ok"] > 50


@pytest.mark.slow
def test_a_script_whose_entry_returns_does_not_run_again() -> None:
    result = run_seed(build, 1 + list(SCENARIOS).index("returning-entry"), SECONDS_MAX)
    assert result.failure == ""
    assert result.counts["script entries returned"] == 1
