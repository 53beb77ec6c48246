"""GETs beside scripts that write, and beside as many plain SETs."""

import contextlib
import threading
import time
from collections.abc import Iterator

from bench.harness.bench import Bench
from bench.harness.client import fill
from bench.harness.driver import drive_for, shown
from bench.harness.processes import Build, Server, running
from bench.harness.steady import steady_bursts
from bench.lua.calls import EVAL, GET, KEYS, RANDOM, SET, VALUE
from bench.report import Figure

POLICY = "everysec"
READERS = ["-c", "50", *RANDOM]
BURST = 10  # writes in a pipeline
BURST_SECONDS = 0.01  # from one to the next
PER_SECOND = round(BURST / BURST_SECONDS)
KEPT_SHARE = 0.9  # of that rate: what is less is told


def gets_beside_writes(bench: Bench) -> list[Figure]:
    """Rate and p99 of 50 clients' GETs.

    Writes come at a fixed rate, not as fast as they are answered: slow scripts would be fewer, and
    GETs beside them faster.
    """
    loads = {"SETs": SET.alone(), "EVALs of SET": SET.by(EVAL)}
    rates, slowest = {}, {}
    for name in loads:
        beside = f"beside {PER_SECOND:,} {name} a second"
        rates[name] = Figure(f"GET {beside}, {POLICY}", "requests/s")
        slowest[name] = Figure(f"GET p99 {beside}", "ms")

    def measure(build: Build) -> None:
        with running(build, bench.scratch, POLICY) as server:
            fill(server.port, KEYS, VALUE.encode())
            for name, command in loads.items():
                with _writing(bench, server, command):
                    run = drive_for(server, READERS, bench.seconds, *GET.alone())
                rates[name].add_run(build.name, run, "rps")
                slowest[name].add(build.name, run.p99_ms)
                rates[name].commands[build.name] = build.shown(POLICY)
                rates[name].commands["driver"] = shown([*READERS, *GET.alone()])

    bench.each("GETs beside writes", measure)
    return [*rates.values(), *slowest.values()]


@contextlib.contextmanager
def _writing(bench: Bench, server: Server, command: list[str]) -> Iterator[None]:
    """Send the command, always of one key, at the fixed rate until the end of the block."""
    ended = threading.Event()
    written = 0

    def write() -> None:
        nonlocal written
        for _ in steady_bursts(server.port, command, BURST, BURST_SECONDS):
            written += BURST
            if ended.is_set():
                return

    writer = threading.Thread(target=write)
    started = time.perf_counter()
    writer.start()
    try:
        yield
    finally:
        ended.set()
        writer.join()
        rate = written / (time.perf_counter() - started)
        if rate < KEPT_SHARE * PER_SECOND:
            bench.say(f"{server.build.name} took only {rate:,.0f} {command[0]}s a second")
