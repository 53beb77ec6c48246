"""Plant each bug into a copy of the source, and check that the simulator or a test catches it.

`python -m tests.planted_bugs` prints a table, and fails if a bug is not caught within the seeds
that CI runs. A single catch may be luck: `--catches 3` continues until three seeds have failed.
A run that fails with an AttributeError, NameError, TypeError or ImportError is not a catch: the
bug is listed as INVALID, because its replacement text is probably out of date. So is a bug
whose seed also fails without it.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path

from tests.harness.reports import write_report
from tests.planted_bugs import BUGS
from tests.planted_bugs.bug import GRAY, ROOT, InvalidBug, PlantedBug
from tests.simulation.features.combined import cluster_of
from tests.simulation.gray import scenarios
from tests.simulation.health import seeds as health_seeds
from tests.simulation.model.faults import profile_of, share_of
from tests.simulation.resending.scenarios import kind_of

CI_SEEDS = 200
# Bugs that a test or many seeds catch, so that they stay cheap when traces change.
IN_CI = Path(__file__).with_name("in_ci.txt")
NAME_WIDTH = max(len(bug.name) for bug in BUGS)
SYMPTOM_WIDTH = 60

Catch = tuple[int, str]  # seed, and the first line of its failure


def plant(bug: PlantedBug, copy: Path) -> None:
    """Copy the source and the tests, with their cached bytecode, and apply the bug to the copy."""
    ignored = shutil.ignore_patterns("*.so", "node_modules")
    for name in ("respkv", "tests", "bench"):  # some tests use the benchmarks' modules
        shutil.copytree(ROOT / name, copy / name, ignore=ignored, copy_function=_link)
    shutil.copy(ROOT / "pyproject.toml", copy)  # pytest's settings: asyncio mode and timeout
    for file, source in bug.patched_sources().items():
        (copy / "respkv" / file).unlink()  # it may be a link to the original
        (copy / "respkv" / file).write_text(source)


def _link(source: str, destination: str) -> None:
    try:
        os.link(source, destination)
    except FileNotFoundError:
        pass  # a temporary file of another process, which was writing bytecode
    except OSError:
        shutil.copy2(source, destination)


def run_python(copy: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run Python on a copy of the source, and capture its output."""
    return subprocess.run(
        [sys.executable, *arguments],
        cwd=copy,
        env={**os.environ, "PYTHONPATH": copy},
        capture_output=True,
        text=True,
        check=False,
    )


def find_catches(bug: PlantedBug, seeds: int, catches: int) -> list[Catch]:
    """Return the first `catches` seeds that fail with the bug. A failing test counts as seed 1.

    Raises:
        InvalidBug: the run failed for another reason than the bug.
    """
    simulation = GRAY if bug.scenario else bug.simulation
    if bug.test:
        command = ["pytest", "-qx", "-p", "no:cacheprovider", "--hypothesis-profile", "unshrunk"]
        command.append(bug.test)
    else:
        command = [*simulation.split(), "--jobs", "1"]
        command += ["--seeds", f"1..{seeds}", "--failures", f"{catches}"]
        if bug.scenario:
            command += ["--scenario", bug.scenario]
        if bug.profile:
            command += ["--profile", bug.profile]
        if bug.share:
            command += ["--share", bug.share]
    with tempfile.TemporaryDirectory() as copy:
        plant(bug, Path(copy))
        imported = run_python(copy, "-c", "import respkv; print(respkv.__file__)")
        if not imported.stdout.startswith(copy):
            raise InvalidBug(
                f"'{bug.name}': the copy was not imported: {imported.stdout}{imported.stderr}"
            )
        run = run_python(copy, "-m", *command)
    output = run.stdout + run.stderr
    error = bug.coding_error(output)
    if error:
        raise InvalidBug(
            f"'{bug.name}': not a catch, the run failed with {error}\n"
            "  Update the replacement text, or set `expected_error` if this is the real symptom."
        )
    if run.returncode not in (0, 1):
        raise InvalidBug(f"'{bug.name}': {command[0]} exited with {run.returncode}: {output}")
    if bug.test:
        return [(1, symptom) for symptom in re.findall(r"^E +(.*)", run.stdout, re.MULTILINE)[:1]]
    found = _failures(run.stdout)
    for seed, _ in found:
        if _fails_without_a_bug(simulation, seed):
            raise InvalidBug(f"'{bug.name}': seed {seed} of {simulation} also fails without it")
    return found


def _failures(output: str) -> list[Catch]:
    found = re.findall(r"^seed=(\d+) .*\n  (.*)", output, re.MULTILINE)
    return [(int(seed), symptom) for seed, symptom in found]


@cache
def _fails_without_a_bug(simulation: str, seed: int) -> bool:
    options = "--jobs", "1", "--seeds", f"{seed}..{seed}"
    return run_python(str(ROOT), "-m", *simulation.split(), *options).returncode != 0


def seeds_tried(bug: PlantedBug, last: int) -> int:
    """Return how many of the seeds 1..`last` run for this bug; a test counts as one."""
    if bug.test:
        return 1
    return sum(
        (not bug.profile or profile_of(seed) == bug.profile)
        and (not bug.share or share_of(seed) == bug.share)
        and (not bug.scenario or scenarios.scenario_of(seed) == bug.scenario)
        and ("--splits" not in bug.simulation or cluster_of(seed).with_splits)
        and ("--repairs" not in bug.simulation or cluster_of(seed).with_repairs)
        and bug.simulation.partition("--only ")[2] in kind_of(seed)
        and health_seeds.kind_of(seed).startswith(bug.simulation.partition("--fault ")[2])
        for seed in range(1, last + 1)
    )


def parse_arguments() -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(prog="python -m tests.planted_bugs")
    parser.add_argument("--seeds", type=int, help="the last seed to try per bug; default: as CI")
    parser.add_argument("--only", default="", help="only bugs whose name contains this text")
    parser.add_argument("--catches", type=int, default=1, help="failing seeds to find per bug")
    parser.add_argument("--ci", action="store_true", help=f"only the bugs in {IN_CI.name}")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="bugs at a time")
    parser.add_argument("--report", type=Path, help="file for the table, as Markdown")
    parser.set_defaults(command=parser.prog)
    return parser.parse_args()


def main() -> int:
    """Print the table; return 1 if a bug was not caught or is invalid."""
    arguments = parse_arguments()
    bugs = [bug for bug in BUGS if arguments.only in bug.name]
    if arguments.ci:
        names = set(IN_CI.read_text().splitlines())
        if unknown := names - {bug.name for bug in BUGS}:
            raise SystemExit(f"{IN_CI} names unknown bugs: {sorted(unknown)}")
        bugs = [bug for bug in bugs if bug.name in names]
    try:
        for bug in bugs:
            bug.patched_sources()
            bug.check_test_exists()
    except InvalidBug as error:
        raise SystemExit(str(error)) from None

    lines: list[str] = []
    width = max(8, 4 * arguments.catches)
    started = time.monotonic()

    def show(line: str) -> None:
        lines.append(line)
        print(line, flush=True)

    def show_row(name: str, caught_by: str, tried: int | str, symptom: str) -> None:
        show(
            f"| {name:<{NAME_WIDTH}} | {caught_by:>{width}} | {tried:>5} "
            f"| {symptom[:SYMPTOM_WIDTH]:<{SYMPTOM_WIDTH}} |"
        )

    def last_seed(bug: PlantedBug) -> int:
        return arguments.seeds or (scenarios.CI_SEEDS if bug.scenario else CI_SEEDS)

    def run(bug: PlantedBug) -> list[Catch]:
        return find_catches(bug, last_seed(bug), arguments.catches)

    show_row("planted bug", "by seeds", "tried", "seen as")
    show(f"|{'-' * (NAME_WIDTH + 2)}|{'-' * (width + 1)}:|------:|{'-' * (SYMPTOM_WIDTH + 2)}|")
    caught = 0
    invalid: list[InvalidBug] = []
    pool = ThreadPoolExecutor(arguments.jobs)
    try:
        for bug, future in [(bug, pool.submit(run, bug)) for bug in bugs]:
            try:
                catches = future.result()
            except InvalidBug as error:
                invalid.append(error)
                show_row(bug.name, "INVALID", "", "")
                continue
            if not catches:
                show_row(bug.name, "NONE", seeds_tried(bug, last_seed(bug)), "")
            else:
                caught += 1
                seeds = [seed for seed, _ in catches]
                last = seeds[-1] if len(seeds) == arguments.catches else last_seed(bug)
                caught_by = "a test" if bug.test else " ".join(map(str, seeds))
                show_row(bug.name, caught_by, seeds_tried(bug, last), catches[0][1])
    finally:
        pool.shutdown(cancel_futures=True)
    tried = len(bugs)
    show(f"\n{caught} of {tried} caught in {time.monotonic() - started:.0f} s")
    for reason in invalid:
        print(reason, file=sys.stderr)
    if arguments.report is not None:
        write_report(arguments.report, arguments.command, "Planted bugs", lines)
    return 0 if caught == tried else 1


if __name__ == "__main__":
    sys.exit(main())
