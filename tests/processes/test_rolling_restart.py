"""A rolling restart under load; `python -m tests rolling-restart` prints the pauses."""

from pathlib import Path

import pytest

from tests.processes.rolling import roll

pytestmark = pytest.mark.system


def test_clients_with_default_retries_see_no_error_and_lose_nothing(tmp_path: Path) -> None:
    result = roll(tmp_path, 1, 2, "--cluster-partitions", "8")
    assert result.errors == []
    assert result.lost == []
    assert [phase.name for phase in result.phases if not phase.calls] == []
