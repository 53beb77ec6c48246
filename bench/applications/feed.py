"""The `feed` scenario: the rate of events on one node, and how soon a waiting reader has one."""

import time
from statistics import median

from bench.harness.bench import Bench
from bench.harness.client import Client, percentile
from bench.harness.driver import drive
from bench.harness.processes import Build, running
from bench.report import Figure
from respkv.wire.run import encode_command

EVENTS = 500_000
KEPT = b"100000"  # fewer than EVENTS, so that trimming is measured too
SAMPLES = 500
LOAD = ["-t", "set", "-c", "50", "-P", "16", "-r", "100000"]
_WAIT = encode_command(b"XREAD BLOCK 0 STREAMS __feed__ $".split())


def feed(bench: Bench) -> list[Figure]:
    """Measure a standalone server with `appendfsync always`."""
    off = Figure("SET, 50 clients, pipelines of 16, feed off", "/s")
    on = Figure("feed events, under the same load", "/s")
    delay = Figure("from the reply to SET until a waiting reader has its event, p99", "ms")
    total = Figure("from sending that SET, which includes its commit, median", "ms")

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        with running(build, bench.scratch, "always") as server, Client(server.port) as writer:
            off.add(build.name, drive(server, LOAD, EVENTS).rps)
            writer.call(b"RESPKV.FEED", b"ON", b"__feed__", KEPT)
            on.add(build.name, drive(server, LOAD, EVENTS).rps)
            with Client(server.port) as reader:
                samples = [_delays_ms(writer, reader) for _ in range(SAMPLES)]
            total.add(build.name, median(each[0] for each in samples))
            delay.add(build.name, percentile(sorted(each[1] for each in samples), 0.99))

    bench.run_rounds("feed", measure)
    return [off, on, delay, total]


def _delays_ms(writer: Client, reader: Client) -> tuple[float, float]:
    """Return the times from a write, and from its reply, until the reader has the event."""
    reader.send_bytes(_WAIT)
    while b"\nblocked_clients:1" not in writer.call(b"INFO", b"clients"):
        pass
    sent = time.perf_counter()
    writer.call(b"SET", b"key", b"value")
    committed = time.perf_counter()
    reader.reply()
    received = time.perf_counter()
    return 1000 * (received - sent), 1000 * (received - committed)
