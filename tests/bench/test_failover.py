"""The scenario `failover` counts what it says, and respkv's application sees only a pause."""

import random
import sys
from pathlib import Path

import pytest

from bench.faults.application import FAILURES, JOBS, PAUSE, WRITES, lost_and_doubled
from bench.faults.failover import FAULTS, failover
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import PURE


def test_only_an_acknowledged_number_can_be_lost_and_each_is_doubled_only_once() -> None:
    found = [b"once", b"thrice", b"unacknowledged", b"thrice", b"thrice"]
    assert lost_and_doubled([b"once", b"thrice", b"never"], found) == (1, 1)


@pytest.mark.system
def test_each_fault_is_only_a_pause(tmp_path: Path) -> None:
    build = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)
    figures = failover(Bench([build], None, tmp_path, 1, 0, 0, random.Random(1), print))
    assert {figure.name: figure.median(PURE) > 0 for figure in figures} == {
        f"{fault}: {name}": name not in FAILURES
        for fault in FAULTS
        for name in (*FAILURES, PAUSE, WRITES, JOBS)
    }
