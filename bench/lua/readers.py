"""GET performance during scripted writes, compared with plain SETs at the same rate."""

import contextlib
import threading
import time
from collections.abc import Iterator

from bench.harness.bench import Bench
from bench.harness.client import fill
from bench.harness.driver import drive_for, driver_command_line
from bench.harness.processes import Build, Server, running
from bench.harness.steady import steady_bursts
from bench.lua.calls import EVAL, GET, KEYS, RANDOM, SET, VALUE
from bench.report import Figure

POLICY = "everysec"
READERS = ["-c", "50", *RANDOM]
BURST = 10  # writes in a pipeline
BURST_SECONDS = 0.01  # interval between bursts
PER_SECOND = round(BURST / BURST_SECONDS)
RATE_SHARE_MIN = 0.9  # warn if the achieved write rate is below this share of PER_SECOND


def gets_during_writes(bench: Bench) -> list[Figure]:
    """Measure the throughput and p99 latency of GETs from 50 clients.

    Writes arrive at a fixed rate. In a closed loop, slower scripts would run less often and make
    the GETs look faster.
    """
    loads = {"SETs": SET.plain(), "EVALs of SET": SET.scripted(EVAL)}
    rates, slowest = {}, {}
    for name in loads:
        suffix = f"beside {PER_SECOND:,} {name} a second"
        rates[name] = Figure(f"GET {suffix}, {POLICY}", "requests/s")
        slowest[name] = Figure(f"GET p99 {suffix}", "ms")

    def measure(build: Build) -> None:
        with running(build, bench.scratch, POLICY) as server:
            fill(server.port, KEYS, VALUE.encode())
            for name, command in loads.items():
                with _writing(bench, server, command):
                    run = drive_for(server, READERS, bench.seconds, *GET.plain())
                rates[name].add_run(build.name, run, "rps")
                slowest[name].add(build.name, run.p99_ms)
                rates[name].commands[build.name] = build.command_line(POLICY)
                rates[name].commands["driver"] = driver_command_line([*READERS, *GET.plain()])

    bench.run_rounds("GETs during writes", measure)
    return [*rates.values(), *slowest.values()]


@contextlib.contextmanager
def _writing(bench: Bench, server: Server, command: list[str]) -> Iterator[None]:
    """Send the command at the fixed rate, always to one key, until the end of the block."""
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
        if rate < RATE_SHARE_MIN * PER_SECOND:
            bench.say(f"{server.build.name} handled only {rate:,.0f} {command[0]}s a second")
