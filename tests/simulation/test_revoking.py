"""A few seeds with a user that is deleted; `python -m tests.simulation.revoking` runs more."""

from tests.simulation.revoking import RevokingCluster
from tests.simulation.runs import run_seed


def test_neither_a_deleted_user_nor_a_replaced_function_runs() -> None:
    _, counts, failure = run_seed(RevokingCluster, 1, 35)
    assert failure == ""
    assert counts["deletions"] > 2
    assert counts["writes of the user"] > 10
    assert counts["functions replaced"] > 5
    assert counts["functions called"] > 50
