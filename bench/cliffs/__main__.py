"""Runs chosen cases of the `cliffs` scenario on installed programs; the worst ratio comes first.

python -m bench.cliffs PATH/respkv PATH/valkey-server [--only 'PFADD|GEO'] [--size 1000]
"""

import argparse
import dataclasses
import random
import re
import tempfile
from pathlib import Path

from bench.cliffs.scenario import CASES, cliffs
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.report import COMPILED, VALKEY, Figure, format_value


def _ratio(figure: Figure) -> float:
    return (figure.median(COMPILED) or 0) / (figure.median(VALKEY) or 1)


def main() -> None:
    """Print the ratio and both CPU times of each case."""
    parser = argparse.ArgumentParser(prog="python -m bench.cliffs")
    parser.add_argument("respkv", help="the `respkv` program of a build")
    parser.add_argument("peer", help="valkey-server or redis-server")
    parser.add_argument("--only", default="", help="a regular expression for the start of a name")
    parser.add_argument("--size", type=int, action="append", help="skip the other sizes")
    parser.add_argument("--rounds", type=int, default=1)
    arguments = parser.parse_args()
    cases = [
        dataclasses.replace(
            case, sizes=tuple(size for size in case.sizes if size in (arguments.size or case.sizes))
        )
        for case in CASES
        if re.match(arguments.only, case.name)
    ]
    builds = [Build(COMPILED, arguments.respkv, False), Build(VALKEY, arguments.peer, True)]
    with tempfile.TemporaryDirectory(prefix="respkv-bench-") as scratch:
        bench = Bench(
            builds, None, Path(scratch), arguments.rounds, 0, 0, random.Random(), lambda _: None
        )
        figures = cliffs(bench, cases)
    print(f"{'ratio':>6} {'respkv, µs':>11} {'peer, µs':>10}  case")
    compared = [figure for figure in figures if figure.median(VALKEY) is not None]
    for figure in sorted(compared, key=_ratio, reverse=True):
        ours, theirs = format_value(figure.median(COMPILED)), format_value(figure.median(VALKEY))
        print(f"{_ratio(figure):6.1f} {ours:>11} {theirs:>10}  {figure.name}")
    for figure in figures:
        if figure not in compared:
            print(f"not compared, because the peer lacks the command or an option: {figure.name}")


if __name__ == "__main__":
    main()
