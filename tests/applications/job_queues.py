"""Times Lua-based job queues on respkv and Redis.

BullMQ publishes no tests, so it runs a workload of our own. dramatiq runs its own tests. The
servers are timed in turn. The table shows the slow parts and the total, in seconds.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from bench.harness.processes import Build, Server, running
from bench.report import COMPILED, PURE, REDIS, Figure, table
from tests.applications import dramatiq_suite
from tests.harness.reference_programs import prefer_unpacked, reference_server

BULLMQ, DRAMATIQ = "BullMQ, our load", "dramatiq, its tests"
LOAD = Path(__file__).parent / "javascript" / "bullmq_load.mjs"
POLICY = "everysec"
SHOWN_SHARE = 0.03  # a part below this share of a server's total has no row of its own

Run = Callable[[Server], dict[str, float]]  # the seconds of each part


def run_bullmq(server: Server, jobs: int) -> dict[str, float]:
    """Run the BullMQ workload and return the seconds of each part.

    Raises:
        RuntimeError: a check in the workload failed.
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
    total = Figure(f"{name}: all", "s")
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


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["bullmq", "dramatiq"])
    parser.add_argument(
        "--jobs", type=int, default=1_000, help="jobs in most parts of the BullMQ load"
    )
    parser.add_argument("--tests", default="", help="run only the dramatiq tests that match this")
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
