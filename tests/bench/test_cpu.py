"""`python -m bench --only cpu`, in short runs against real servers."""

import os
import random
import sys
from pathlib import Path

import pytest

from bench.cpu.deployment import Cost, deployed
from bench.cpu.scenarios import CONTROL, fixed_cost_us, unit_cpu
from bench.cpu.traffic import Traffic, encoded
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import table


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    builds = [Build("new", str(Path(sys.executable).with_name("respkv")), False)]
    return Bench(builds, None, tmp_path, 1, 0, 0, random.Random(1), print, bursts=2)


def test_the_fixed_cost_of_a_turn_ignores_a_disturbed_burst() -> None:
    alone, shared = [Cost(10 + 60, 1)] * 4, [Cost(10 + 60 / 20, 1 / 20)] * 4
    alone[0] = Cost(900, 1)
    assert fixed_cost_us(alone, shared) == pytest.approx(60)


def test_turns_of_similar_size_give_no_fixed_cost() -> None:
    assert fixed_cost_us([Cost(70, 1)], [Cost(60, 0.99)]) is None


@pytest.mark.system
def test_a_build_and_its_control_are_reported(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Traffic, "burst_units", 20)
    bench.workloads, bench.clients = ["rate limiter"], [1]
    cores = os.sched_getaffinity(0)
    cpu, relative, units_per_turn = figures = unit_cpu(bench)
    assert table(figures)[0] == "| what | unit | new | control |"
    [own], [control] = cpu.rounds["new"], cpu.rounds[CONTROL]
    assert own > 0
    assert relative.median(CONTROL) == pytest.approx(100 * control / own)
    assert units_per_turn.median("new") == pytest.approx(1, abs=0.2)
    assert os.sched_getaffinity(0) == cores


@pytest.mark.system
def test_an_error_inside_a_transaction_fails_a_run_over_tls(bench: Bench) -> None:
    bench.tls = True
    unit = [[b"MULTI"], [b"SET", b"key", b"text"], [b"LPOP", b"key"], [b"EXEC"]]
    with (
        deployed(bench, bench.builds) as [deployment],
        deployment.serving(Traffic([], [], [])),
        pytest.raises(RuntimeError, match="WRONGTYPE"),
    ):
        deployment.send([[encoded(0, unit)]])
