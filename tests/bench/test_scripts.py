"""`python -m bench --only scripts` produces every figure, in a short run."""

import random
import shutil
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.lua.followers import followers
from bench.lua.long_read import long_read
from bench.lua.readers import gets_during_writes
from bench.lua.scenario import call_cpu
from bench.report import PURE, REDIS, Figure

pytestmark = pytest.mark.reference


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Bench:
    monkeypatch.setattr("bench.harness.driver.TRIAL_REQUESTS", 100)
    builds = [Build(PURE, str(Path(sys.executable).with_name("respkv")), False)]
    reference = shutil.which("redis-server")
    if reference is not None:
        builds.append(Build(REDIS, reference, True))
    return Bench(builds, None, tmp_path, 1, 0.01, 0, 0, random.Random(1), print)


@pytest.mark.parametrize(
    "scenario", [call_cpu, followers, partial(long_read, elements=2_000), gets_during_writes]
)
def test_each_build_is_measured_for_each_figure(
    bench: Bench, scenario: Callable[[Bench], list[Figure]]
) -> None:
    for figure in scenario(bench):
        for build in bench.builds:
            assert len(figure.rounds[build.name]) == 1, figure.name


def test_a_script_that_times_out_counts_as_the_time_limit(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bench.lua.long_read.LENGTH", b"while true do end")
    monkeypatch.setattr("bench.lua.long_read.TIMEOUT_SECONDS", 0.1)
    [figure] = long_read(bench, 1_000)
    assert all(figure.median(build.name) == 100 for build in bench.builds)
