"""Backups: the lag of `respkv backup follow`, and the speed of a restore."""

import time
from concurrent.futures import ThreadPoolExecutor

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.driver import Run
from bench.harness.loads import Load, compiled_load, drive_resp
from bench.harness.processes import START_SECONDS, Build, MeasuredProcess
from bench.harness.three_nodes import RespkvNodes, cluster_directory
from bench.report import Figure
from bench.tools.common import KEYS, deployment, run_tool
from respkv.tools.backup.generation import find_generations, read_head
from respkv.tools.backup.store import open_store
from respkv.tools.backup.times import now_ms

# Only SAVE takes a snapshot: the log then has a known length, and CPU time varies less.
NO_AUTO_SNAPSHOT = ("--snapshot-log-bytes", "4gb", "--log-bytes-max", "16gb")
WRITES = Load("set", clients=32, pipeline=16)
SAMPLE_SECONDS = 0.05


def backup(bench: Bench) -> list[Figure]:
    """Measure follow under load, and restores of a million keys."""
    load = compiled_load(bench.scratch)
    return [_follow(bench, load), *_restore(bench, load, KEYS)]


def _save(nodes: RespkvNodes) -> None:
    for node in nodes.nodes:
        with Client(node.port, START_SECONDS) as client:
            client.call(b"SAVE")


def _follow(bench: Bench, load: str) -> Figure:
    lag = Figure("backup follow, one node: longest lag", "s")
    for build in bench.respkv_builds():
        with deployment(bench, build, *NO_AUTO_SNAPSHOT) as nodes:
            lag.commands[build.name] = nodes.command_line()
            drive_resp(load, nodes, Load("fill", WRITES.clients, WRITES.pipeline), 0, 0)
            for _ in range(bench.rounds):
                _save(nodes)
                run, seconds = _followed_run(bench, build, nodes, load)
                lag.add(build.name, seconds)
                lag.add_cpu(build.name, run)
    return lag


def _followed_run(bench: Bench, build: Build, nodes: RespkvNodes, load: str) -> tuple[Run, float]:
    """Return a run beside follow, and its longest lag in seconds."""
    with cluster_directory(bench.scratch) as home, ThreadPoolExecutor(1) as pool:
        follow, port = MeasuredProcess(home / "backup"), str(nodes.nodes[0].port)
        store = open_store(str(follow.directory))
        follow.launch([build.program, "backup", "follow", store.url, "--port", port])
        try:
            while not find_generations(store)[0]:
                if follow.process.poll() is not None:
                    raise RuntimeError(f"backup follow has exited:\n{follow.log_end()}")
                time.sleep(SAMPLE_SECONDS)
            lag_ms = 0
            running = pool.submit(drive_resp, load, nodes, WRITES, bench.seconds, 0)
            while not running.done():
                head = read_head(store, find_generations(store)[0][-1])
                lag_ms = max(lag_ms, now_ms() - head.end_ms)
                time.sleep(SAMPLE_SECONDS)
        finally:
            follow.close()
    run_tool(build, "backup", "release", "--port", port)
    return running.result(), lag_ms / 1000


def _restore(bench: Bench, load: str, keys: int) -> list[Figure]:
    """Back up a snapshot of `keys` keys and as many writes, and restore that into new nodes."""
    what = f"{keys:,} keys and writes, one node"
    create = Figure(f"backup create of {what}", "s")
    restore = Figure(f"restore of {what}", "s")
    memory = Figure(f"restore of {what}: peak memory of the tool", "MB")
    for build in bench.respkv_builds():
        bench.say(f"restore of {what}, {build.name}")
        with cluster_directory(bench.scratch) as url:
            with deployment(bench, build, *NO_AUTO_SNAPSHOT) as nodes:
                fill = Load("fill", WRITES.clients, WRITES.pipeline, keys)
                drive_resp(load, nodes, fill, 0, 0)
                _save(nodes)
                drive_resp(load, nodes, fill, 0, 0)
                port = str(nodes.nodes[0].port)
                create.add(build.name, run_tool(build, "backup", "create", url, "--port", port)[0])
            for _ in range(bench.rounds):
                with deployment(bench, build) as nodes:
                    port = str(nodes.nodes[0].port)
                    seconds, _, megabytes, result = run_tool(build, "restore", url, "--port", port)
                    restore.commands[build.name] = nodes.command_line()
                if result["keys"] < 0.99 * keys:  # `load` gives each tag the same number
                    raise RuntimeError(f"only {result['keys']:,} of {keys:,} keys were restored")
                restore.add(build.name, seconds)
                memory.add(build.name, megabytes)
    return [create, restore, memory]
