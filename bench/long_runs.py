"""Long cluster runs: availability with one kill, full load during KEYS, and idle CPU usage."""

import contextlib
import subprocess
import time
from collections.abc import Callable, Iterator

from bench.faults.pauses import loaded
from bench.harness.bench import Bench
from bench.harness.loads import Load, compiled_load, drive_resp
from bench.harness.processes import Build, die_with_parent
from bench.harness.three_nodes import RespkvNodes, cluster_directory, running_nodes
from bench.report import Figure

DOWN_SECONDS = 5.0  # downtime of the killed node
CLIENTS = 32
SCANNED_KEYS = 1_000_000
IDLE_SECONDS = 30


def availability(bench: Bench) -> list[Figure]:
    """Measure the write success rate with one kill halfway; a retried write counts as failed."""
    name = f"writes that succeed at once in {bench.minutes:g} minutes with one kill"
    figure = Figure(name, "of all")
    written = Figure(f"writes in {bench.minutes:g} minutes with one kill", "writes/s")
    for build in bench.respkv_builds():
        bench.say(f"{bench.minutes:g} minutes with one kill, {build.name}")
        with loaded(bench, build) as cluster:
            began = time.monotonic()
            time.sleep(bench.minutes * 30)
            node = bench.rng.choice(cluster.nodes.nodes)
            cluster.kill(node)
            time.sleep(DOWN_SECONDS)
            cluster.restart(node)
            time.sleep(max(0.0, began + bench.minutes * 60 - time.monotonic()))
        writers = cluster.writers
        failed = sum(write.retries > 0 or write.error is not None for write in writers.slow)
        figure.add(build.name, 1 - failed / writers.written)
        written.add(build.name, writers.written / (time.monotonic() - began))
        figure.commands[build.name] = cluster.nodes.command_line()
    return [figure, written]


def keys_under_load(bench: Bench) -> list[Figure]:
    """Run full load while a client repeats KEYS * over a million keys; expect no elections."""
    name = f"elections in {bench.minutes:g} minutes of full load with KEYS *"
    elections = Figure(name, "elections", counts_failures=True)
    rate = Figure("SET beside KEYS * over 1,000,000 keys", "requests/s")
    longest = Figure("longest wait beside KEYS * over 1,000,000 keys", "ms")
    program = compiled_load(bench.scratch)
    for build in bench.respkv_builds():
        bench.say(f"{bench.minutes:g} minutes of full load with KEYS *, {build.name}")
        with cluster_directory(bench.scratch) as home:
            nodes = RespkvNodes(build, home)
            with running_nodes(nodes):
                drive_resp(program, nodes, Load("fill", 8, 16, SCANNED_KEYS), 0, 1)
                before = nodes.elections()
                with _listing_keys(nodes):
                    load = Load("set", CLIENTS, 1, SCANNED_KEYS)
                    run = drive_resp(program, nodes, load, bench.minutes * 60, 1)
                elections.add(build.name, nodes.elections() - before)
        rate.add_run(build.name, run, "rps")
        longest.add(build.name, run.max_ms)
        elections.commands[build.name] = nodes.command_line()
    return [elections, rate, longest]


@contextlib.contextmanager
def _listing_keys(nodes: RespkvNodes) -> Iterator[None]:
    """Run KEYS * in a loop, on each node in turn."""
    ports = " ".join(str(node.port) for node in nodes.nodes)
    script = f"while :; do for port in {ports}; do redis-cli -p $port KEYS '*'; done; done"
    lister = subprocess.Popen(
        ["sh", "-c", script], stdout=subprocess.DEVNULL, preexec_fn=die_with_parent
    )
    try:
        yield
    finally:
        lister.kill()
        lister.wait()


def idle(bench: Bench) -> list[Figure]:
    """Measure the CPU usage of the busiest node in an idle cluster."""
    return [
        _idle(bench, 3, "default partitions"),
        _idle(bench, 5, "64 partitions", "--cluster-partitions", "64"),
    ]


def _idle(bench: Bench, count: int, label: str, *more: str) -> Figure:
    name = f"the busiest of {count} idle nodes, {label}"
    figure = Figure(name, "% of a core")

    def measure(build: Build) -> None:
        with cluster_directory(bench.scratch) as home:
            nodes = RespkvNodes(build, home, *more, count=count)
            with running_nodes(nodes):
                before = [node.cpu_seconds() for node in nodes.nodes]
                began = time.monotonic()
                time.sleep(IDLE_SECONDS)
                after = [node.cpu_seconds() for node in nodes.nodes]
                elapsed = time.monotonic() - began
        spent = [(last - first) / elapsed for first, last in zip(before, after, strict=True)]
        figure.add(build.name, 100 * max(spent))
        figure.commands[build.name] = nodes.command_line()
        bench.say(f"idle, {build.name}: {', '.join(f'{share:.1%}' for share in spent)}")

    for build in bench.respkv_builds():
        measure(build)
    return figure


LONG_RUNS: dict[str, Callable[[Bench], list[Figure]]] = {
    "availability": availability,
    "keys": keys_under_load,
    "idle": idle,
}
