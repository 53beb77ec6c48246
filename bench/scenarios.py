"""Standalone scenarios. Each measures every build in each round and returns its figures."""

import time
from collections.abc import Callable

from bench.elements import no_snapshots
from bench.harness.bench import Bench
from bench.harness.client import Client, fill, percentile, probe
from bench.harness.driver import drive, driver_command_line
from bench.harness.processes import Build, Server, running
from bench.report import Figure

KEYS = 1_000_000
VALUE = b"x" * 64
EXPIRING_KEYS = 100_000


def _run_plans(
    bench: Bench, policy: str, plans: list[tuple[Figure, list[str], int, str]]
) -> list[Figure]:
    """Run redis-benchmark for each plan: (figure, options, requests, attribute of `Run`)."""

    def measure(build: Build) -> None:
        with running(build, bench.scratch, policy) as server:
            for figure, options, requests, value in plans:
                run = drive(server, options, requests)
                figure.add_run(build.name, run, value)
                figure.commands[build.name] = build.command_line(policy)
                figure.commands["driver"] = f"{driver_command_line(options)} -n {requests}"

    bench.run_rounds(f"appendfsync {policy}", measure)
    return [plan[0] for plan in plans]


def throughput(bench: Bench) -> list[Figure]:
    """Measure SET and GET, unpipelined and at -P 16, under both fsync policies."""
    figures = []
    for policy in ("everysec", "always"):
        plans = []
        for pipeline in (1, 16):
            for test in ("set", "get"):
                name = f"{test.upper()} -P {pipeline}, {policy}"
                options = ["-c", "50", "-d", "64", "-r", "100000", "-t", test]
                options += ["-P", str(pipeline)] if pipeline > 1 else []
                requests = 200_000 if pipeline == 1 else 1_000_000
                plans.append((Figure(name, "requests/s"), options, requests, "rps"))
        figures += _run_plans(bench, policy, plans)
    for figure in list(figures):
        if figure.name == "SET -P 16, everysec":
            cpu = Figure("CPU of a SET at -P 16, everysec", "µs")
            cpu.rounds = {build: list(spent) for build, spent in figure.server_cpu_us.items()}
            figures.append(cpu)
    return figures


def connections(bench: Bench) -> list[Figure]:
    """Measure p99 latency with 1,000 connections; any error fails the run."""
    plans = []
    for test in ("set", "get"):
        options = ["-c", "1000", "-d", "64", "-r", "100000", "-t", test]
        figure = Figure(f"{test.upper()} p99, 1,000 connections", "ms")
        plans.append((figure, options, 100_000, "p99_ms"))
    return _run_plans(bench, "everysec", plans)


def one_client(bench: Bench) -> list[Figure]:
    """Measure the SET latency of a single client with `appendfsync always`."""
    options = ["-c", "1", "-d", "64", "-r", "100000", "-t", "set"]
    figure = Figure("SET p50, one client, always", "ms")
    return _run_plans(bench, "always", [(figure, options, 10_000, "p50_ms")])


def start(bench: Bench) -> list[Figure]:
    """Measure the time from starting a new server to its first successful SET."""
    figure = Figure("a new server's first answer after", "ms")

    def measure(build: Build) -> None:
        with running(build, bench.scratch, "everysec") as server:
            figure.add(build.name, server.start_seconds * 1000)
        figure.commands[build.name] = build.command_line("everysec")

    bench.run_rounds("start", measure)
    return [figure]


def memory_and_recovery(bench: Bench) -> list[Figure]:
    """Measure memory for a million keys, and recovery from log and snapshot after kill -9."""
    memory = Figure("memory of 1,000,000 keys of 64 bytes", "MB")
    recovery = Figure("recovery from the log", "commands/s")
    loading = Figure("loading a snapshot", "keys/s")

    def measure(build: Build) -> None:
        more = ["--auto-aof-rewrite-percentage", "0"] if build.is_redis else no_snapshots(build)
        with running(build, bench.scratch, "everysec", *more) as server:
            empty_bytes = server.memory_bytes()
            empty_seconds = _restart(server)
            fill(server.port, KEYS, VALUE)
            memory.add(build.name, (server.memory_bytes() - empty_bytes) / 1e6)
            seconds = _restart(server)
            recovery.add(build.name, KEYS / max(0.001, seconds - empty_seconds))
            server.snapshot()
            loading.add(build.name, KEYS / max(0.001, _restart(server) - empty_seconds))
            with Client(server.port) as client:
                if int(client.call(b"DBSIZE")) < KEYS:
                    raise RuntimeError(f"{build.name} lost keys")
        memory.commands[build.name] = build.command_line("everysec", *more)

    bench.run_rounds("memory and recovery", measure)
    return [memory, recovery, loading]


def _restart(server: Server) -> float:
    time.sleep(1.2)  # with everysec, writes are synced within a second
    server.kill()
    return server.start()


def pauses(bench: Bench) -> list[Figure]:
    """Measure client pauses during a snapshot, a mass expiry and a FLUSHALL."""
    plain = Figure("p99.9 of SETs, nothing else under way", "ms")
    snapshot = Figure("p99.9 of SETs, during a snapshot: more by", "ms")
    expiry = Figure("longest pause, 100,000 keys expire at once", "ms")
    flush = Figure("longest pause, FLUSHALL of 1,000,000 keys", "ms")
    collection = Figure("longest pause in 10 s with 1,000,000 keys", "ms")

    def measure(build: Build) -> None:
        with running(build, bench.scratch, "everysec") as server:
            fill(server.port, KEYS, VALUE)
            quiet = probe(server.port, 10)
            plain.add(build.name, percentile(quiet, 0.999))
            collection.add(build.name, quiet[-1])
            saved = probe(server.port, 10, lambda client: client.send_bytes(b"BGSAVE\r\n"))
            snapshot.add(build.name, percentile(saved, 0.999) - percentile(quiet, 0.999))
            _fill_expiring(server.port)
            expiry.add(build.name, probe(server.port, 6)[-1])
            flushed = probe(server.port, 4, lambda client: client.send_bytes(b"FLUSHALL ASYNC\r\n"))
            flush.add(build.name, flushed[-1])

    bench.run_rounds("pauses", measure)
    return [plain, collection, snapshot, expiry, flush]


def _fill_expiring(port: int) -> None:
    """Set keys that all expire at the same moment, three seconds from now."""
    deadline = b"%d" % (time.time_ns() // 1_000_000 + 3_000)
    with Client(port) as client:
        for start in range(0, EXPIRING_KEYS, 1_000):
            argvs = [
                [b"SET", b"expiring:%d" % number, VALUE, b"PXAT", deadline]
                for number in range(start, start + 1_000)
            ]
            client.pipeline(*argvs)


SCENARIOS: dict[str, Callable[[Bench], list[Figure]]] = {
    "throughput": throughput,
    "connections": connections,
    "one-client": one_client,
    "start": start,
    "memory": memory_and_recovery,
    "pauses": pauses,
}
