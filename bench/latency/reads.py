"""The scenario `reads`: `read-consistency local` beside the default, with clients in three zones."""

import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from random import Random

from bench.applications.driver import flush, run_units, send_to_all
from bench.applications.units import prepare_streams
from bench.applications.workloads import Unit
from bench.harness import delays
from bench.harness.bench import Bench
from bench.harness.client import Client, percentile, probe
from bench.harness.processes import Build
from bench.harness.three_nodes import ReplicatedNodes, RespNodes
from bench.latency.loads import KEYS, VALUE_BYTES, Mix, Request, deployed, read, script, write
from bench.report import BASELINE, Figure
from bench.storage.meters import Figures

LOCAL = ", local"  # ends the name of a column with that option
READS = 9  # for each write
CLIENTS = 126  # of the closed loop
CPU = "CPU of all nodes for a request"
EVICTED = "evicted_keys"
FAULTS = {"frozen": signal.SIGSTOP, "killed": signal.SIGKILL}

# Yields the name, the value and the unit of each figure
Row = Callable[[Bench, RespNodes], Iterator[tuple[str, float, str]]]


def _new_key(rng: Random) -> Unit:
    return [[b"SET", b"new:%d" % rng.getrandbits(32), rng.randbytes(VALUE_BYTES)]]


def _short_lived(rng: Random) -> Unit:
    return [[*write(rng)[0], b"PX", b"%d" % rng.randrange(100, 300)]]


def _fill(nodes: RespNodes) -> None:
    flush(nodes)
    with Client(nodes.leader_first()[0].port) as client:
        for first in range(0, KEYS, 500):
            keys = [b"key:%d" % number for number in range(first, first + 500)]
            client.call(b"MSET", *[word for key in keys for word in (key, b"x" * VALUE_BYTES)])


def _counter(nodes: RespNodes, field: str) -> list[int]:
    """Return a field of each node's INFO, the leader's first; 0 where it is missing."""
    found = []
    for node in nodes.leader_first():
        with Client(node.port) as client:
            lines = client.call(b"INFO").decode().splitlines()
        found.append(int(dict(line.partition(":")[::2] for line in lines).get(field, 0)))
    return found


def _mix(
    writer: Request, removals: str, bench: Bench, nodes: RespNodes
) -> Iterator[tuple[str, float, str]]:
    """Send the mix at the highest rate. `removals` is a field of INFO that must grow meanwhile."""
    rate = max(bench.rates)
    units = round(2 * rate * bench.seconds)  # so that no client repeats its keys
    mix = Mix(bench.scratch / f"{writer.__name__}.units", [writer, *[read] * READS], units)
    fields = ["lease_reads", "lease_fallbacks", *filter(None, [removals])]
    before = {field: _counter(nodes, field) for field in fields}
    found = mix.send(
        bench, nodes, rate, partial(_full, nodes) if removals == EVICTED else nullcontext
    )
    grown = {
        field: [new - old for new, old in zip(_counter(nodes, field), counts, strict=True)]
        for field, counts in before.items()
    }
    if removals and not grown[removals][0]:
        raise SystemExit(f"{removals} has not grown; raise --rate or --seconds")
    by_zone = [[ms for kind in range(READS) for ms in found.of(1 + kind, at)] for at in range(3)]
    away = sorted(by_zone[1] + by_zone[2])
    reads = sorted(by_zone[0] + away)
    yield "median GET", percentile(reads, 0.5), "ms"
    yield "median GET in the followers' zones", percentile(away, 0.5), "ms"
    yield "p99 GET", percentile(reads, 0.99), "ms"
    yield "median write", percentile(found.of(0), 0.5), "ms"
    yield CPU, found.run.server_cpu_us, "µs"
    for name, place in ("leader", slice(1)), ("followers", slice(1, None)):
        if local := sum(grown["lease_reads"][place]):
            share = local / (local + sum(grown["lease_fallbacks"][place]))
            yield f"local reads at the {name}", 100 * share, "%"


@contextmanager
def _full(nodes: RespNodes) -> Iterator[None]:
    """Set the limit once the clients have connected, because Valkey counts their buffers."""
    limit = b"%d" % _counter(nodes, "used_memory")[0]
    ports = [node.port for node in nodes.nodes]
    policy = b"maxmemory-policy", b"allkeys-lru"
    send_to_all(ports, [[b"CONFIG", b"SET", *policy, b"maxmemory", limit]])
    yield
    send_to_all(ports, [[b"CONFIG", b"SET", b"maxmemory", b"0"]])


def _capacity(bench: Bench, nodes: RespNodes) -> Iterator[tuple[str, float, str]]:
    """On separate machines, the CPU of the busiest node would limit the rate."""
    units = prepare_streams([read], bench.scratch / "reads.units", CLIENTS, KEYS)
    found = run_units(nodes, units, bench.seconds)
    yield "capacity, from the busiest node's CPU", 1e6 / found.busiest_cpu_us, "requests/s"
    yield CPU, found.run.server_cpu_us, "µs"


def _keep_reading(port: int, is_over: threading.Event) -> None:
    with suppress(OSError, RuntimeError), Client(port) as client:  # until the node is killed
        while not is_over.wait(0.002):
            client.call(b"GET", b"key:0")


def _pauses(bench: Bench, nodes: RespNodes) -> Iterator[tuple[str, float, str]]:
    """Measure the longest SET at one follower, while the other one has a reader and fails."""
    for name, fault in FAULTS.items() if isinstance(nodes, ReplicatedNodes) else ():
        _, healthy, failing = nodes.leader_first()
        is_over = threading.Event()
        with ThreadPoolExecutor(2) as pool:
            pool.submit(_keep_reading, failing.port, is_over)
            latencies_ms = pool.submit(probe, healthy.port, 60, is_over.is_set)
            try:
                time.sleep(0.3 + bench.rng.random() / 10)  # at any phase of the leader's ticks
                failing.process.send_signal(fault)
                time.sleep(0.6)
            finally:
                is_over.set()
                failing.process.send_signal(signal.SIGCONT)
        yield f"writers' pause if it is {name}", latencies_ms.result()[-1], "ms"


_MIX = f"{READS} GETs for each"
# In the order in which they run; the last one kills a node.
_ROWS: dict[str, tuple[str, Row]] = {
    "mix": (f"{_MIX} SET", partial(_mix, write, "")),
    "mix-ttls": (f"{_MIX} SET with a short TTL", partial(_mix, _short_lived, "expired_keys")),
    "mix-scripts": (f"{_MIX} script", partial(_mix, script, "")),
    "mix-maxmemory": (f"{_MIX} SET at maxmemory", partial(_mix, _new_key, EVICTED)),
    "capacity": (f"GETs of {CLIENTS} clients", _capacity),
    "failed-reader": ("a follower with a reader", _pauses),
}
VIRTUAL = "mix-virtual"
ROWS = [*_ROWS, VIRTUAL]


def reads(bench: Bench) -> list[Figure]:
    """Measure each build of respkv with both settings, but the baseline only with the default."""
    selected = bench.rows_among(ROWS)
    figures = {name: Figures(label) for name, (label, _) in _ROWS.items() if name in selected}
    own = [build for build in bench.respkv_builds() if build.name != BASELINE]
    local = [Build(build.name + LOCAL, build.program, False) for build in own]
    commands: dict[str, str] = {}

    def measure(build: Build) -> None:
        options = ("--read-consistency", "local") if build in local else ()
        with deployed(bench, build, *options) as nodes:
            commands[build.name] = nodes.command_line()
            commands[f"clients of {build.name}"] = nodes.describe_clients()
            for name, row in figures.items():
                _fill(nodes)
                for what, value, unit in _ROWS[name][1](bench, nodes):
                    row.add(build, what, value, unit).commands = commands

    if figures:
        replace(bench, builds=bench.builds + local).run_rounds("reads", measure)
    found = [each for row in figures.values() for each in _with_ratios(row.all(), own)]
    return found + (_virtual_figures(bench) if VIRTUAL in selected else [])


def _virtual_figures(bench: Bench) -> list[Figure]:
    active = delays.active()
    assert active is not None
    load = active.rtt_ms, active.sync_ms, max(bench.rates), READS, KEYS, bench.rng.getrandbits(32)
    command = [sys.executable, "-m", "bench.latency.virtual", json.dumps(load)]
    figures = {name: Figure(f"{_MIX} SET: median {name}", "virtual ms") for name in ("GET", "SET")}
    printed = subprocess.check_output(command, env={**os.environ, "RESPKV_COMPILED": "no"})
    for name, consistency, median_ms in json.loads(printed):
        figures[name].add(f"simulated, {consistency}", median_ms)
    return list(figures.values())


def _with_ratios(figures: list[Figure], builds: list[Build]) -> Iterator[Figure]:
    """Follow a figure of CPU time with each round's ratio of `local` to the default."""
    for figure in figures:
        yield figure
        if figure.name.endswith(CPU):
            ratios = Figure(f"{figure.name} ÷ the default's", "")
            for build in builds:
                rounds = figure.rounds[build.name + LOCAL], figure.rounds[build.name]
                for local, default in zip(*rounds, strict=True):
                    ratios.add(build.name + LOCAL, local / default)
            yield ratios
