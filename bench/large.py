"""One node with ten million keys, and single commands on a million elements."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from bench.harness.bench import Bench
from bench.harness.client import Client, fill, percentile, probe
from bench.harness.processes import START_SECONDS, Build, running
from bench.report import Figure
from bench.scenarios import KEYS, VALUE
from respkv.wire.run import encode_command

POLICY = "everysec"
# High enough that only the measured snapshot runs
NO_AUTO_SNAPSHOT = ("--snapshot-log-bytes", "2gb")
SCALE = 10  # ratio of the large to the small data set
ELEMENTS = 1_000_000


def many_keys(bench: Bench) -> list[Figure]:
    """Measure a snapshot during SETs, and a restart from it. One round, as it takes minutes."""
    sizes = (KEYS, SCALE * KEYS)
    saves = [Figure(f"snapshot of {keys:,} keys", "s") for keys in sizes]
    starts = [Figure(f"start with {keys:,} keys", "s") for keys in sizes]
    waits = [Figure(f"p99.9 of SETs during the {save.name}: more by", "ms") for save in saves]
    for build in bench.respkv_builds():
        for keys, save, start, wait in zip(sizes, saves, starts, waits, strict=True):
            bench.say(f"{keys:,} keys, {build.name}")
            with running(build, bench.scratch, POLICY, *NO_AUTO_SNAPSHOT) as server:
                fill(server.port, keys, VALUE)
                quiet = probe(server.port, bench.seconds)
                seconds, meanwhile = _probe_during(server.port, server.snapshot)
                save.add(build.name, seconds)
                wait.add(build.name, percentile(meanwhile, 0.999) - percentile(quiet, 0.999))
                server.kill()
                start.add(build.name, server.start())
            save.commands[build.name] = build.command_line(POLICY, *NO_AUTO_SNAPSHOT)
    return [*saves, _growth(*saves), *starts, _growth(*starts), *waits]


def _growth(few: Figure, many: Figure) -> Figure:
    figure = Figure(f"{many.name}, of that of {KEYS:,}", "×")
    for build, (seconds,) in many.rounds.items():
        figure.add(build, seconds / few.rounds[build][0])
    return figure


def huge_commands(bench: Bench) -> list[Figure]:
    """Measure another client's longest wait during commands that run without yielding."""
    numbers = [b"%d" % (number * 7_919 % ELEMENTS) for number in range(ELEMENTS)]
    argvs = {
        "RPUSH": [b"RPUSH", b"list", *numbers],
        "SADD": [b"SADD", b"set", *numbers],
        "ZUNIONSTORE": [b"ZUNIONSTORE", b"sorted", b"1", b"set"],
        "a script's LRANGE": [b"EVAL", b"return #redis.call('LRANGE', 'list', 0, -1)", b"0"],
    }
    plans = {
        Figure(f"longest wait beside {name} of {ELEMENTS:,}", "ms"): encode_command(argv)
        for name, argv in argvs.items()
    }

    refused = {
        Figure(f"{figure.name}, refuse-huge-commands", "ms"): command
        for figure, command in plans.items()
    }

    def call(client: Client, command: bytes) -> None:
        client.send_bytes(command)
        client.reply()

    def expect_refusal(client: Client, command: bytes) -> None:
        try:
            call(client, command)
        except RuntimeError as error:
            if "refuse-huge-commands" in str(error):
                return
        raise RuntimeError("refuse-huge-commands did not refuse the command")

    def measure(build: Build) -> None:
        with running(build, bench.scratch, POLICY) as server, Client(server.port) as client:
            for figure, command in plans.items():
                _, meanwhile = _probe_during(server.port, partial(call, client, command))
                figure.add(build.name, meanwhile[-1])
                figure.commands[build.name] = build.command_line(POLICY)
            if not build.is_redis:
                client.call(b"CONFIG", b"SET", b"refuse-huge-commands", b"yes")
                for figure, command in refused.items():
                    _, meanwhile = _probe_during(
                        server.port, partial(expect_refusal, client, command)
                    )
                    figure.add(build.name, meanwhile[-1])

    bench.run_rounds("huge commands", measure)
    return [*plans, *refused]


def _probe_during(port: int, work: Callable[[], None]) -> tuple[float, list[float]]:
    """Run `work` while probing; return its duration in seconds and the sorted latencies."""
    with ThreadPoolExecutor(1) as pool:
        began = time.perf_counter()
        working = pool.submit(work)
        latencies = probe(port, START_SECONDS, until=working.done)
        working.result()
        return time.perf_counter() - began, latencies
