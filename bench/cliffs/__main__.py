"""Runs chosen rows of the `cliffs` scenario on installed programs; the worst ratio comes first.

python -m bench.cliffs PATH/respkv PATH/valkey-server [--only 'PFADD|GEO'] [--size 1000]
python -m bench.cliffs PATH/respkv PATH/valkey-server --baseline OLD/respkv --only 'zset: ZADD'
"""

import argparse
import random
import re
import sys
import tempfile
from dataclasses import replace
from functools import partial
from pathlib import Path

from bench import report
from bench.cliffs.cost_table import cost_table
from bench.cliffs.families import FAMILIES
from bench.cliffs.scenario import CASES, cliffs
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import BASELINE, COMPILED, VALKEY, Figure


def _ratio(figure: Figure) -> float:
    return (figure.median(COMPILED) or 0) / (figure.median(VALKEY) or float("inf"))


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.cliffs")
    parser.add_argument("respkv", help="the `respkv` program of a build")
    parser.add_argument("peer", help="valkey-server or redis-server")
    parser.add_argument("--baseline", help="another `respkv`; lists the rows that cost 20 %% more")
    parser.add_argument(
        "--program", action="append", default=[], metavar="NAME=PATH", help="a further `respkv`"
    )
    parser.add_argument("--table", action="store_true", help="only the cost table of collections")
    parser.add_argument(
        "--only",
        default="",
        help="a regular expression for the start of a case, or of 'family: row'",
    )
    parser.add_argument("--size", type=int, action="append", help="skip the other sizes")
    parser.add_argument("--rounds", type=int, default=1)
    arguments = parser.parse_args()
    if not all("=" in text for text in arguments.program):
        parser.error("--program takes NAME=PATH")
    return arguments


def main() -> None:
    """Print the costs of the chosen rows, and then those that are worse than in the baseline."""
    arguments = _arguments()
    is_chosen = re.compile(arguments.only).match

    def chosen(sizes: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(size for size in sizes if size in (arguments.size or sizes))

    cases = [replace(case, sizes=chosen(case.sizes)) for case in CASES if is_chosen(case.name)]
    families = [
        replace(family, text="|".join(rows), sizes=sizes)
        for family in FAMILIES
        if (rows := [row for row in family.rows() if is_chosen(f"{family.name}: {row}")])
        if (sizes := chosen(family.sizes))
    ]
    programs = {COMPILED: arguments.respkv, VALKEY: arguments.peer, BASELINE: arguments.baseline}
    programs.update(text.split("=", 1) for text in arguments.program)
    builds = [Build(name, path, name == VALKEY) for name, path in programs.items() if path]
    with tempfile.TemporaryDirectory(prefix="respkv-bench-") as scratch:
        say = partial(print, file=sys.stderr)
        bench = Bench(builds, None, Path(scratch), arguments.rounds, 0, 0, random.Random(), say)
        figures = cliffs(bench, cases) if cases and not arguments.table else []
        figures += cost_table(bench, families)
    figures.sort(key=_ratio, reverse=True)
    print("\n".join([*report.table(figures), "", *report.regressions(figures)]))


if __name__ == "__main__":
    main()
