"""Migration: the rate of a file import, and the lag and the cut-over of a live import."""

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import START_SECONDS, Build, MeasuredProcess
from bench.harness.three_nodes import cluster_directory
from bench.report import Figure
from bench.tools.common import KEYS, deployment, run_tool
from respkv.tools.migration.live.cutover import CAUGHT_UP_SECONDS
from tests.harness.ports import listening_port
from tests.harness.reference_programs import peer_server
from tests.harness.wait import wait_until

LIVE_KEYS = 100_000
WRITES_PER_SECOND = 20_000
BURST_WRITES = 200
# Keys of 16 bytes, with values of 32
_FILL = (
    b"for n = 1, ARGV[1] do redis.call('SET', ('key:%012d'):format(n), redis.sha1hex(n):sub(9)) end"
)


def migration(bench: Bench) -> list[Figure]:
    """Import a million keys from a file of Redis 8.8, and follow one that is under load."""
    return _file(bench, KEYS) + _live(bench)


@contextmanager
def _redis(home: Path, keys: int) -> Iterator[int]:
    """Yield the port of a server with these keys."""
    server, port = MeasuredProcess(home / "redis"), listening_port()
    options = "--dir", str(home), "--save", "", "--repl-diskless-sync-delay", "0"
    server.launch([peer_server("redis-8"), "--bind", "127.0.0.1", "--port", str(port), *options])

    def is_filled() -> bool:
        with suppress(ConnectionRefusedError), Client(port, 10 * START_SECONDS) as client:
            client.call(b"EVAL", _FILL, b"0", b"%d" % keys)
            return True
        return False

    try:
        wait_until(is_filled, server.log_end)
        yield port
    finally:
        server.close()


def _file(bench: Bench, keys: int) -> list[Figure]:
    what = f"import of {keys:,} strings, one node"
    rate = Figure(what, "keys/s")
    tool_cpu = Figure(f"{what}: CPU of the tool for a key", "µs")
    node_cpu = Figure(f"{what}: CPU of the nodes for a key", "µs")
    memory = Figure(f"{what}: peak memory of the tool", "MB")
    with cluster_directory(bench.scratch) as home:
        with _redis(home, keys) as port, Client(port, 10 * START_SECONDS) as client:
            client.call(b"SAVE")
        for build in bench.respkv_builds() * bench.rounds:
            bench.say(f"{what}, {build.name}")
            with deployment(bench, build) as nodes:
                before = nodes.cpu_seconds()
                run = run_tool(
                    build, "import", home / "dump.rdb", "--port", str(nodes.nodes[0].port)
                )
                node_cpu.add(build.name, 1e6 * (nodes.cpu_seconds() - before) / keys)
                rate.commands[build.name] = nodes.command_line()
            rate.add(build.name, run.result["keys"] / run.seconds)
            tool_cpu.add(build.name, 1e6 * run.cpu_seconds / keys)
            memory.add(build.name, run.megabytes)
    return [rate, tool_cpu, node_cpu, memory]


def _live(bench: Bench) -> list[Figure]:
    what = f"live import at {WRITES_PER_SECOND:,} writes/s"
    figures = [
        Figure(f"{what}: longest lag", "s"),
        Figure(f"{what}: cut-over without the comparison", "s"),
        Figure(f"{what}: comparison", "keys/s"),
    ]
    for build in bench.respkv_builds() * bench.rounds:
        bench.say(f"{what}, {build.name}")
        with (
            cluster_directory(bench.scratch) as home,
            _redis(home, LIVE_KEYS) as source,
            deployment(bench, build) as nodes,
        ):
            measured = _follow(bench, build, home, source, nodes.nodes[0].port)
            for figure, value in zip(figures, measured, strict=True):
                figure.add(build.name, value)
                figure.commands[build.name] = nodes.command_line()
    return figures


def _follow(bench: Bench, build: Build, home: Path, source: int, target: int) -> list[float]:
    """Return the figures of `_live`. The lag is the age of the last write that a client sees."""
    tool, stopped, lag = MeasuredProcess(home / "import"), threading.Event(), 0.0
    tool.launch([build.program, "import", f"redis://127.0.0.1:{source}", "--port", str(target)])
    with ThreadPoolExecutor(1) as pool, Client(target) as reader, Client(source) as admin:
        try:
            wait_until(lambda: int(reader.call(b"DBSIZE")) == LIVE_KEYS, tool.log_end)
            began = time.monotonic()
            writing = pool.submit(_write, source, began, stopped)
            while time.monotonic() < began + bench.seconds:
                written = float(reader.call(b"GET", b"written") or began)
                lag = max(lag, time.monotonic() - written)
                time.sleep(0.02)
            if lag > CAUGHT_UP_SECONDS:  # the cut-over might wait forever
                stopped.set()
            result = run_tool(build, "import", "--finish", "--port", str(target)).result
        finally:
            stopped.set()
            admin.call(b"CLIENT", b"UNPAUSE")
            tool.close()
        writing.result()
    return [lag, result["drain_seconds"], result["compared_keys"] / result["compare_seconds"]]


def _write(port: int, began: float, stopped: threading.Event) -> None:
    """Write on a schedule. `written` has the due time, so a slow writer counts as lag too."""
    with Client(port, 10 * START_SECONDS) as client:
        for first in count(0, BURST_WRITES):
            due = began + first / WRITES_PER_SECOND
            if stopped.wait(max(0, due - time.monotonic())):
                return
            numbers = range(first, first + BURST_WRITES)
            lines = [b"SET key:%012d %032d\r\n" % (1 + each % LIVE_KEYS, each) for each in numbers]
            client.send_bytes(b"".join(lines) + b"SET written %f\r\n" % due)
            for _ in range(BURST_WRITES + 1):
                client.reply()
