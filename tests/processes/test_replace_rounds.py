"""One round that loses a node and its replacement; `python -m tests replace-rounds` runs more."""

from pathlib import Path

import pytest

from tests.processes.membership import run
from tests.processes.replace_rounds import FAULTS

pytestmark = pytest.mark.system


def test_nothing_acknowledged_is_lost_with_a_node_and_its_replacement(tmp_path: Path) -> None:
    done = run(FAULTS, tmp_path, rounds=1, seed=3, writers=8)
    assert [error for round_ in done for error in round_.errors] == []
    assert all(round_.acknowledged for round_ in done)
