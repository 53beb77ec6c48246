"""The scenario `site-loss` produces its figure."""

import random
import sys
from pathlib import Path

import pytest

from bench.faults.site_loss import site_loss
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import PURE

pytestmark = pytest.mark.system


def test_writes_resume_only_after_the_takeover_has_begun(tmp_path: Path) -> None:
    build = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)
    [figure] = site_loss(Bench([build], None, tmp_path, 1, 0.1, 0, random.Random(1), print))
    [seconds] = figure.rounds[PURE]
    assert seconds > 0
