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
import sys
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import ExitStack
from pathlib import Path

from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.idioms.application import Idiom
from tests.idioms.catalog import IDIOMS
from tests.idioms.deployments import DEPLOYMENTS, deployed
from tests.idioms.outcomes import OUTCOMES, run_once
from tests.idioms.overload import overloaded
from tests.idioms.runner import is_cluster_mode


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
        outcomes[idiom][run_once(idiom, ports, is_shared, options.faults, options.timeout)] += 1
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
        overload = stack.enter_context(overloaded(ports)) if options.overload else None
        outcomes = run_rounds(ports, options)
    if overload:
        print(overload)
    print(f"| idiom | follows | {' | '.join(OUTCOMES)} |\n|---|---|--:|--:|--:|")
    for idiom, counts in outcomes.items():
        cells = [idiom.name, idiom.origin, *[str(counts[outcome]) for outcome in OUTCOMES]]
        print(f"| {' | '.join(cells)} |")
    total = sum(outcomes.values(), Counter())
    return 1 if total["failed"] or not total["passed"] else 0


if __name__ == "__main__":
    sys.exit(main())
