"""The rules of the tiers, on a small test suite that is written for each test."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.manual.generated import ROOT

pytestmark = pytest.mark.system

QUICK_START = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
SUITE = """
import pathlib, pytest
from tests.harness.wait import wait_until

def first_time(name):
    flag = pathlib.Path(name)
    return not flag.exists() and not flag.touch()
"""
TIMES_OUT_ONCE = """
@pytest.mark.system
def test_slow():
    if first_time("slow"):
        wait_until(lambda: False, seconds=0)
"""
FAILS_ONCE = """
@pytest.mark.system
def test_data():
    assert not first_time("data")
"""
ONE_OF_EACH = """
@pytest.fixture
def redis_programs(): pass
def test_default(): pass
@pytest.mark.slow
def test_slow(): pass
@pytest.mark.system
def test_system(): pass
@pytest.mark.system
def test_reference(redis_programs): pass
@pytest.mark.ecosystem
def test_ecosystem(redis_programs): pass
"""


def run(folder: Path, tests: str, *command: str, ci: str = "true") -> tuple[int, str]:
    (folder / "pytest.ini").write_text("[pytest]\naddopts = -p xdist -p tests.tiers.plugin\n")
    (folder / "test_it.py").write_text(SUITE + tests)
    done = subprocess.run(
        [sys.executable, "-P", "-m", *command],
        cwd=folder,
        env=os.environ | QUICK_START | {"PYTHONPATH": str(ROOT), "CI": ci},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout


@pytest.mark.parametrize(
    ("options", "selected"),
    [
        ((), ["default"]),
        (("-m", "reference"), ["reference"]),
        (("--tier", "system"), ["system"]),
        (("test_it.py",), ["default", "slow", "system", "reference", "ecosystem"]),
    ],
)
def test_each_test_is_in_one_tier(tmp_path: Path, options: tuple[str], selected: list[str]) -> None:
    _, output = run(tmp_path, ONE_OF_EACH, "pytest", "-q", "--collect-only", *options)
    found = [line.partition("::test_")[2] for line in output.splitlines() if "::" in line]
    assert found == selected


@pytest.mark.parametrize(
    "tests",
    [
        "def test_it(): pytest.skip('no npm')",
        "@pytest.mark.xfail\ndef test_it(): assert False",
        "pytest.importorskip('not_installed')",
    ],
)
def test_an_unlisted_skip_fails_in_ci(tmp_path: Path, tests: str) -> None:
    code, output = run(tmp_path, tests, "pytest")
    assert code != 0
    assert "ALLOWED_SKIPS" in output


def test_a_skip_passes_outside_ci(tmp_path: Path) -> None:
    assert run(tmp_path, "def test_it(): pytest.skip('no npm')", "pytest", ci="")[0] == 0


def test_a_tier_reports_its_skips(tmp_path: Path) -> None:
    tests = "def test_it(): pytest.skip('no npm')\ndef test_other(): pass"
    assert run(tmp_path, tests, "tests.tiers", "default", "--skips=skips", ci="")[0] == 0
    assert (tmp_path / "skips").read_text() == "no npm\n"


def test_a_tier_without_its_programs_is_skipped(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert run(tmp_path, ONE_OF_EACH, "tests.tiers", "system")[0] == 77


def test_ci_retries_a_timeout_once_and_prints_both_runs(tmp_path: Path) -> None:
    code, output = run(tmp_path, TIMES_OUT_ONCE, "tests.tiers", "system")
    first, _, second = output.partition("RETRY after a timeout: test_it.py::test_slow")
    assert (code, "1 failed" in first, "1 passed" in second) == (0, True, True), output


@pytest.mark.parametrize(
    ("tests", "tier", "ci"),
    [
        (TIMES_OUT_ONCE + FAILS_ONCE, "system", "true"),
        (TIMES_OUT_ONCE, "system", ""),
        (TIMES_OUT_ONCE.replace("@pytest.mark.system", ""), "default", "true"),
    ],
    ids=["a failed assertion", "outside CI", "the default tier"],
)
def test_nothing_else_is_retried(tmp_path: Path, tests: str, tier: str, ci: str) -> None:
    code, output = run(tmp_path, tests, "tests.tiers", tier, ci=ci)
    assert (code, "RETRY" in output) == (1, False), output
