"""The `feed` scenario: the rate of events on one node."""

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.driver import drive
from bench.harness.processes import Build, running
from bench.report import Figure

EVENTS = 500_000
KEPT = b"100000"  # fewer than EVENTS, so that trimming is measured too
LOAD = ["-t", "set", "-c", "50", "-P", "16", "-r", "100000"]


def feed(bench: Bench) -> list[Figure]:
    """Measure a standalone server with `appendfsync always`."""
    off = Figure("SET, 50 clients, pipelines of 16, feed off", "/s")
    on = Figure("feed events, under the same load", "/s")

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        with running(build, bench.scratch, "always") as server, Client(server.port) as writer:
            off.add(build.name, drive(server, LOAD, EVENTS).rps)
            writer.call(b"RESPKV.FEED", b"ON", b"__feed__", KEPT)
            on.add(build.name, drive(server, LOAD, EVENTS).rps)

    bench.run_rounds("feed", measure)
    return [off, on]
