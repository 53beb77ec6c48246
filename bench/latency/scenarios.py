"""Latency from three zones: at a fixed rate, over minutes of writes, and while a disk stalls."""

import contextlib
import threading
from collections.abc import Callable, Iterator
from functools import partial

from bench.applications.driver import replay, scale_snapshot_threshold
from bench.applications.units import prepare_streams
from bench.harness import delays
from bench.harness.bench import Bench
from bench.harness.client import Client, percentile
from bench.harness.driver import Run
from bench.harness.processes import Build
from bench.harness.three_nodes import Node, RespNodes
from bench.latency.loads import KEYS, Mix, deployed, read, script, write
from bench.report import Figure
from respkv.log.segment import segment_number

CLIENTS = 32
SHARES = {"median": 0.5, "p99": 0.99, "p99.9": 0.999, "max": 1.0}
TAIL_SECONDS = 300
TAIL_BYTES_PER_SECOND = 3_000_000  # a lower rate has larger values, and so as many checkpoints
TAIL_VALUE_BYTES_MAX = 32_000
TAIL_DATA_BYTES = 32_000_000  # half the log between two checkpoints, so each makes garbage
TAIL_WRITES_PER_KEY = 3  # before the random sequence of keys repeats
STALL_SECONDS = 0.5
ZONES = ("the leader", "follower 1", "follower 2")


class _Figures:
    """The figures of a scenario, in the order of their first values."""

    def __init__(self) -> None:
        active = delays.active()
        assert active is not None
        self.limit_ms = active.limit_ms
        self._found: dict[tuple[str, str], Figure] = {}

    def add(self, name: str, unit: str, build: Build, value: float) -> Figure:
        figure = self._found.setdefault((name, unit), Figure(name, unit))
        figure.add(build.name, value)
        return figure

    def add_latencies(self, label: str, build: Build, ordered: list[float], *names: str) -> None:
        for name in names:
            value = percentile(ordered, SHARES[name])
            self.add(f"{label}: {name}", "ms", build, value)
            self.add(f"{label}: {name}", "× limit", build, value / self.limit_ms)

    def add_run(self, name: str, build: Build, nodes: RespNodes, run: Run) -> None:
        figure = self.add(name, "requests/s", build, run.rps)
        figure.add_cpu(build.name, run)
        figure.commands[build.name] = nodes.command_line()
        figure.commands[f"clients of {build.name}"] = nodes.describe_clients()

    def all(self) -> list[Figure]:
        return list(self._found.values())


def latency(bench: Bench) -> list[Figure]:
    """Measure SETs, scripts and a mix in an open loop, and scripts in a closed loop."""
    figures, rate = _Figures(), f"{bench.rate:,}"
    mixes = {
        f"{rate} SETs/s": Mix(bench.scratch / "sets.units", [write]),
        f"{rate} scripts/s": Mix(bench.scratch / "scripts.units", [script]),
        f"SETs among {rate} SETs, GETs and scripts/s": Mix(
            bench.scratch / "mixed.units", [write, read, script]
        ),
    }
    closed = prepare_streams([script], bench.scratch / "closed.units", CLIENTS, KEYS)

    def measure(build: Build) -> None:
        with deployed(bench, build) as nodes:
            for label, mix in mixes.items():
                found = mix.send(bench, nodes, bench.seconds)
                figures.add_latencies(label, build, found.of(0), "median", "p99")
                figures.add_run(f"{label}: all served", build, nodes, found.run)
            run, label = replay(nodes, closed, bench.seconds).run, f"scripts of {CLIENTS} clients"
            figures.add_run(label, build, nodes, run)
            mean_ms = CLIENTS / run.rps * 1000
            figures.add(f"{label}: mean", "× limit", build, mean_ms / figures.limit_ms)

    bench.run_rounds("latency", measure)
    return figures.all()


def steady_tail(bench: Bench) -> list[Figure]:
    """Measure the tail latency of SETs, and count the background work that the run covers."""
    figures = _Figures()
    seconds = TAIL_SECONDS if bench.until_snapshot else bench.seconds
    size = max(1, min(TAIL_BYTES_PER_SECOND // bench.rate, TAIL_VALUE_BYTES_MAX))
    keys = max(1, round(TAIL_DATA_BYTES * bench.log_share / size))
    request = partial(write, keys=keys, value_bytes=size)
    mix = Mix(bench.scratch / "tail.units", [request], keys * TAIL_WRITES_PER_KEY)
    label = f"{bench.rate:,} SETs/s of {size:,} bytes for {seconds:g} s"

    @contextlib.contextmanager
    def counting(build: Build, nodes: RespNodes) -> Iterator[None]:
        before = [_background_work(build, node) for node in nodes.nodes]
        yield
        after = [_background_work(build, node) for node in nodes.nodes]
        for name in before[0]:
            fewest = min(new[name] - old[name] for old, new in zip(before, after, strict=True))
            figures.add(f"{label}: {name} per node, at least", "", build, fewest)

    def measure(build: Build) -> None:
        with deployed(bench, build) as nodes:
            if bench.log_share != 1:
                scale_snapshot_threshold(nodes, build.is_redis, bench.log_share)
            found = mix.send(bench, nodes, seconds, partial(counting, build, nodes))
            figures.add_latencies(label, build, found.of(0), *SHARES)
            figures.add_run(f"{label}: served", build, nodes, found.run)

    bench.run_rounds("steady tail", measure)
    return figures.all()


def _background_work(build: Build, node: Node) -> dict[str, int]:
    """Return a node's counters. A peer's checkpoint is a rewrite of its AOF."""
    with Client(node.port) as client:
        counts = {"checkpoints": int(client.info("aof_rewrites"))}
        if not build.is_redis:
            counts["compactions"] = int(client.info("compactions"))
            names = [path.name for path in node.directory.rglob("wal-*")]
            counts["new WAL segments"] = max(map(segment_number, names))  # not in INFO
    return counts


def stalled_disk(bench: Bench) -> list[Figure]:
    """Measure the worst write and read in each zone while one node's syncs stall."""
    figures = _Figures()
    mix = Mix(bench.scratch / "stall.units", [write, read])
    seconds = max(bench.seconds, 3 * STALL_SECONDS)

    @contextlib.contextmanager
    def stalling(node: Node) -> Iterator[None]:
        timer = threading.Timer(seconds / 3, delays.stall_disk, (node.directory, STALL_SECONDS))
        timer.start()
        try:
            yield
        finally:
            timer.cancel()

    def measure(build: Build) -> None:
        for stalled in (0, 1):
            label = f"disk of {ZONES[stalled]} stalls for {STALL_SECONDS * 1000:g} ms"
            with deployed(bench, build) as nodes:
                watch = partial(stalling, nodes.leader_first()[stalled])
                found = mix.send(bench, nodes, seconds, watch)
                for kind, command in enumerate(("SET", "GET")):
                    for zone, place in enumerate(ZONES):
                        name = f"{label}: worst {command} at {place}"
                        figures.add(name, "ms", build, found.of(kind, zone)[-1])
                figures.add_run(f"{label}: served", build, nodes, found.run)

    bench.run_rounds("stalled disk", measure)
    return figures.all()


LATENCY: dict[str, Callable[[Bench], list[Figure]]] = {
    "latency": latency,
    "steady-tail": steady_tail,
    "stalled-disk": stalled_disk,
}
