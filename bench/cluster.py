"""Three-node benchmarks with fsync on every write: respkv, etcd, and Redis and Valkey with WAIT.

Cluster mode is compared with three masters that have two replicas each, and replicated mode with
one such master.
"""

import os
import statistics
import time
from collections.abc import Callable
from pathlib import Path

from bench.harness import delays
from bench.harness.bench import Bench
from bench.harness.loads import (
    Load,
    compiled_load,
    drive_etcd,
    drive_resp,
    etcd_command,
    load_command_line,
)
from bench.harness.processes import Build
from bench.harness.redis_nodes import RedisClusterNodes, RedisNodes
from bench.harness.three_nodes import (
    EtcdNodes,
    ReplicatedNodes,
    RespkvNodes,
    RespNodes,
    cluster_directory,
    running_nodes,
)
from bench.report import ETCD, REDIS, Figure

PIPELINE = 16
LATENCY_FLOOR = "a round trip and one fdatasync"
SYNCS = 200


def _plans(nodes: str) -> list[tuple[Figure, Load]]:
    plans = []
    for clients in (1, 32, 128):
        name = f"SET, {nodes}, {clients} client{'s' * (clients > 1)}"
        plans.append((Figure(name, "requests/s"), Load("set", clients)))
    name = f"SET, {nodes}, 32 clients -P {PIPELINE}"
    plans.append((Figure(name, "requests/s"), Load("set", 32, PIPELINE)))
    for clients in (32, 128):
        name = f"linearizable GET, {nodes}, {clients} clients"
        plans.append((Figure(name, "requests/s"), Load("get", clients)))
    return plans


def cluster(bench: Bench) -> list[Figure]:
    """Measure SET and linearizable GET of 64 bytes on each kind of cluster."""
    program = compiled_load(bench.scratch)
    plans, replicated_plans = _plans("3 nodes"), _plans("3 nodes, one server")
    latency = Figure("SET p50, 3 nodes, 1 client", "ms")
    for number in range(bench.rounds):
        bench.say(f"three nodes, round {number + 1} of {bench.rounds}")
        if bench.etcd is not None:
            _measure_etcd(bench, bench.etcd, plans)
        builds = bench.builds_of_round(number)
        for build in builds:
            kind = RedisClusterNodes if build.is_redis else RespkvNodes
            _measure_resp(bench, program, build, kind, plans, latency, number)
        for build in builds:
            unsharded = RedisNodes if build.is_redis else ReplicatedNodes
            _measure_resp(bench, program, build, unsharded, replicated_plans, None, number)
    figures, replicated_figures = (
        [figure for figure, _ in plans],
        [figure for figure, _ in replicated_plans],
    )
    # etcd has only one mode: reuse its results.
    for figure, sharded in zip(replicated_figures, figures, strict=True):
        if ETCD in sharded.rounds:
            figure.rounds[ETCD] = sharded.rounds[ETCD]
            figure.server_cpu_us[ETCD] = sharded.server_cpu_us[ETCD]
            figure.driver_cpu[ETCD] = sharded.driver_cpu[ETCD]
    return [
        *figures,
        *replicated_figures,
        latency,
        *map(_cpu_of, figures[1:3] + replicated_figures[1:3]),
    ]


def _cpu_of(rate: Figure) -> Figure:
    """Return a figure of the CPU time per request, summed over all nodes."""
    figure = Figure(f"CPU of all nodes, {rate.name}", "µs")
    figure.rounds = {build: list(spent) for build, spent in rate.server_cpu_us.items()}
    return figure


def _measure_resp(
    bench: Bench,
    program: str,
    build: Build,
    kind: Callable[[Build, Path], RespNodes],
    plans: list[tuple[Figure, Load]],
    latency: Figure | None,
    seed: int,
) -> None:
    """Run the plans on a RESP cluster. Redis and Valkey skip reads, which are not linearizable."""
    with cluster_directory(bench.scratch) as home:
        nodes = kind(build, home)
        with running_nodes(nodes):
            drive_resp(program, nodes, Load("fill", 8, PIPELINE), 0, seed)
            if latency is not None and build.name == REDIS and not delays.active():
                trip = drive_resp(program, nodes, Load("get", 1), 1, seed)
                latency.add(LATENCY_FLOOR, trip.p50_ms + _sync_ms(home))
            for figure, load in plans:
                if build.is_redis and load.mode == "get":
                    continue
                run = drive_resp(program, nodes, load, bench.seconds, seed)
                figure.add_run(build.name, run, "rps")
                if latency is not None and load.clients == 1:
                    latency.add(build.name, run.p50_ms)
                figure.commands[build.name] = nodes.command_line()
                figure.commands[f"driver of {build.name}"] = load_command_line(load, build.is_redis)


def _measure_etcd(bench: Bench, program: str, plans: list[tuple[Figure, Load]]) -> None:
    """Run the plans on etcd, except pipelined ones: HTTP/2 has no ordered pipelining."""
    with cluster_directory(bench.scratch) as home:
        nodes = EtcdNodes(program, home)
        with running_nodes(nodes):
            for figure, load in plans:
                if load.pipeline > 1:
                    continue
                run = drive_etcd(nodes, load, bench.seconds, home)
                figure.add_run(ETCD, run, "rps")
                figure.commands[ETCD] = nodes.command_line()
                argv = etcd_command("BODY", load.clients, 0, "URL", "Put|Range")
                figure.commands["driver of etcd"] = " ".join(argv)


def _sync_ms(folder: Path) -> float:
    """Return the median latency of an fdatasync after one block was written, in ms."""
    spent = []
    with (folder / "synced").open("wb") as file:
        file.write(bytes(1 << 20))
        file.flush()
        os.fsync(file.fileno())
        for number in range(SYNCS):
            os.pwrite(file.fileno(), bytes([number]) * 4096, number * 4096)
            began = time.perf_counter()
            os.fdatasync(file.fileno())
            spent.append(time.perf_counter() - began)
    return statistics.median(spent) * 1000
