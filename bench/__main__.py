"""`python -m bench`: compares respkv with redis-server, valkey-server and etcd in one run.

Installs the interpreted and the compiled build of this tree into virtual environments (or reuses
those under --environments). In each round of a scenario, the builds are measured in turn. The
report shows the medians.
"""

import argparse
import contextlib
import datetime
import logging
import math
import os
import platform
import random
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from itertools import pairwise
from pathlib import Path
from typing import Any

from bench import report
from bench.applications.feed import feed
from bench.applications.recording.recorder import PROGRAMS, recording_of
from bench.applications.retries import retries
from bench.applications.scenarios import APPLICATIONS, WORKLOAD_NAMES
from bench.cliffs.cost_table import cost_table
from bench.cliffs.frequent import FOLLOWER, SEARCH_ROWS, frequent
from bench.cliffs.scenario import cliffs
from bench.cluster import cluster
from bench.cpu.scenarios import CONTROL, script_cpu, unit_cpu
from bench.elements import elements
from bench.faults.failover import failover
from bench.faults.site_loss import site_loss
from bench.fixtures import fixtures
from bench.harness import delays
from bench.harness.bench import Bench
from bench.harness.installation import install, output_of, uncommitted_changes
from bench.harness.processes import Build, die_with_parent
from bench.http_api.large_values import large_values
from bench.http_api.request_rate import request_rate
from bench.json_documents import json_documents
from bench.large import huge_commands
from bench.latency.reads import ROWS as READ_ROWS
from bench.latency.reads import reads
from bench.latency.scenarios import latency
from bench.overload.rows import ROWS as OVERLOAD_ROWS
from bench.overload.scenario import MODES, SIZES, overload
from bench.proxy.scenario import ROWS as PROXY_ROWS
from bench.proxy.scenario import proxy
from bench.report import BASELINE, BUILDS, CACHE_SIZES, COMPILED, ETCD, PURE, REDIS, VALKEY, Figure
from bench.search import search, search_restart, search_vectors
from bench.search_scaling import search_scaling
from bench.storage.backlog import backlog, zadd
from bench.storage.many_keys import many_keys
from bench.storage.misses import MISSES_SECONDS, misses
from bench.throughput import follower_throughput, throughput
from bench.tls import tls
from bench.tools.backup import backup
from bench.tools.migration import migration
from bench.write_scaling import write_scaling
from tests.harness.reference_programs import (
    etcd_server,
    peer_server,
    prefer_unpacked,
    reference_server,
)

LATENCY, READS = NEED_DELAYS = "latency", "reads"
SCENARIOS = {
    **APPLICATIONS,
    "cpu": unit_cpu,
    "script-cpu": script_cpu,
    "throughput": throughput,
    "throughput-follower": follower_throughput,
    "elements": elements,
    "json": json_documents,
    "search": search,
    "search-vectors": search_vectors,
    "search-restart": search_restart,
    "search-scaling": search_scaling,
    "retries": retries,
    "feed": feed,
    "http": request_rate,
    "http-large": large_values,
    "cliffs": lambda bench: cliffs(bench) + cost_table(bench),
    "frequent": lambda bench: frequent(bench) + frequent(bench, place=FOLLOWER),
    "search-costs": lambda bench: (
        frequent(bench, SEARCH_ROWS) + frequent(bench, SEARCH_ROWS, FOLLOWER)
    ),
    "many-keys": many_keys,
    "backlog": backlog,
    "zadd": zadd,
    "misses": misses,
    "huge-commands": huge_commands,
    "tls": tls,
    "cluster": cluster,
    "write-scaling": write_scaling,
    "fixtures": fixtures,
    "backup": backup,
    "migration": migration,
    "failover": failover,
    "site-loss": site_loss,
    "overload": overload,
    "proxy": proxy,
    LATENCY: latency,
    READS: reads,
}
ROWS = {"overload": list(OVERLOAD_ROWS), "proxy": list(PROXY_ROWS), READS: READ_ROWS}
# The other scenarios measure one node, a tool, or only CPU time.
WITH_DELAYS = [*NEED_DELAYS, "applications-replicated", "applications-cluster", "cluster"]
DEFAULT_WITH_DELAYS = [LATENCY, "applications-replicated"]
# Set for the run inside the network namespace, to the directory of the installed builds
ENVIRONMENTS_VARIABLE = "RESPKV_BENCH_ENVIRONMENTS"

DEFAULT_SECONDS = 4


def _log_progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def _name_list(known: Iterable[str]) -> Callable[[str], list[str]]:
    """Return an argparse type that parses a comma-separated list of known names."""

    def read(text: str) -> list[str]:
        names = text.split(",")
        unknown = [name for name in names if name not in known]
        if unknown:
            wrong, right = ", ".join(map(repr, unknown)), ", ".join(known)
            raise argparse.ArgumentTypeError(f"unknown: {wrong}; choose from {right}")
        return names

    return read


def _named_build(text: str) -> Build:
    name, _, program = text.partition("=")
    if not name or not os.path.isfile(program):
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=PATH of an installed `respkv`")
    if name in (*BUILDS, BASELINE, CONTROL):
        raise argparse.ArgumentTypeError(f"the name {name!r} is reserved; choose another")
    return Build(name, os.path.abspath(program), False)


def _positive(text: str) -> int:
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive integer")
    return int(text)


def _milliseconds(text: str) -> float:
    with contextlib.suppress(ValueError):
        if 0 <= float(text) < math.inf:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text!r} is not a number of milliseconds")


def _add_delay_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group(
        "simulated delays", f"for {', '.join(WITH_DELAYS)}; see bench/latency/README.md"
    )
    group.add_argument("--rtt-ms", type=_milliseconds, default=0, help="round trip between nodes")
    group.add_argument("--sync-ms", type=_milliseconds, default=0, help="duration of an fsync")
    group.add_argument(
        "--rate",
        type=_positive,
        nargs="+",
        default=Bench.rates,
        help=f"requests a second in {LATENCY}; {READS} takes the highest (default: %(default)s)",
    )


def _scenario_names(
    parser: argparse.ArgumentParser, only: list[str] | None, has_delays: bool
) -> list[str]:
    if has_delays:
        if wrong := [name for name in only or () if name not in WITH_DELAYS]:
            parser.error(f"no delays for {', '.join(wrong)}; choose from {', '.join(WITH_DELAYS)}")
        return only or DEFAULT_WITH_DELAYS
    if needing := [name for name in only or () if name in NEED_DELAYS]:
        parser.error(f"{', '.join(needing)}: set the delays, such as --rtt-ms 1 --sync-ms 1.5")
    return only or [name for name in SCENARIOS if name not in NEED_DELAYS]


def _run_in_namespace(unshare: list[str], folder: Path, workloads: Iterable[str]) -> int:
    """Repeat this command in a network namespace, after making the recordings that it needs."""
    for name in workloads:
        if name in PROGRAMS:
            recording_of(name)  # may download packages, which is impossible inside
    return subprocess.call(
        [*unshare, sys.executable, "-m", "bench", *sys.argv[1:]],
        env={**os.environ, ENVIRONMENTS_VARIABLE: str(folder)},
        preexec_fn=die_with_parent,
    )


def _add_cpu_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("options of cpu")
    group.add_argument("--clients", type=_positive, nargs="+", default=Bench.clients)
    group.add_argument(
        "--bursts", type=_positive, default=Bench.bursts, help="per figure and round"
    )
    group.add_argument("--appendfsync", choices=("everysec", "always"), default=Bench.appendfsync)
    group.add_argument("--tls", action="store_true", help="clients connect with TLS")


def _add_row_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group(
        "options of overload, proxy and reads", "comma-separated; default: all"
    )
    group.add_argument(
        "--rows",
        type=_name_list([row for rows in ROWS.values() for row in rows]),
        default=(),
        help="; ".join(f"of {name}: {', '.join(rows)}" for name, rows in ROWS.items()),
    )
    for option, names in ("--modes", MODES), ("--sizes", SIZES):
        group.add_argument(
            option, type=_name_list(names), default=(), help=f"of overload: {', '.join(names)}"
        )


def _builds(chosen: list[str], folder: Path, compiled: str | None) -> list[Build]:
    prefer_unpacked()
    reference_server()  # no peer, but redis-benchmark is in the same directory
    programs = {
        REDIS: lambda: peer_server("redis-8"),
        VALKEY: lambda: peer_server("valkey"),
        PURE: lambda: install(folder / "pure", "0"),
        COMPILED: lambda: compiled or install(folder / "compiled", "1"),
    }
    return [
        Build(name, programs[name](), name in (REDIS, VALKEY))
        for name in programs
        if name in chosen
    ]


def _run_metadata(arguments: argparse.Namespace, bench: Bench) -> dict[str, Any]:
    models = [
        line.partition(":")[2].strip()
        for line in Path("/proc/cpuinfo").read_text().splitlines()
        if line.startswith("model name")
    ]
    shown = [
        "PATH" if option in ("--compiled", "--environments", "--baseline", "--out") else word
        for option, word in pairwise(sys.argv)
    ]
    return {
        "date": datetime.date.today().isoformat(),
        "commit": output_of("git", "describe", "--always")
        + ("-dirty" if uncommitted_changes() else ""),
        "machine": f"{os.cpu_count()} cores, {models[0] if models else platform.machine()}",
        "system": platform.release(),
        "python": platform.python_version(),
        **{
            build.name: output_of(build.program, "--version").split(" sha=")[0]
            for build in bench.builds
        },
        **({ETCD: output_of(bench.etcd, "--version").split("\n")[0]} if bench.etcd else {}),
        **({"delays": active.summary()} if (active := delays.active()) else {}),
        CACHE_SIZES: sorted({size for build in bench.builds for size in build.cache_sizes}),
        "rounds": arguments.rounds,
        "seed": arguments.seed,
        "command": f"python -m bench {shlex.join(shown)}",
    }


def main() -> int:
    """Run the scenarios and report the results; return 1 if one counted failures."""
    parser = argparse.ArgumentParser(prog="python -m bench")
    names, listed = list(SCENARIOS), "comma-separated list of:"
    parser.add_argument("--only", type=_name_list(names), help=f"{listed} {', '.join(names)}")
    parser.add_argument(
        "--builds",
        type=_name_list(BUILDS),
        help=f"{listed} {', '.join(BUILDS)} (default: all; with --program, {VALKEY})",
    )
    parser.add_argument(
        "--program",
        type=_named_build,
        nargs="+",
        action="extend",
        default=[],
        metavar="NAME=PATH",
        help="the `respkv` programs of further builds, each with the name of its column",
    )
    parser.add_argument(
        "--baseline",
        help="the `respkv` program of another version, to compare the compiled build with",
    )
    parser.add_argument(
        "--compiled",
        type=os.path.abspath,
        help="the `respkv` program of a compiled build, to measure instead of compiling this tree",
    )
    parser.add_argument(
        "--keys",
        type=int,
        nargs="+",
        default=[],
        help="numbers of keys for many-keys, backlog, zadd, misses and the search scenarios",
    )
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument(
        "--workloads",
        type=_name_list(WORKLOAD_NAMES),
        default=WORKLOAD_NAMES,
        help=f"of the application scenarios; {listed} {', '.join(WORKLOAD_NAMES)}",
    )
    parser.add_argument(
        "--seconds",
        type=float,
        help=f"duration of one measurement (default: {DEFAULT_SECONDS}; an application workload "
        "runs until the servers have taken a snapshot, but at most for --minutes; "
        f"misses: {MISSES_SECONDS})",
    )
    parser.add_argument(
        "--log-share",
        type=float,
        default=1,
        help="shorten application runs: each server takes its snapshot after this share of "
        "128 MiB of log (the peers: 64 MiB), such as 0.25",
    )
    parser.add_argument(
        "--minutes", type=float, default=10, help="longest duration of an application run"
    )
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16))
    parser.add_argument(
        "--environments", type=Path, help="directory in which builds are stored and reused"
    )
    parser.add_argument("--out", type=Path, help="directory for report.md and results.json")
    _add_cpu_options(parser)
    _add_row_options(parser)
    _add_delay_options(parser)
    arguments = parser.parse_args()
    report.logger.addHandler(logging.StreamHandler())
    report.logger.setLevel(logging.INFO)
    has_delays = bool(arguments.rtt_ms or arguments.sync_ms)
    names = _scenario_names(parser, arguments.only, has_delays)
    for name, rows in ROWS.items():
        if name not in names and (stray := [row for row in arguments.rows if row in rows]):
            parser.error(f"--rows {','.join(stray)} needs --only {name}")
    if has_delays and ETCD in (arguments.builds or ()):
        parser.error("etcd does not sync through the C library, so its disk cannot be slowed")
    installed = os.environ.get(ENVIRONMENTS_VARIABLE)
    unshare = delays.namespace_command() if has_delays and not installed else []
    started = time.monotonic()
    figures: list[Figure] = []
    lines: list[str] = []
    with (
        tempfile.TemporaryDirectory(prefix="respkv-bench-") as scratch,
        contextlib.ExitStack() as stack,
    ):
        folder = Path(installed or arguments.environments or scratch)
        chosen = arguments.builds or ([VALKEY] if arguments.program else list(BUILDS))
        try:
            builds = _builds(chosen, folder.resolve(), arguments.compiled)
            if unshare:
                replays = any(name in APPLICATIONS for name in names)
                return _run_in_namespace(unshare, folder, arguments.workloads if replays else ())
            has_etcd = ETCD in chosen and "cluster" in names and not has_delays
            etcd = etcd_server() if has_etcd else None
        except RuntimeError as error:
            raise SystemExit(str(error)) from error
        if has_delays:
            stack.enter_context(
                delays.simulated(arguments.rtt_ms, arguments.sync_ms, Path(scratch))
            )
        builds += arguments.program
        if arguments.baseline:
            builds.append(Build(BASELINE, arguments.baseline, False))
        bench = Bench(
            builds, etcd, Path(scratch),
            arguments.rounds, arguments.seconds or DEFAULT_SECONDS,
            arguments.minutes, random.Random(arguments.seed), _log_progress,
            arguments.workloads, until_snapshot=arguments.seconds is None,
            log_share=arguments.log_share, keys=arguments.keys, clients=arguments.clients,
            bursts=arguments.bursts, appendfsync=arguments.appendfsync, tls=arguments.tls,
            rates=arguments.rate, rows=arguments.rows, modes=arguments.modes, sizes=arguments.sizes,
        )  # fmt: skip
        for name in names:
            scenario_started = time.monotonic()
            figures += SCENARIOS[name](bench)
            _log_progress(f"{name} took {time.monotonic() - scenario_started:.0f} s")
            lines = _save_results(figures, arguments, bench, time.monotonic() - started)
    print("\n".join(lines))
    failures = report.failures(figures)
    for line in failures:
        _log_progress(line)
    return 1 if failures else 0


def _save_results(
    figures: list[Figure], arguments: argparse.Namespace, bench: Bench, seconds: float
) -> list[str]:
    """Write the results so far and return the report's lines.

    Called after each scenario, so that an interrupted run loses little.
    """
    about = _run_metadata(arguments, bench)
    about["took"] = f"{seconds / 60:.1f} minutes"
    lines = [f"{key}: {value}" for key, value in about.items()]
    lines += ["", *report.table(figures), "", *report.baseline_table(figures)]
    lines += [*report.cpu_table(figures), "", "```"]
    lines += [*report.command_lines(figures), "```"]
    if arguments.out is not None:
        arguments.out.mkdir(parents=True, exist_ok=True)
        (arguments.out / "report.md").write_text("\n".join(lines) + "\n")
        (arguments.out / "results.json").write_text(report.as_json(figures, about) + "\n")
    return lines


if __name__ == "__main__":
    sys.exit(main())
