"""One round of random stops and starts; `python -m tests liveness-rounds` runs more."""

from pathlib import Path

import pytest

from tests.processes.liveness_rounds import run

pytestmark = pytest.mark.system


def test_a_running_majority_agrees_on_leaders_and_accepts_writes(tmp_path: Path) -> None:
    assert run(tmp_path, seed=3, steps=8).count("heal") > 1
