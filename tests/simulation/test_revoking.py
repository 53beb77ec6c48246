"""A few seeds with a user that is deleted; `python -m tests.simulation.revoking` runs more."""

from tests.simulation.revoking import RevokingCluster
from tests.simulation.runs import run_seed


def test_neither_a_deleted_user_nor_a_replaced_function_runs() -> None:
    result = run_seed(RevokingCluster, 1, 35)
    assert result.failure == ""
    assert result.counts["deletions"] > 2
    assert result.counts["writes of the user"] > 10
    assert result.counts["functions replaced"] > 5
    assert result.counts["functions called"] > 50
