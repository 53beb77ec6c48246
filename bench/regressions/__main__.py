"""Lists what is worse than in the last release: by 2 % in instructions, and otherwise by 20 %.

Runs the cost table, the overload rows, the application workloads, writes at fixed rates, huge
commands, the tools and the fixtures on two builds, and needs an idle machine. The exit status is 1
if a row stays worse, or could not be measured on both builds.
"""

import argparse
import random
import sys
import tempfile
import time
from fnmatch import fnmatch
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.installation import install, installed_program, output_of
from bench.harness.processes import Build
from bench.regressions.groups import GROUPS
from bench.regressions.summary import as_json, as_text
from bench.regressions.verdict import NEW, compare, has_passed
from bench.report import BASELINE
from tests.harness.releases import RELEASES, unpack


def _group_names(pattern: str) -> list[str]:
    names = [each.name for each in GROUPS if fnmatch(f"{each.name}/", f"{pattern.rstrip('/')}/*")]
    if not names:
        raise argparse.ArgumentTypeError(f"no group matches {pattern!r}; see --list")
    return names


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.regressions", description=__doc__)
    parser.add_argument(
        "--new", type=installed_program, help="an installed `respkv` (default: build this tree)"
    )
    old = parser.add_mutually_exclusive_group()
    old.add_argument("--baseline", type=installed_program, help="the `respkv` to compare it with")
    old.add_argument(
        "--released",
        default=list(RELEASES)[-1],
        help="the version or commit to build as the baseline (default: %(default)s)",
    )
    parser.add_argument(
        "--compile",
        choices=("0", "1", "pgo"),
        default="1",
        help="RESPKV_COMPILE for both builds (default: %(default)s)",
    )
    for option, text in (
        (
            "--only",
            "cost-table, overload, applications, latency, huge-commands, tools, fixtures, or a pattern: 'cost-table/*/3000'",
        ),
        ("--skip", "groups to leave out"),
    ):
        parser.add_argument(
            option,
            type=_group_names,
            nargs="+",
            action="extend",
            default=[],
            metavar="GROUP",
            help=text,
        )
    parser.add_argument("--list", action="store_true", help="print the selected groups, and exit")
    parser.add_argument("--json", action="store_true", help="print every measurement as JSON")
    arguments = parser.parse_args()
    arguments.groups = [
        group
        for group in GROUPS
        if not arguments.only or any(group.name in names for names in arguments.only)
        if not any(group.name in names for names in arguments.skip)
    ]
    if not arguments.groups:
        parser.error("--skip leaves no group")
    return arguments


def _builds(arguments: argparse.Namespace, scratch: Path) -> list[Build]:
    old = arguments.baseline or install(
        scratch / BASELINE, arguments.compile, unpack(arguments.released, scratch / "source", ".")
    )
    new = arguments.new or install(scratch / NEW, arguments.compile)
    return [Build(BASELINE, old, False), Build(NEW, new, False)]


def main() -> int:
    """Compare the builds, with progress on standard error; return the exit status."""
    arguments, started = _arguments(), time.monotonic()
    if arguments.list:
        print("\n".join(group.name for group in arguments.groups))
        return 0

    def say(text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - started), 60)
        print(f"{minutes:2}:{seconds:02} {text}", file=sys.stderr)

    with tempfile.TemporaryDirectory(prefix="respkv-bench-") as scratch:
        builds = _builds(arguments, Path(scratch))
        versions = {build.name: output_of(build.program, "--version") for build in builds}
        if len({"(compiled" in version for version in versions.values()}) > 1:
            raise SystemExit(f"only one of the builds is compiled: {versions}")
        bench = Bench(builds, None, Path(scratch), 1, 0, 0, random.Random(), say)
        rows = compare(bench, arguments.groups)
    say("done")
    print((as_json if arguments.json else as_text)(rows, versions))
    return 0 if has_passed(rows) else 1


if __name__ == "__main__":
    sys.exit(main())
