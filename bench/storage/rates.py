"""GET and SET on keys that fit in the cache, and skewed SETs on keys that do not."""

from contextlib import ExitStack

from bench.applications.driver import await_snapshots
from bench.harness.bench import Bench
from bench.harness.loads import Load, compiled_load, drive_resp, load_command_line
from bench.harness.one_node import OneNode
from bench.harness.three_nodes import cluster_directory, running_nodes
from bench.report import Figure

CLIENTS = 50
PIPELINE = 16
FEW_KEYS, MANY_KEYS = 100_000, 1_000_000


def cache_rates(bench: Bench) -> list[Figure]:
    """Alternate between servers that keep running, so many short rounds resolve a few percent."""
    few, many = min(bench.keys or [FEW_KEYS]), max(bench.keys or [MANY_KEYS])
    loads = {
        "GET": Load("get", CLIENTS, 1, few),
        "GET -P 16": Load("get", CLIENTS, PIPELINE, few),
        "SET -P 16": Load("set", CLIENTS, PIPELINE, few),
        "Zipf SET -P 16": Load("zipf", CLIENTS, PIPELINE, many),
    }
    return [figure for name, load in loads.items() for figure in _measure(bench, name, load)]


def _measure(bench: Bench, name: str, load: Load) -> list[Figure]:
    rate = Figure(f"{name}, {load.keys:,} keys", "requests/s")
    cpu = Figure(f"{rate.name}: CPU of all processes per request, over all rounds", "µs")
    saves = Figure(f"{rate.name}: saves in all rounds", "")
    rate.commands["driver"] = load_command_line(load, False)
    program = compiled_load(bench.scratch)
    with ExitStack() as stack:
        servers, before, requests = {}, {}, dict.fromkeys(bench.builds, 0)
        for build in bench.builds:
            home = stack.enter_context(cluster_directory(bench.scratch))
            server = servers[build] = OneNode(build, home, *build.small_cache())
            stack.enter_context(running_nodes(server))
            drive_resp(program, server, Load("fill", 8, 128, load.keys), 0, 0)
            drive_resp(program, server, load, bench.seconds, 0)
            before[build] = await_snapshots(server), server.cpu_seconds()
            rate.commands[build.name] = server.command_line()
        for number in range(bench.rounds):
            for build in bench.builds_of_round(number):
                run = drive_resp(program, servers[build], load, bench.seconds, number + 1)
                await_snapshots(servers[build])  # it would slow the next build down
                rate.add_run(build.name, run, "rps")
                requests[build] += run.requests
        for build, (saved, seconds) in before.items():
            saves.add(build.name, await_snapshots(servers[build]) - saved)
            cpu.add(build.name, (servers[build].cpu_seconds() - seconds) / requests[build] * 1e6)
    return [rate, cpu, saves]
