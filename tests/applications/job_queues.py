"""python -m tests.applications.job_queues: job queues made of Lua scripts, beside redis-server.

BullMQ publishes no tests: it gets a load of our own. dramatiq's are its own. Each server is timed in
turn, and shown are the seconds of what took long, and of all together.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from bench.harness.processes import Build, Server, running
from bench.report import COMPILED, PURE, REDIS, Asked, Figure, of_both, table
from tests.applications import dramatiq_suite
from tests.harness.reference_programs import prefer_unpacked, reference_server

BULLMQ, DRAMATIQ = "BullMQ, our load", "dramatiq, its tests"
LOAD = Path(__file__).parent / "javascript" / "bullmq_load.mjs"
POLICY = "everysec"
SHOWN_SHARE = 0.03  # of all the time of a server: what takes less is only in the sum
OF_REDIS_MAX = 2

Run = Callable[[Server], dict[str, float]]  # the seconds of each part


def run_bullmq(server: Server, jobs: int) -> dict[str, float]:
    """Return the seconds of each part of our load.

    Raises:
        RuntimeError: a part found something wrong.
    """
    command = ["node", str(LOAD), str(server.port), str(jobs)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(done.stdout + done.stderr)
    seconds: dict[str, float] = json.loads(done.stdout)
    return seconds


def compare(name: str, run: Run, builds: list[Build], scratch: Path) -> list[Figure]:
    """Time one queue on each build; the last figure is the sum."""
    parts: dict[str, Figure] = {}
    total = Figure(f"{name}: all", "s", of_both(Asked("≤", OF_REDIS_MAX, REDIS)))
    shown: set[str] = set()
    for build in builds:
        print(f"{name}: {build.name}", file=sys.stderr, flush=True)
        with running(build, scratch, POLICY) as server:
            found = run(server)
        total.add(build.name, sum(found.values()))
        for part, seconds in found.items():
            parts.setdefault(part, Figure(f"{name}: {part}", "s")).add(build.name, seconds)
            if seconds > SHOWN_SHARE * sum(found.values()):
                shown.add(part)
    return [*(figure for part, figure in parts.items() if part in shown), total]


def main() -> int:
    """Print a table; 1 when a queue takes longer than asked."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["bullmq", "dramatiq"])
    parser.add_argument("--jobs", type=int, default=1_000, help="of most parts of BullMQ's load")
    parser.add_argument("--tests", default="", help="only those of dramatiq with this in the name")
    parser.add_argument("--compiled", help="a respkv compiled with mypyc, to be timed as well")
    arguments = parser.parse_args()
    prefer_unpacked()
    respkv = str(Path(sys.executable).with_name("respkv"))
    builds = [Build(REDIS, reference_server(), True), Build(PURE, respkv, False)]
    if arguments.compiled:
        builds.append(Build(COMPILED, arguments.compiled, False))
    figures: list[Figure] = []
    with tempfile.TemporaryDirectory(prefix="respkv-queues-") as folder:
        scratch = Path(folder)
        if arguments.only != "dramatiq":
            jobs = arguments.jobs
            figures += compare(BULLMQ, lambda server: run_bullmq(server, jobs), builds, scratch)
        if arguments.only != "bullmq":
            suite, chosen = dramatiq_suite.fetch(scratch), arguments.tests
            figures += compare(
                DRAMATIQ,
                lambda server: dramatiq_suite.run(suite, server.port, chosen),
                builds,
                scratch,
            )
    print("\n".join(table(figures)))
    return int(any("NO" in figure.verdict(build.name) for figure in figures for build in builds))


if __name__ == "__main__":
    sys.exit(main())
