"""The checks of resending clients, and a few seeds; `python -m tests resending` runs more."""

import pytest

from respkv.testing.simulation.violation import Violation
from tests.simulation.resending import history
from tests.simulation.resending.history import Attempt
from tests.simulation.resending.scenarios import kind_of, scenario_of
from tests.simulation.runs import run_seed

ATTEMPTS = [
    Attempt(0, 0, 10, "abandoned", deadline=50),
    Attempt(0, 0, 20, "refused repeat", refusal="TRYAGAIN"),
    Attempt(0, 0, 30, "repeat", is_acknowledged=True),
    Attempt(3, 3, 40, "newer, before the deadline", is_acknowledged=True),
    Attempt(4, 4, 50, "newer", is_acknowledged=True),
]


@pytest.mark.parametrize(
    ("applied", "message"),
    [([0, 3, 4], "is lost"), ([1, 2, 3, 4], "took effect"), ([2, 2, 3, 4], "ran 2 times")],
)
def test_a_false_reply_is_a_violation(applied: list[int], message: str) -> None:
    with pytest.raises(Violation, match=message):
        history.check_replies(ATTEMPTS, applied)


def test_an_abandoned_write_may_run_only_until_its_deadline() -> None:
    history.check_no_late_write(ATTEMPTS, [2, 3, 0, 4])
    with pytest.raises(Violation, match="came back"):
        history.check_no_late_write(ATTEMPTS, [2, 3, 4, 0])


def test_only_one_attempt_of_a_write_may_count() -> None:
    history.check_counted_once(ATTEMPTS, [2, 3, 4])
    with pytest.raises(Violation, match="counted twice"):
        history.check_counted_once(ATTEMPTS, [0, 2, 3, 4])


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 4], ids=kind_of)
def test_a_seed_makes_clients_resend_and_replays_exactly(seed: int) -> None:
    result = run_seed(scenario_of, seed, 20)
    assert result.failure == ""
    assert result.counts["writes unanswered"] > 0
    assert run_seed(scenario_of, seed, 20).trace == result.trace
