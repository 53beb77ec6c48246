"""Runs patient programs on strained servers: they must end with Valkey's data, and no error.

python -m tests patient [--released VERSION | --program PATH] [--placement NAME...] [--only TEXT...]

The programs are bulk loads, half-closes, fire and forget, a connection for each request, huge
pipelines, large transactions and slow scripts. Each runs on Valkey first, and then on a standalone
server, at the leader and at a follower of replicated mode, and in cluster mode. The nodes have a
memory limit, which their peak must respect, a throttled CPU, and other clients. Releases before
0.6.0 have no option for that limit, so they run without one.

Some programs also run at a follower while the leader is killed, through a planned failover, and
through a rolling restart. Those placements are `leader-killed`, `failover` and `rolling-restart`.
"""

import argparse
import contextlib
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import redis

from tests.harness.releases import unpack
from tests.harness.wait import wait_until
from tests.idioms import deployments
from tests.idioms.deployments import Build
from tests.patient.programs import ALONE, PROGRAMS, programs_at
from tests.patient.site import Site, digest
from tests.patient.surroundings import (
    LIMIT_MIB,
    PLACEMENTS,
    Servers,
    deployed,
    neighbours,
    script_speed,
    throttled,
)

ARRIVAL_SECONDS = 30  # for the writes of a program that has not waited for its replies


class Expected(NamedTuple):
    """What a program has read on Valkey, and what it has left there."""

    result: str
    data: dict[str, str]


def run_on_valkey(name: str, port: int) -> Expected:
    """Run a program, and wait until Valkey has read all its connections to their ends."""
    site = Site(port, name, 0)
    result = digest(PROGRAMS[name](site))
    wait_until(lambda: site.pipeline(["CLIENT", "LIST"])[0].count(b"laddr=127.0.0.1:") == 1)
    expected = Expected(result, site.data())
    site.clear()
    return expected


def difference(site: Site, expected: dict[str, str]) -> str:
    """Describe how the data differs from Valkey's; empty if it does not."""
    data = site.data()
    keys = sorted({key for key, _ in data.items() ^ expected.items()})
    if not keys:
        return ""
    return f"{len(keys)} keys differ: {keys[0]} is {data.get(keys[0])}, not {expected.get(keys[0])}"


def run_strained(name: str, servers: Servers, speed: float, expected: Expected) -> str:
    """Run a program, and return what went wrong, if anything."""
    site = Site(servers.port_for(name), name, speed)
    ports = [node.port for node in servers.nodes]
    if servers.plan_disruption:
        site.disruption = disruption = servers.plan_disruption()
        ports = disruption.steady_ports
    others = contextlib.nullcontext() if name in ALONE else neighbours(servers, name, ports)
    try:
        with throttled(servers), others:
            result = PROGRAMS[name](site)
        assert digest(result) == expected.result, "the replies differ from Valkey's"
        wait_until(
            lambda: not difference(site, expected.data),
            lambda: f"{difference(site, expected.data)}; {site.pipeline(['INFO', 'errorstats'])}",
            ARRIVAL_SECONDS,
        )
    except (AssertionError, OSError, redis.RedisError) as error:
        return " ".join(str(error).split())
    finally:
        with contextlib.suppress(AssertionError, OSError):  # the next program shows such a fault
            site.clear()
    return ""


def run_placement(
    placement: str, build: Build, expected: dict[str, Expected]
) -> Iterator[tuple[str, bool]]:
    """Print a row for each program, and yield its name and whether it has passed."""
    limit = ("--memory-limit", f"{LIMIT_MIB}mb") if build.has_memory_limit() else ()
    with (
        tempfile.TemporaryDirectory(prefix="respkv-patient-") as scratch,
        deployed(placement, build, Path(scratch), *limit) as servers,
    ):
        speed = script_speed(servers)
        for name in expected:
            began = time.monotonic()
            problem = run_strained(name, servers, speed, expected[name])
            seconds, peak = time.monotonic() - began, servers.pop_peak_mib()
            if limit and peak >= LIMIT_MIB:
                problem = problem or "a node exceeded its memory limit"
            memory = f"{peak} of {LIMIT_MIB}" if limit else f"{peak}, no limit"
            outcome = f"FAILED: {problem}" if problem else "passed"
            print(f"| {placement} | {name} | {seconds:.1f} | {memory} | {outcome} |", flush=True)
            yield name, not problem


def main() -> int:
    """Print a table of the outcomes; return 1 if a program has failed."""
    parser = argparse.ArgumentParser(prog="python -m tests patient")
    builds = parser.add_mutually_exclusive_group()
    builds.add_argument("--released", help="a version or commit, which runs from its source")
    builds.add_argument("--program", help="an installed `respkv`")
    parser.add_argument("--placement", nargs="+", choices=PLACEMENTS, default=PLACEMENTS)
    parser.add_argument("--only", nargs="+", default=[""], help="parts of the programs' names")
    options = parser.parse_args()
    offered = programs_at(*options.placement)
    names = [name for name in offered if any(text in name for text in options.only)]
    if not names:
        parser.error(f"--only matches none of: {', '.join(offered)}")
    build = Build()
    if options.program:
        path = shutil.which(options.program) or parser.error(f"cannot run {options.program}")
        build.executable = str(Path(path).absolute())
    with tempfile.TemporaryDirectory(prefix="respkv-patient-") as scratch:
        if options.released:
            build.source = unpack(options.released, Path(scratch))
        with deployments.deployed("valkey", Path(scratch)) as [port]:
            expected = {name: run_on_valkey(name, port) for name in names}
        print("| placement | program | seconds | peak, MiB | outcome |\n|---|---|--:|--:|---|")
        outcomes = []
        for each in options.placement:
            if chosen := {name: expected[name] for name in programs_at(each) if name in names}:
                outcomes += [passed for _, passed in run_placement(each, build, chosen)]
    print(f"\n{outcomes.count(False)} of {len(outcomes)} runs failed")
    return 0 if all(outcomes) else 1


if __name__ == "__main__":
    sys.exit(main())
