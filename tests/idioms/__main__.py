"""Repeats the idioms of real libraries with many clients at once, and checks their invariants.

python -m tests idioms [--minutes 10] [--deployment NAME | --ports PORT...] [--faults] [--only TEXT...]

Each round runs every idiom over own and over shared connections, and at least one round is run.
The servers are started (three nodes in replicated mode by default), or already run on `--ports` of
localhost. There the idioms use and delete only keys that begin with `{idiom-`, and those that would
change the configuration are left out. With `--faults`, something else kills or freezes the nodes: a
run that loses a connection or is refused then counts as interrupted, and not as failed. The
idioms that count subscribers or rely on the order of blocked clients are then left out.
With `--overload`, costly scripts make writers wait for admission; raise `--timeout` for that.
"""

import argparse
import asyncio
import itertools
import random
import reprlib
import sys
import tempfile
import time
import traceback
from collections import Counter, defaultdict
from contextlib import ExitStack
from pathlib import Path

from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.idioms.application import Idiom
from tests.idioms.catalog import IDIOMS
from tests.idioms.deployments import DEPLOYMENTS, deployed
from tests.idioms.overload import overloaded
from tests.idioms.runner import Interrupted, is_cluster_mode, run_idiom

OUTCOMES = ("passed", "failed", "interrupted")
OUTAGE_PAUSE_SECONDS = 0.5


def describe(error: BaseException) -> str:
    """Return an error, the line that raised it, and that function's plain variables."""
    *_, (frame, _) = traceback.walk_tb(error.__traceback__)
    variables = [
        f"    {name} = {reprlib.repr(value)}\n"
        for name, value in frame.f_locals.items()
        if isinstance(value, int | float | str | list | set | dict | None)
    ]
    return "".join([*traceback.format_exception(error, limit=-1, chain=False)[1:], *variables])


def run_once(idiom: Idiom, ports: list[int], is_shared: bool, options: argparse.Namespace) -> str:
    """Return one of `OUTCOMES`, and print a failure."""
    try:
        asyncio.run(run_idiom(idiom, random.sample(ports, len(ports)), is_shared, options.timeout))
    except Exception as error:
        if options.faults and isinstance(error, Interrupted):
            time.sleep(OUTAGE_PAUSE_SECONDS)
            return "interrupted"
        connections = "shared" if is_shared else "own"
        print(f"{idiom.name}, {connections} connections:\n{describe(error)}", flush=True)
        return "failed"
    return "passed"


def run_rounds(ports: list[int], options: argparse.Namespace) -> dict[Idiom, Counter[str]]:
    """Return how often each idiom had each outcome."""
    is_cluster = asyncio.run(is_cluster_mode(ports[0]))
    runs = [
        (idiom, is_shared)
        for idiom in IDIOMS
        if any(text in idiom.name for text in options.only)
        and (idiom.in_cluster or not is_cluster)
        and (idiom.with_faults or not options.faults)
        and not (idiom.configures and options.ports)
        for is_shared in (False, True)
    ]
    outcomes: dict[Idiom, Counter[str]] = defaultdict(Counter)
    end = time.monotonic() + 60 * options.minutes
    for number, (idiom, is_shared) in enumerate(itertools.cycle(runs)):
        if number >= len(runs) and time.monotonic() >= end:
            break
        outcomes[idiom][run_once(idiom, ports, is_shared, options)] += 1
    return outcomes


def main() -> int:
    """Print a table of the outcomes; return 1 if an idiom has failed, or none has passed."""
    parser = argparse.ArgumentParser(prog="python -m tests idioms")
    parser.add_argument("--minutes", type=float, default=10)
    servers = parser.add_mutually_exclusive_group()
    servers.add_argument("--deployment", choices=DEPLOYMENTS, default="replicated")
    servers.add_argument("--ports", type=int, nargs="+", help="of servers that already run")
    parser.add_argument("--faults", action="store_true", help="accept interrupted runs")
    parser.add_argument("--overload", action="store_true", help="keep the servers overloaded")
    parser.add_argument("--only", nargs="+", default=[""], help="parts of the idioms' names")
    parser.add_argument(
        "--timeout", type=float, default=WAIT_TIMEOUT_SECONDS, help="seconds for one run"
    )
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="respkv-idioms-") as scratch, ExitStack() as stack:
        ports = options.ports or stack.enter_context(deployed(options.deployment, Path(scratch)))
        if options.overload:
            stack.enter_context(overloaded(ports))
        outcomes = run_rounds(ports, options)
    print(f"| idiom | follows | {' | '.join(OUTCOMES)} |\n|---|---|--:|--:|--:|")
    for idiom, counts in outcomes.items():
        cells = [idiom.name, idiom.origin, *[str(counts[outcome]) for outcome in OUTCOMES]]
        print(f"| {' | '.join(cells)} |")
    total = sum(outcomes.values(), Counter())
    return 1 if total["failed"] or not total["passed"] else 0


if __name__ == "__main__":
    sys.exit(main())
