"""The scenarios of `bench/storage` for one node produce their figures, with few keys."""

import random
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import PURE, Figure
from bench.storage.backlog import backlog, zadd
from bench.storage.many_keys import many_keys

pytestmark = pytest.mark.reference


@pytest.mark.parametrize("scenario", [many_keys, backlog, zadd])
def test_each_figure_is_measured(tmp_path: Path, scenario: Callable[[Bench], list[Figure]]) -> None:
    build = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)
    bench = Bench([build], None, tmp_path, 1, 0.1, 0, random.Random(1), print, keys=[1_100])
    figures = scenario(bench)
    assert figures
    for figure in figures:
        [value] = figure.rounds[PURE]
        assert value > 0 or figure.unit == "bytes", figure.name  # so few keys are all cached
