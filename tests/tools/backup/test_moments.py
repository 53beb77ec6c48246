"""One cycle of faults in each mode; `python -m tests backup-moments` runs more."""

import pytest

from tests.tools.backup.moments import LEADER_KILLS, MODES, run_mode

pytestmark = pytest.mark.system


@pytest.mark.parametrize("mode", MODES)
def test_restores_to_the_moments_of_a_faulty_history_give_the_state_at_each(tmp_path, mode):
    outcome = run_mode(tmp_path, mode, count=13, seed=1, base_every="2s")
    assert outcome.errors == []
    assert outcome.counts[LEADER_KILLS]
    assert outcome.counts["keys compared"] > 500
