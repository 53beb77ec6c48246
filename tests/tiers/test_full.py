"""`.ci/full`, in a repository with small steps, and without an environment or a compiler to wait for."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.harness.wait import wait_until
from tests.manual.generated import ROOT

pytestmark = pytest.mark.system

STEPS = """
install_tools() { :; }
compile() { echo compile >>$RAN; }
use_compiled_build() { :; }
background seeds "simulated" 'echo seeds >>$RAN'
foreground fragile "needs a file" 'echo fragile >>$RAN; cat mended'
foreground tool "lacks a tool" 'needs no-such-program; echo tool >>$RAN'
foreground part "skips a test" 'echo "no browser" >>$skips'
alone last "can hang" 'echo last >>$RAN; [[ ! -v HANG ]] || { setsid tail -f /dev/null & echo $! >$HANG; wait; }'
"""


class Repository:
    def __init__(self, folder):
        self.folder, self._ran = folder / "clone", folder / "ran"
        shutil.copytree(ROOT / ".ci", self.folder / ".ci")
        shutil.copy(ROOT / ".gitignore", self.folder)
        subprocess.run(["git", "init", "-q", self.folder], check=True)
        self.commit(".ci/steps", STEPS)

    def commit(self, name, text=""):
        (self.folder / name).write_text(text)
        git = ["git", "-C", self.folder, "-c", "user.name=test", "-c", "user.email=test@localhost"]
        subprocess.run([*git, "add", "."], check=True)
        subprocess.run([*git, "commit", "-qm", name], check=True)

    def start(self, *words, **variables):
        self._ran.write_text("")
        return subprocess.Popen(
            [self.folder / ".ci/full", *words],
            env=os.environ | {"RAN": str(self._ran)} | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def full(self, *words):
        """Return the exit status and what has run. `groups` then has the summary."""
        with self.start(*words) as process:
            self.output = process.communicate()[0]
        groups = re.findall(r"^([A-Z][a-z ]+).*:\n((?:  .*\n)+)", self.output, re.MULTILINE)
        self.groups = {title: re.findall(r"(?m)^  (\S+)", rows) for title, rows in groups}
        return process.returncode, sorted(self._ran.read_text().split())


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


def test_the_list_runs_nothing(repository):
    assert repository.full("--list") == (0, [])
    assert repository.groups == {
        "Not run on this commit": ["seeds", "fragile", "tool", "part", "last"]
    }


def test_an_unknown_step_runs_nothing(repository):
    assert repository.full("seeds", "seed") == (2, [])
    assert "unknown step 'seed'; see .ci/full --list" in repository.output


def test_a_failure_stops_no_other_step_and_the_next_run_resumes(repository):
    assert repository.full() == (1, ["compile", "fragile", "last", "seeds"])
    assert repository.groups == {
        "Passed on this commit": ["seeds", "last"],
        "Skipped": ["tool", "part"],
        "Failed": ["fragile"],
    }
    assert "cat: mended: No such file" in repository.output
    assert repository.full() == (1, ["compile", "fragile"])


@pytest.mark.parametrize(
    ("step", "reason"), [("tool", "no-such-program is not on the PATH"), ("part", "no browser")]
)
def test_a_skip_is_no_pass(repository, step, reason):
    assert repository.full("seeds", step) == (3, ["compile", "seeds"])
    assert repository.groups["Skipped"] == [step]
    assert reason in repository.output


def test_a_named_step_runs_again_and_a_simulation_needs_no_build(repository):
    for _ in range(2):
        assert repository.full("seeds") == (0, ["seeds"])


def test_a_pass_counts_only_for_its_commit(repository):
    (repository.folder / "mended").touch()
    assert repository.full("seeds", "fragile")[0] == 1
    assert "without your uncommitted changes" in repository.output
    repository.commit("mended")
    assert repository.full("fragile") == (0, ["compile", "fragile"])
    assert repository.groups["Passed on this commit"] == ["fragile"]
    assert repository.groups["Passed on an older commit"] == ["seeds"]
    assert repository.full() == (3, ["compile", "last", "seeds"])


def test_a_stopped_run_ends_its_step_and_keeps_the_earlier_results(repository, tmp_path):
    pid = tmp_path / "pid"
    with repository.start("seeds", "last", HANG=str(pid)) as first:
        try:
            wait_until(lambda: pid.exists() and pid.read_text())
            assert repository.full("seeds") == (2, [])
        finally:
            first.terminate()
    wait_until(lambda: not Path("/proc", pid.read_text().strip()).exists())
    assert repository.full() == (1, ["compile", "fragile", "last"])
