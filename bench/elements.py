"""Memory per element of each data type, in a value of 1,000,000 elements."""

from collections.abc import Callable, Iterator

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build, running
from bench.report import Figure
from respkv.data.wire.run import encode_command

POLICY = "everysec"
TOTAL = 1_000_000
PER_COMMAND = 50
PER_PIPELINE = 100
ELEMENT = "memory of an element: "

Arguments = Callable[[int], list[bytes]]  # one element's arguments to a variadic command
VARIADIC: dict[str, tuple[bytes, Arguments]] = {
    "hash": (b"HSET", lambda at: [b"field:%08d" % at, b"value:%08d" % at]),
    "list": (b"RPUSH", lambda at: [b"value:%08d" % at]),
    "set of strings": (b"SADD", lambda at: [b"value:%08d" % at]),
    "set of integers": (b"SADD", lambda at: [b"%d" % at]),
    "sorted set": (b"ZADD", lambda at: [b"%d" % (at * 7919 % TOTAL), b"value:%08d" % at]),
}


def _commands(kind: str) -> Iterator[list[bytes]]:
    """Yield the commands that store TOTAL elements in one value."""
    if kind == "stream":
        for at in range(TOTAL):
            yield [b"XADD", b"key", b"%d-1" % (at + 1), b"field", b"value:%08d" % at]
        return
    name, arguments = VARIADIC[kind]
    for start in range(0, TOTAL, PER_COMMAND):
        numbers = range(start, start + PER_COMMAND)
        yield [name, b"key", *(word for at in numbers for word in arguments(at))]


def send_commands(port: int, commands: Iterator[list[bytes]]) -> None:
    """Send commands in pipelines, and wait for all replies."""
    with Client(port) as client:
        waiting = 0
        pipeline: list[bytes] = []
        for argv in commands:
            pipeline.append(encode_command(argv))
            if len(pipeline) == PER_PIPELINE:
                client.send_bytes(b"".join(pipeline))
                for _ in range(waiting):
                    client.reply()
                waiting = len(pipeline)
                pipeline = []
        client.send_bytes(b"".join(pipeline))
        for _ in range(waiting + len(pipeline)):
            client.reply()


def elements(bench: Bench) -> list[Figure]:
    """Measure process growth per element."""
    figures: list[Figure] = []
    for kind in (*VARIADIC, "stream"):
        figure = Figure(f"{ELEMENT}{kind}, {TOTAL:,}", "bytes")
        figures.append(figure)
        bench.say(figure.name)
        for build in bench.builds_of_all_rounds():
            figure.add(build.name, _growth(bench, build, _commands(kind)) / TOTAL)
            figure.commands[build.name] = build.command_line(POLICY, *no_snapshots(build))
    return figures


def no_snapshots(build: Build) -> list[str]:
    """Return the options that keep checkpoints and the machine's size out of the measured memory."""
    return [] if build.is_redis else ["--snapshot-log-bytes", "2gb", *build.small_cache()]


def _growth(bench: Bench, build: Build, commands: Iterator[list[bytes]]) -> int:
    with running(build, bench.scratch, POLICY, *no_snapshots(build)) as server:
        empty_bytes = server.memory_bytes()
        send_commands(server.port, commands)
        return server.memory_bytes() - empty_bytes
