"""Each row of the scenarios `throughput` and `throughput-follower` runs without an error reply."""

import random
import sys
from pathlib import Path

import pytest

from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import PURE
from bench.throughput import ROWS, follower_throughput, throughput


@pytest.mark.reference
@pytest.mark.parametrize("scenario", [throughput, follower_throughput])
def test_every_row_gets_a_rate(tmp_path, monkeypatch, scenario):
    monkeypatch.setattr("bench.throughput.ROWS", [row._replace(requests=800) for row in ROWS])
    build = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)
    figures = scenario(Bench([build], None, tmp_path, 1, 0, 0, random.Random(1), print))
    assert len({figure.name for figure in figures if figure.median(PURE) > 0}) == len(ROWS)
