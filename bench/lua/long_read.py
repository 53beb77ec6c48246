"""How long a script that reads a long list blocks the server."""

import time

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build, Server, running
from bench.report import Figure

POLICY = "everysec"
ELEMENTS = 1_000_000
PUSHED = 1_000  # elements per RPUSH
CALLS = 3  # the first call starts with an empty heap
TIMEOUT_SECONDS = 30  # timeout per call; redis-server takes 2 to 4 s
LENGTH = b"return #redis.call('LRANGE', KEYS[1], 0, -1)"


def long_read(bench: Bench, elements: int = ELEMENTS) -> list[Figure]:
    """Time a script that reads an entire list. A build that has timed out is not run again."""
    name = f"LRANGE of {elements:,} in a script ({TIMEOUT_SECONDS} s: no answer)"
    figure = Figure(name, "ms")
    limit_ms = TIMEOUT_SECONDS * 1e3

    def measure(build: Build) -> None:
        if (figure.median(build.name) or 0) >= limit_ms:
            return
        with running(build, bench.scratch, POLICY) as server:
            _push(server, elements)
            try:
                took_ms = _read_all(server, elements)
            except (TimeoutError, RuntimeError) as error:
                bench.say(f"{build.name} did not read the list in a script: {error}")
                server.kill()  # a server that is stuck in the script would not exit
                took_ms = limit_ms
            figure.add(build.name, took_ms)
        figure.commands[build.name] = build.command_line(POLICY)
        figure.commands["script"] = f'EVAL "{LENGTH.decode()}" 1 list'

    bench.run_rounds("a long list in a script", measure)
    return [figure]


def _push(server: Server, elements: int) -> None:
    with Client(server.port) as client:
        for first in range(0, elements, PUSHED):
            values = [b"value:%08d" % at for at in range(first, min(first + PUSHED, elements))]
            client.call(b"RPUSH", b"list", *values)


def _read_all(server: Server, elements: int) -> float:
    """Return the mean duration of a call in ms."""
    with Client(server.port, TIMEOUT_SECONDS) as client:
        started = time.perf_counter()
        for _ in range(CALLS):
            length = int(client.call(b"EVAL", LENGTH, b"1", b"list"))
            if length != elements:
                raise RuntimeError(f"{length} elements of {elements}")
        return (time.perf_counter() - started) / CALLS * 1e3
