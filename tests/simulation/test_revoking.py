"""A few seeds with a user that is deleted; `python -m tests revoking` runs more."""

import pytest

from tests.simulation.revoking import RevocationCluster
from tests.simulation.runs import run_seed


@pytest.mark.slow
def test_neither_a_deleted_user_nor_a_replaced_function_runs() -> None:
    result = run_seed(RevocationCluster, 1, 35)
    assert result.failure == ""
    assert result.counts["deletions"] > 2
    assert result.counts["ACL user writes"] > 10
    assert result.counts["functions replaced"] > 5
    assert result.counts["functions called"] > 50
