"""Single commands on a million elements."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from bench.harness.bench import Bench
from bench.harness.client import Client, probe
from bench.harness.processes import START_SECONDS, Build, running
from bench.report import Figure
from respkv.data.wire.run import encode_command

POLICY = "everysec"
ELEMENTS = 1_000_000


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
