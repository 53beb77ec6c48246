"""The scenario `lost-jobs` counts what it says, and produces its figures."""

import random
import sys
from pathlib import Path

import pytest

from bench.faults.lost_jobs import WORKERS, Workers, lost_jobs
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import PURE


def test_only_an_accepted_job_can_be_lost_and_a_job_is_doubled_only_once() -> None:
    workers = Workers()
    workers.handled = [b"once", b"thrice", b"unacknowledged", b"thrice", b"thrice"]
    counts = workers.counts([b"once", b"thrice", b"never"])
    assert counts == {"accepted": 3, "lost": 1, "doubled": 1}


@pytest.mark.system
def test_respkv_loses_no_job_and_doubles_few(tmp_path: Path) -> None:
    build = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)
    figures = lost_jobs(Bench([build], None, tmp_path, 1, 0, 0, random.Random(1), print))
    counts = {figure.name: figure.median(PURE) for figure in figures}
    for fault in ("leader killed", "follower killed"):
        assert counts[f"{fault}: accepted"] > 0
        assert counts[f"{fault}: lost"] == 0
        assert counts[f"{fault}: doubled"] <= 2 * WORKERS  # the running job, and the one before
