"""`python -m bench --only misses`, in short runs with few keys."""

import random
import sys
from pathlib import Path

import pytest

from bench.harness.bench import Bench
from bench.harness.processes import Build, MeasuredProcess
from bench.report import VALKEY, table
from bench.storage import misses as scenario
from bench.storage.misses import misses
from tests.harness.reference_programs import reference_server

pytestmark = pytest.mark.reference


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Bench:
    monkeypatch.setattr(scenario, "BURST_SECONDS", 0.03)
    builds = [Build("new", str(Path(sys.executable).with_name("respkv")), False)]
    return Bench(builds, None, tmp_path, 1, 0.03, 0, random.Random(1), print, keys=[10_000])


def test_each_load_is_reported_with_its_ratio(bench: Bench) -> None:
    bench.builds.append(Build(VALKEY, reference_server(), True))
    figures = {figure.name.partition(": ")[2]: figure for figure in misses(bench)}
    suffix = f", relative to {VALKEY}"
    loads = [name.removesuffix(suffix) for name in figures if name.endswith(suffix)]
    assert len(loads) == 5
    for load in loads:
        cpu = figures[f"{load}, CPU"].rounds
        assert figures[load + suffix].rounds == {"new": [cpu["new"][0] / cpu[VALKEY][0]]}
    assert figures["GET -P 16 from the page cache, cache misses"].rounds["new"][0] > 50
    assert figures["GET -P 16 within the cache, cache misses"].rounds["new"][0] < 5
    if not any("has no device" in name for name in figures):
        [cold] = figures["GET from the device, CPU"].rounds["new"]
        [warm] = figures["GET from the page cache, CPU"].rounds["new"]
        ratio = figures["GET from the device, relative to the page cache"]
        assert ratio.rounds == {"new": [cold / warm]}


def test_a_file_system_without_a_device_is_named_in_place_of_a_figure(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(MeasuredProcess, "device_read_bytes", lambda _: 0)
    bench.keys = [4_000]
    monkeypatch.setattr(scenario, "_short_values", lambda *_: [])
    [row] = [line for line in table(misses(bench)) if "from the device" in line]
    assert "not measured: the file system has no device" in row


def test_reads_from_the_device_are_not_reported_as_reads_from_the_page_cache(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    totals = iter(range(0, 1 << 50, 1 << 30))
    monkeypatch.setattr(MeasuredProcess, "device_read_bytes", lambda _: next(totals))
    bench.keys = [4_000]
    monkeypatch.setattr(scenario, "_short_values", lambda *_: [])
    [row] = [line for line in table(misses(bench)) if "page cache" in line]
    assert "not measured: new read the device in 5 attempts" in row
