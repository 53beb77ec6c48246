"""Memory per key of small values, and how much of it `used_memory` reports."""

from collections.abc import Callable, Iterator

from bench.elements import POLICY, no_snapshots, send_commands
from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import running
from bench.report import Figure

KEYS = 200_000
ELEMENTS = 5
STRING = "string of 32 bytes with a TTL"

# The command that adds elements, and the arguments of one element.
ADDING: dict[str, tuple[bytes, Callable[[int], list[bytes]]]] = {
    "hash": (b"HSET", lambda at: [b"field%d" % (at % ELEMENTS), b"v:%08d" % at]),
    "set": (b"SADD", lambda at: [b"value:%08d" % at]),
    "sorted set": (b"ZADD", lambda at: [b"%d" % at, b"value:%08d" % at]),
    "list": (b"RPUSH", lambda at: [b"value:%08d" % at]),
}


def commands(kind: str) -> Iterator[list[bytes]]:
    """Yield the commands that create `KEYS` keys of 16 bytes, each with one command."""
    for number in range(KEYS):
        key = b"key:%012d" % number
        if kind == STRING:
            yield [b"SET", key, b"%032d" % number, b"EX", b"%d" % (3_600 + number % 600)]
        else:
            name, arguments = ADDING[kind]
            elements = range(number * ELEMENTS, (number + 1) * ELEMENTS)
            yield [name, key, *[argument for at in elements for argument in arguments(at)]]


def small_values(bench: Bench) -> list[Figure]:
    """Measure process growth right after the fill. Results hardly vary, so there is one round."""
    figures: list[Figure] = []
    for kind in (*ADDING, STRING):
        name = kind if kind == STRING else f"{kind} of {ELEMENTS} short elements"
        size = Figure(f"memory of a key: {name}", "bytes")
        reported = Figure(f"used_memory ÷ growth: {name}", "ratio")
        figures += [size, reported]
        bench.say(size.name)
        for build in bench.builds:
            options = no_snapshots(build)
            with (
                running(build, bench.scratch, POLICY, *options) as server,
                Client(server.port) as client,
            ):
                empty_bytes, empty_used = server.memory_bytes(), int(client.info("used_memory"))
                send_commands(server.port, commands(kind))
                growth = server.memory_bytes() - empty_bytes
                size.add(build.name, growth / KEYS)
                reported.add(build.name, (int(client.info("used_memory")) - empty_used) / growth)
            size.commands[build.name] = build.command_line(POLICY, *options)
    return figures
