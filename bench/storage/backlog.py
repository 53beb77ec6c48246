"""One large collection of each type in a standalone server: its memory, restarts and rates."""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.one_node import POLICY
from bench.harness.processes import Server, running
from bench.report import Figure
from bench.storage.meters import MB, Figures, peak_of
from bench.storage.page_cache import evict_files, load_records
from respkv.data.wire.run import encode_command

SIZES = (200_000, 2_000_000)
PER_BATCH = 500
PIPELINE = 100
TIMED_MAX = 50_000
STRAY_BYTES = 4  # per job: any server reads a few pages, such as file system metadata
KEY = b"backlog"
SORTED_SET = "delayed jobs"

Argv = list[bytes]


def _text(number: int, size: int) -> bytes:
    return (b"%016d" % number).ljust(size, b"x")


def _mixed(number: int, size: int) -> int:
    return number * 0x9E3779B1 % size


def _stream_batch(numbers: range, size: int) -> list[Argv]:
    create = [] if numbers.start else [[b"XGROUP", b"CREATE", KEY, b"g", b"0", b"MKSTREAM"]]
    return [*create, *[_add_entry(at, size) for at in numbers], _read_group(len(numbers) // 2 or 1)]


def _add_entry(number: int, size: int) -> Argv:
    return [b"XADD", KEY, b"*", b"job", _text(number, 100)]


def _read_group(count: int) -> Argv:
    return [b"XREADGROUP", b"GROUP", b"g", b"c", b"COUNT", b"%d" % count, b"STREAMS", KEY, b">"]


def _push(number: int, size: int) -> Argv:
    return [b"LPUSH", KEY, _text(number, 1_024)]


def _schedule(number: int, size: int) -> Argv:
    return [b"ZADD", KEY, b"%d" % (number + _mixed(number, size)), _text(number, 200)]


def _set_field(number: int, size: int) -> Argv:
    field = number if number < size else _mixed(number, size)
    return [b"HSET", KEY, _text(field, 16), _text(number, 64)]


def _variadic(write: Callable[[int, int], Argv], numbers: range, size: int) -> list[Argv]:
    return [write(0, size)[:2] + [word for at in numbers for word in write(at, size)[2:]]]


@dataclass
class Work:
    """The functions take the numbers of elements, and the size of the collection."""

    batch: Callable[[range, int], list[Argv]]  # fills it
    write: Callable[[int, int], Argv]
    length: bytes
    consume: Argv | None = None


WORKS = {
    "list of 1 KB jobs": Work(partial(_variadic, _push), _push, b"LLEN", [b"RPOP", KEY]),
    "stream, half pending": Work(_stream_batch, _add_entry, b"XLEN"),
    SORTED_SET: Work(partial(_variadic, _schedule), _schedule, b"ZCARD"),
    "hash": Work(partial(_variadic, _set_field), _set_field, b"HLEN"),
}


def backlog(bench: Bench) -> list[Figure]:
    """Measure each type at each size."""
    found = []
    for size in bench.keys or SIZES:
        for name, work in WORKS.items():
            figures = Figures(f"{name}, {size:,}")
            for build in bench.builds_of_all_rounds():
                bench.say(f"{name}, {size:,}: {build.name}")
                with running(build, bench.scratch, POLICY, *build.small_cache()) as server:
                    _measure(server, work, size, figures)
            found += figures.all()
    return found


def zadd(bench: Bench) -> list[Figure]:
    """Measure only the ZADD of `backlog`, with respkv's default cache."""
    found, work = [], WORKS[SORTED_SET]
    for size in bench.keys or SIZES:
        figures = Figures(f"{SORTED_SET}, {size:,}, default cache")
        for build in bench.builds_of_all_rounds():
            bench.say(f"{SORTED_SET}, {size:,}: {build.name}")
            with running(build, bench.scratch, POLICY) as server:
                _fill(server, work, size)
                figure = _measure_writes(server, work, size, figures)
                figure.commands[build.name] = build.command_line(POLICY)
        found += figures.all()
    return found


def _timed_count(size: int) -> int:
    return min(size // 8, TIMED_MAX)


def _fill(server: Server, work: Work, size: int) -> None:
    starts = range(0, size, PER_BATCH)
    _send(server, (work.batch(range(at, min(at + PER_BATCH, size)), size) for at in starts))
    server.snapshot()


def _measure_writes(server: Server, work: Work, size: int, figures: Figures) -> Figure:
    writes = [work.write(size + at, size) for at in range(_timed_count(size))]
    before = server.cpu_seconds()
    _send(server, _pipelines(writes))
    cpu_us = (server.cpu_seconds() - before) * 1e6 / len(writes)
    return figures.add(server.build, f"CPU of {writes[0][0].decode()}", cpu_us, "µs")


def _measure(server: Server, work: Work, size: int, figures: Figures) -> None:
    build, count = server.build, _timed_count(size)
    add = partial(figures.add, build)
    memory = partial(server.resident_bytes, ["Anon"], build.is_redis)
    with peak_of(memory) as peak:
        _fill(server, work, size)
    add("running", peak.value / MB, "MB").commands[build.name] = build.command_line(
        POLICY, *build.small_cache()
    )
    _measure_writes(server, work, size, figures)
    server.snapshot()
    load_records(server.directory)
    server.kill()
    add("restart", server.start(), "s")
    with Client(server.port) as client:
        if int(client.call(work.length, KEY)) < size:
            raise RuntimeError(f"{build.name} has lost elements in a restart")
    if work.consume is None:
        return
    for source in ("the page cache", "the device"):
        if source == "the device":
            evict_files(server.directory)
        began, read = time.perf_counter(), server.device_read_bytes()
        _send(server, _pipelines([work.consume] * count))
        add(f"jobs taken from {source}", count / (time.perf_counter() - began), "ops/s")
        per_job = (server.device_read_bytes() - read) / count
        add(f"device reads, from {source}", per_job, "bytes").resolution = STRAY_BYTES


def _pipelines(commands: list[Argv]) -> Iterator[list[Argv]]:
    return (commands[at : at + PIPELINE] for at in range(0, len(commands), PIPELINE))


def _send(server: Server, pipelines: Iterator[list[Argv]]) -> None:
    with Client(server.port) as client:
        for commands in pipelines:
            client.send_bytes(b"".join(map(encode_command, commands)))
            for _ in commands:
                client.reply()
