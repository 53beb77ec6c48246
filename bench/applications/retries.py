"""The `retries` scenario: the server's CPU for a write through `respkv.connect`, and a plain one."""

from collections.abc import Callable
from typing import Any

import redis

import respkv
from bench.harness.bench import Bench
from bench.harness.processes import Build, running
from bench.report import Figure

POLICY = "always"
SLICES = 10  # the two clients take turns, so that both meet the same load
VALUE = b"v" * 32


def _sets(pipeline: Any, count: int) -> None:
    for number in range(count):
        pipeline.set(f"key:{number}", VALUE)
    pipeline.execute()


# What one call does, and the calls in a slice
WORKLOADS: dict[str, tuple[Callable[[Any], object], int]] = {
    "INCR": (lambda client: client.incr("n"), 300),
    "pipeline of 100 SETs": (lambda client: _sets(client.pipeline(False), 100), 30),
}


def retries(bench: Bench) -> list[Figure]:
    """Measure a standalone server with one client."""
    figures = {
        name: Figure(f"CPU, respkv.connect / redis-py, {POLICY}: {name}", "x") for name in WORKLOADS
    }

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        with (
            running(build, bench.scratch, POLICY) as server,
            respkv.connect(f"redis://127.0.0.1:{server.port}") as once,
            redis.Redis("127.0.0.1", server.port) as plain,
        ):
            for name, (call, calls) in WORKLOADS.items():
                seconds = {once: 0.0, plain: 0.0}
                for client in [once, plain] * SLICES:
                    call(client)
                    seconds[client] -= server.cpu_seconds_when_idle()
                    for _ in range(calls):
                        call(client)
                    seconds[client] += server.cpu_seconds_when_idle()
                figures[name].add(build.name, seconds[once] / seconds[plain])

    bench.run_rounds(f"retries, {POLICY}", measure)
    return list(figures.values())
