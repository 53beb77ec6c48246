"""Three nodes that sync every write: respkv beside etcd, and redis-server and valkey-server with WAIT."""

import os
import statistics
import time
from collections.abc import Callable
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.loads import (
    Load,
    compiled_load,
    drive_etcd,
    drive_resp,
    etcd_command,
    shown_resp,
)
from bench.harness.processes import Build
from bench.harness.three_nodes import EtcdNodes, RedisNodes, RespkvNodes, home_of, running_nodes
from bench.replicated import OneServerNodes
from bench.report import COMPILED, ETCD, FASTEST, PURE, REDIS, Asked, Figure, of_both

PIPELINE = 16
LEAST = "a round trip and one fdatasync"
SYNCS = 200


def _plans(nodes: str) -> list[tuple[Figure, Load]]:
    plans = []
    for clients in (1, 32, 128):
        name = f"SET, {nodes}, {clients} client{'s' * (clients > 1)}"
        asked = {
            PURE: [Asked("≥", 0.5, REDIS)],
            COMPILED: [Asked("≥", 1, FASTEST), Asked("≥", 3, ETCD)],
        }
        plans.append((Figure(name, "requests/s", asked), Load("set", clients)))
    name = f"SET, {nodes}, 32 clients -P {PIPELINE}"
    asked = of_both(Asked("≥", 40_000))
    plans.append((Figure(name, "requests/s", asked), Load("set", 32, PIPELINE)))
    for clients in (32, 128):
        name = f"linearizable GET, {nodes}, {clients} clients"
        asked = {PURE: [Asked("≥", 3, ETCD)], COMPILED: [Asked("≥", 5, ETCD)]}
        plans.append((Figure(name, "requests/s", asked), Load("get", clients)))
    return plans


def cluster(bench: Bench) -> list[Figure]:
    """SET and linearizable GET of 64 bytes; each kind of cluster in turn, round by round."""
    program = compiled_load(bench.scratch)
    plans, as_one = _plans("3 nodes"), _plans("3 nodes, one server")
    alone = Figure("SET p50, 3 nodes, 1 client", "ms", {COMPILED: [Asked("≤", 1.5, LEAST)]})
    for number in range(bench.rounds):
        bench.say(f"three nodes, round {number + 1} of {bench.rounds}")
        if bench.etcd is not None:
            _measure_etcd(bench, bench.etcd, plans)
        for build in bench.builds:
            kind = RedisNodes if build.is_redis else RespkvNodes
            _measure_resp(bench, program, build, kind, plans, alone, number)
        for build in bench.respkv_builds():
            _measure_resp(bench, program, build, OneServerNodes, as_one, None, number)
    figures, of_one = [figure for figure, _ in plans], [figure for figure, _ in as_one]
    for figure, beside in zip(of_one, figures, strict=True):  # the peers have only this one form
        figure.rounds = beside.rounds | figure.rounds
        figure.server_cpu_us = beside.server_cpu_us | figure.server_cpu_us
        figure.driver_cpu = beside.driver_cpu | figure.driver_cpu
    return [*figures, *of_one, alone, *map(_cpu_of, figures[1:3] + of_one[1:3])]


def _cpu_of(rate: Figure) -> Figure:
    """Return what all nodes together spent on each request."""
    figure = Figure(f"CPU of all nodes, {rate.name}", "µs", {COMPILED: [Asked("≤", 1.5, FASTEST)]})
    figure.rounds = {build: list(spent) for build, spent in rate.server_cpu_us.items()}
    return figure


def _measure_resp(
    bench: Bench,
    program: str,
    build: Build,
    kind: Callable[[Build, Path], RedisNodes | RespkvNodes],
    plans: list[tuple[Figure, Load]],
    alone: Figure | None,
    seed: int,
) -> None:
    """redis-server is asked for writes only: its reads are not linearizable."""
    with home_of(bench.scratch) as home:
        nodes = kind(build, home)
        with running_nodes(nodes):
            drive_resp(program, nodes, Load("fill", 8, PIPELINE), 0, seed)
            if alone is not None and build.name == REDIS:
                trip = drive_resp(program, nodes, Load("get", 1), 1, seed)
                alone.add(LEAST, trip.p50_ms + _sync_ms(home))
            for figure, load in plans:
                if build.is_redis and load.mode == "get":
                    continue
                run = drive_resp(program, nodes, load, bench.seconds, seed)
                figure.add_run(build.name, run, "rps")
                if alone is not None and load.clients == 1:
                    alone.add(build.name, run.p50_ms)
                figure.commands[build.name] = nodes.shown()
                figure.commands[f"driver of {build.name}"] = shown_resp(load, build.is_redis)


def _measure_etcd(bench: Bench, program: str, plans: list[tuple[Figure, Load]]) -> None:
    """HTTP/2 has no pipeline of one client in order, so -P is left out."""
    with home_of(bench.scratch) as home:
        nodes = EtcdNodes(program, home)
        with running_nodes(nodes):
            for figure, load in plans:
                if load.pipeline > 1:
                    continue
                run = drive_etcd(nodes, load, bench.seconds, home)
                figure.add_run(ETCD, run, "rps")
                figure.commands[ETCD] = nodes.shown()
                words = etcd_command("BODY", load.clients, 0, "URL", "Put|Range")
                figure.commands["driver of etcd"] = " ".join(words)


def _sync_ms(folder: Path) -> float:
    """Return what an fdatasync of one written block takes, the median of many."""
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
