"""The scenario `lost-writes` produces its figures."""

import random
import sys
from pathlib import Path

import pytest

from bench.faults.lost_writes import lost_writes
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import PURE

pytestmark = pytest.mark.system


def test_each_fault_pauses_the_writers_and_loses_nothing(tmp_path: Path) -> None:
    build = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)
    figures = lost_writes(Bench([build], None, tmp_path, 1, 0, 0, random.Random(1), print))
    assert {figure.name: figure.median(PURE) > 0 for figure in figures} == {
        "leader killed: lost": False,
        "leader killed: pause": True,
        "leader cut off: lost": False,
        "leader cut off: pause": True,
    }
