"""`python -m bench --only snapshot-cost` produces its figures, in a short run."""

import random
import sys
from pathlib import Path

import pytest

from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import PURE
from bench.snapshot_cost import STANDALONE, measure_mode

pytestmark = pytest.mark.reference


def test_each_figure_is_measured(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bench.snapshot_cost.SAMPLE_BYTES", 50_000)
    build = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)
    bench = Bench([build], None, tmp_path, 1, 0.1, 0, 0, random.Random(1), print)
    for figure in measure_mode(bench, STANDALONE, 1_000, 1):
        [value] = figure.rounds[PURE]
        assert value > 0, figure.name
