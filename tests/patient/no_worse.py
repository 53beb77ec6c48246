"""Fails if a patient program or an idiom passes on an earlier release, and not on this build.

python -m tests no-worse [--released 0.6.0 0.7.0] [--program PATH] [--only TEXT...] [--on NAME...]

A release is a version or commit, which runs from its source, or the path of an installed `respkv`.
This build runs first. With `--failed-only`, the releases run only what has failed on it, which gives
the same verdict sooner. An idiom passes if it does so over both own and shared connections.
"""

import argparse
import shutil
import tempfile
import traceback
from collections.abc import Iterator
from pathlib import Path

from tests.harness.releases import RELEASES, unpack
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.idioms.catalog import IDIOMS
from tests.idioms.deployments import DEPLOYMENTS, SHARDED, Build, deployed
from tests.idioms.outcomes import run_once
from tests.patient.__main__ import Expected, run_on_valkey, run_placement
from tests.patient.programs import programs_at
from tests.patient.surroundings import PLACEMENTS

Case = tuple[str, str, str]  # the suite, the servers, and the name of a program or idiom
CASES = [("patient", place, name) for place in PLACEMENTS for name in programs_at(place)] + [
    ("idioms", place, idiom.name)
    for place in DEPLOYMENTS
    for idiom in IDIOMS
    if place != "valkey" and (idiom.in_cluster or place not in SHARDED)
]
THIS = "this build"
WORDS = {True: "passed", False: "FAILED", None: "not run"}


def _run_idioms(place: str, build: Build, names: list[str]) -> Iterator[tuple[str, bool]]:
    with (
        tempfile.TemporaryDirectory(prefix="respkv-idioms-") as scratch,
        deployed(place, Path(scratch), build) as ports,
    ):
        for idiom in [each for each in IDIOMS if each.name in names]:
            passed = all(
                run_once(idiom, ports, is_shared, False, WAIT_TIMEOUT_SECONDS) == "passed"
                for is_shared in (False, True)
            )
            print(f"| {place} | {idiom.name} | {WORDS[passed]} |", flush=True)
            yield idiom.name, passed


def run_cases(build: Build, cases: list[Case], expected: dict[str, Expected]) -> dict[Case, bool]:
    """Return whether each case has passed. Servers that crash or log a bug add a failed case."""
    results = {}
    for suite, place in dict.fromkeys(case[:2] for case in cases):
        names = [case[2] for case in cases if case[:2] == (suite, place)]
        if suite == "idioms":
            runs = _run_idioms(place, build, names)
        else:
            runs = run_placement(place, build, {name: expected[name] for name in names})
        try:
            for name, passed in runs:
                results[suite, place, name] = passed
        except AssertionError, OSError, RuntimeError:
            traceback.print_exc()
            results[suite, place, "the servers"] = False
    return results


def report(results: dict[str, dict[Case, bool]]) -> int:
    """Print what has failed anywhere; return how many cases fail here, and not on every release."""
    worse = 0
    print(f"\n| case | {' | '.join(results)} | verdict |\n{'|---' * (len(results) + 2)}|")
    for case in sorted({case for each in results.values() for case in each if not each[case]}):
        row = [each.get(case) for each in results.values()]
        is_worse = results[THIS].get(case) is False and (set(row) != {False} or case not in CASES)
        worse += is_worse
        print("|", " | ".join(["/".join(case), *map(WORDS.get, row), "WORSE" * is_worse]), "|")
    for name, each in results.items():
        print(f"{name}: {sum(each.values())} of {len(each)} passed")
    print(f"{worse} got worse")
    return worse


def _installed(program: str) -> Build:
    if not (path := shutil.which(program)):
        raise SystemExit(f"cannot run {program}")
    return Build(executable=str(Path(path).absolute()))


def main() -> int:
    """Return 1 if anything got worse."""
    places = sorted({case[1] for case in CASES})
    parser = argparse.ArgumentParser(prog="python -m tests no-worse")
    parser.add_argument("--released", nargs="+", default=list(RELEASES)[-2:])
    parser.add_argument("--program", help="an installed `respkv`, instead of this checkout")
    parser.add_argument("--only", nargs="+", default=[""], help="parts of the cases' names")
    parser.add_argument("--on", nargs="+", choices=places, default=places)
    parser.add_argument(
        "--failed-only", action="store_true", help="on the releases, run only what fails here"
    )
    options = parser.parse_args()
    cases = [
        case
        for case in CASES
        if case[1] in options.on and any(text in "/".join(case) for text in options.only)
    ]
    if not cases:
        parser.error("--only and --on match no program and no idiom")
    results = {}
    with tempfile.TemporaryDirectory(prefix="respkv-no-worse-") as scratch:
        builds = {THIS: _installed(options.program) if options.program else Build()}
        for name in options.released:
            builds[name] = (
                _installed(name) if "/" in name else Build(unpack(name, Path(scratch, name)))
            )
        programs = dict.fromkeys(name for suite, _, name in cases if suite == "patient")
        with deployed("valkey", Path(scratch)) as [port]:
            expected = {name: run_on_valkey(name, port) for name in programs}
        for name, build in builds.items():
            print(f"\n{name}:", flush=True)
            results[name] = run_cases(build, cases, expected)
            if options.failed_only:
                cases = [case for case in cases if not results[THIS].get(case)]
    return 1 if report(results) else 0
