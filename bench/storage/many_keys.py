"""The scenario `many-keys`: a standalone server with millions of small keys."""

import time
from functools import partial

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.one_node import POLICY
from bench.harness.processes import Server, running
from bench.report import Figure
from bench.storage.loads import KEY, MIX, in_order, send
from bench.storage.meters import MB, Figures, peak_of

SIZES = (1_000_000, 10_000_000)


def many_keys(bench: Bench) -> list[Figure]:
    """Measure the peak memory of filling and saving, and a restart."""
    found = []
    for keys in bench.keys or SIZES:
        figures = Figures(f"{keys:,} keys")
        for build in bench.builds_of_all_rounds():
            with running(build, bench.scratch, POLICY, *build.small_cache()) as server:
                _fill_save_restart(server, keys, figures)
        found += figures.all()
    return found


def _fill_save_restart(server: Server, keys: int, figures: Figures) -> None:
    build = server.build
    add = partial(figures.add, build)
    with peak_of(partial(server.resident_bytes, ["Anon"], build.is_redis)) as peak:
        send(server.port, in_order(MIX, keys))
        server.snapshot()
    figure = add("peak anonymous memory of all processes", peak.value / MB, "MB")
    figure.commands[build.name] = build.command_line(POLICY, *build.small_cache())
    add("from kill -9 to the first read", _restart_seconds(server, keys), "s")


def _restart_seconds(server: Server, keys: int) -> float:
    began = time.perf_counter()
    server.kill()
    server.start()
    with Client(server.port) as client:
        if not client.call(b"GET", KEY % 0) or int(client.call(b"DBSIZE")) < keys:
            raise RuntimeError(f"{server.build.name} has lost keys in a restart")
    return time.perf_counter() - began
