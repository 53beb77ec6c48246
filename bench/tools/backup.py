"""Backups: the lag of `respkv backup follow`, its cost to the nodes, and the speed of a restore."""

import re
import time
from concurrent.futures import ThreadPoolExecutor

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.driver import Run
from bench.harness.loads import Load, compiled_load, drive_resp
from bench.harness.processes import START_SECONDS, Build, MeasuredProcess
from bench.harness.three_nodes import RespkvNodes, cluster_directory
from bench.report import Figure
from bench.scenarios import KEYS
from bench.tools.common import ONE, SCALE, THREE, deployment, run_tool
from respkv.backup.generation import find_generations, read_head
from respkv.backup.store import open_store
from respkv.backup.times import now_ms

# Only SAVE takes a snapshot: the log then has a known length, and CPU time varies less.
NO_AUTO_SNAPSHOT = ("--snapshot-log-bytes", "4gb", "--log-bytes-max", "16gb")
WRITES = Load("set", clients=32, pipeline=16)
SAMPLE_SECONDS = 0.05


def backup(bench: Bench) -> list[Figure]:
    """Measure follow under load, and restores of a million keys, on one node and on three."""
    load, figures = compiled_load(bench.scratch), []
    for size in (ONE, THREE):
        figures += _follow(bench, load, size)
        figures += _restore(bench, load, size, KEYS, bench.rounds)
    return figures


def large_backup(bench: Bench) -> list[Figure]:
    """Compare restores of one and ten million keys. One round, as it takes minutes."""
    load = compiled_load(bench.scratch)
    few, many = [_restore(bench, load, ONE, keys, 1) for keys in (KEYS, SCALE * KEYS)]
    growth = Figure(f"{many[1].name}, of that of {KEYS:,}", "×")
    for build, (seconds,) in many[1].rounds.items():
        growth.add(build, seconds / few[1].rounds[build][0])
    return [*few, *many, growth]


def _save(nodes: RespkvNodes) -> None:
    for node in nodes.nodes:
        with Client(node.port, START_SECONDS) as client:
            client.call(b"SAVE")


def _follow(bench: Bench, load: str, size: str) -> list[Figure]:
    """Alternate periods with and without follow on the same nodes; each pair is a round."""
    lag = Figure(f"backup follow, {size}: longest lag", "s")
    cost = Figure(f"backup follow, {size}: more CPU a write", "%")
    share = Figure(f"backup follow, {size}: RESPKV.BACKUP in the nodes' CPU", "%")
    for build in bench.respkv_builds():
        with deployment(bench, build, size, *NO_AUTO_SNAPSHOT) as nodes:
            cost.commands[build.name] = nodes.command_line()
            drive_resp(load, nodes, Load("fill", WRITES.clients, WRITES.pipeline), 0, 0)
            for number in range(bench.rounds):
                bench.say(f"follow, {size}, {build.name}, round {number + 1} of {bench.rounds}")
                runs = {}
                for is_followed in (True, False) if number % 2 else (False, True):
                    _save(nodes)
                    if is_followed:
                        runs[True], seconds, percent = _followed_run(bench, build, nodes, load)
                        lag.add(build.name, seconds)
                        share.add(build.name, percent)
                    else:
                        runs[False] = drive_resp(load, nodes, WRITES, bench.seconds, 0)
                ratio = runs[True].server_cpu_us / runs[False].server_cpu_us
                cost.add(build.name, 100 * (ratio - 1))
                cost.add_cpu(build.name, runs[True])
    return [lag, cost, share]


def _followed_run(
    bench: Bench, build: Build, nodes: RespkvNodes, load: str
) -> tuple[Run, float, float]:
    """Return a run beside follow, its longest lag in seconds, and RESPKV.BACKUP's share in %."""
    with cluster_directory(bench.scratch) as home, ThreadPoolExecutor(1) as pool:
        follow, port = MeasuredProcess(home / "backup"), str(nodes.nodes[0].port)
        store = open_store(str(follow.directory))
        follow.launch([build.program, "backup", "follow", store.url, "--port", port])
        try:
            while not find_generations(store)[0]:
                if follow.process.poll() is not None:
                    raise RuntimeError(f"backup follow has exited:\n{follow.log_end()}")
                time.sleep(SAMPLE_SECONDS)
            lag_ms, cpu, serving = 0, nodes.cpu_seconds(), _serving_seconds(nodes)
            running = pool.submit(drive_resp, load, nodes, WRITES, bench.seconds, 0)
            while not running.done():
                head = read_head(store, find_generations(store)[0][-1])
                lag_ms = max(lag_ms, now_ms() - head.end_ms)
                time.sleep(SAMPLE_SECONDS)
            share = (_serving_seconds(nodes) - serving) / (nodes.cpu_seconds() - cpu)
        finally:
            follow.close()
    run_tool(build, "backup", "release", "--port", port)
    return running.result(), lag_ms / 1000, 100 * share


def _serving_seconds(nodes: RespkvNodes) -> float:
    """Return the time that the nodes have spent in RESPKV.BACKUP."""
    microseconds = 0
    for node in nodes.nodes:
        with Client(node.port) as client:
            statistics = client.call(b"INFO", b"commandstats")
        microseconds += sum(map(int, re.findall(rb"backup:calls=\d+,usec=(\d+)", statistics)))
    return microseconds / 1e6


def _restore(bench: Bench, load: str, size: str, keys: int, rounds: int) -> list[Figure]:
    """Back up a snapshot of `keys` keys and as many writes, and restore that into new nodes."""
    what = f"{keys:,} keys and writes, {size}"
    create = Figure(f"backup create of {what}", "s")
    restore = Figure(f"restore of {what}", "s")
    memory = Figure(f"restore of {what}: peak memory of the tool", "MB")
    for build in bench.respkv_builds():
        bench.say(f"restore of {what}, {build.name}")
        with cluster_directory(bench.scratch) as url:
            with deployment(bench, build, size, *NO_AUTO_SNAPSHOT) as nodes:
                fill = Load("fill", WRITES.clients, WRITES.pipeline, keys)
                drive_resp(load, nodes, fill, 0, 0)
                _save(nodes)
                drive_resp(load, nodes, fill, 0, 0)
                port = str(nodes.nodes[0].port)
                create.add(build.name, run_tool(build, "backup", "create", url, "--port", port)[0])
            for _ in range(rounds):
                with deployment(bench, build, size) as nodes:
                    port = str(nodes.nodes[0].port)
                    seconds, _, megabytes, result = run_tool(build, "restore", url, "--port", port)
                    restore.commands[build.name] = nodes.command_line()
                if result["keys"] < 0.99 * keys:  # `load` gives each tag the same number
                    raise RuntimeError(f"only {result['keys']:,} of {keys:,} keys were restored")
                restore.add(build.name, seconds)
                memory.add(build.name, megabytes)
    return [create, restore, memory]
