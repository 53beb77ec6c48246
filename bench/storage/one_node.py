"""A standalone server with much data. Except for `many-keys`, a scenario has one round, as it takes minutes."""

import contextlib
import time
from functools import partial

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.one_node import POLICY
from bench.harness.processes import Server, running
from bench.report import BASELINE, Figure
from bench.storage.loads import GET, KEY, MIX, SET, VALUE, at_random, in_order, send, template
from bench.storage.meters import MB, Figures, longest_wait_ms, peak_of
from bench.storage.page_cache import evict_files
from respkv.storage.volume import KINDS, RECORDS

SIZES = (1_000_000, 10_000_000)
FEW_WRITES = 1_000
OVERWRITES_PER_KEY = 3
LONG_VALUE = b"x" * 1_000
LONG_VALUES = 5_000_000
COLD_SHARE = 0.01  # of the keys; more commands would find their records in the page cache
COLD_CLIENTS, COLD_PIPELINE = 8, 16


def many_keys(bench: Bench) -> list[Figure]:
    """Measure memory and pauses while filling, a save after a few writes, and a restart."""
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
    with (
        peak_of(partial(server.resident_bytes, ["Anon"], build.is_redis)) as anonymous,
        peak_of(partial(server.resident_bytes, ["Anon", "File", "Shmem"], build.is_redis)) as whole,
    ):
        with longest_wait_ms(server.port, b"PING") as pause:
            send(server.port, in_order(MIX, keys))
        figure = add("longest pause while filling", pause.value, "ms")
        figure.commands[build.name] = build.command_line(POLICY, *build.small_cache())
        server.snapshot()
        add("CPU of filling and saving", server.cpu_seconds(), "s")
        send(server.port, in_order(MIX, min(keys, FEW_WRITES)))
        before = server.cpu_seconds()
        server.snapshot()
        add(f"CPU of a save after {FEW_WRITES:,} writes", server.cpu_seconds() - before, "s")
    add("peak anonymous memory of all processes", anonymous.value / MB, "MB")
    add("the same with mapped files", whole.value / MB, "MB")
    add("from kill -9 to the first read", _restart_seconds(server, keys), "s")


def _restart_seconds(server: Server, keys: int) -> float:
    began = time.perf_counter()
    server.kill()
    server.start()
    with Client(server.port) as client:
        if not client.call(b"GET", KEY % 0) or int(client.call(b"DBSIZE")) < keys:
            raise RuntimeError(f"{server.build.name} has lost keys in a restart")
    return time.perf_counter() - began


def overwrites(bench: Bench) -> list[Figure]:
    """Measure disk space and write amplification under uniform overwrites of strings."""
    found = []
    for keys in bench.keys or SIZES[:1]:
        figures = Figures(f"uniform overwrites of {keys:,} keys")
        for build in bench.respkv_builds():
            if build.name != BASELINE:  # it may have no record files
                with running(build, bench.scratch, POLICY, *build.small_cache()) as server:
                    _overwrite(bench, server, keys, figures)
        found += figures.all()
    return found


def _overwrite(bench: Bench, server: Server, keys: int, figures: Figures) -> None:
    add, writes = partial(figures.add, server.build), OVERWRITES_PER_KEY * keys
    send(server.port, in_order([SET], keys))
    send(server.port, at_random(SET, keys, keys, bench.rng))  # until compaction has begun
    server.snapshot()
    with (
        Client(server.port) as client,
        peak_of(partial(_file_bytes, server, (RECORDS,))) as records,
        peak_of(partial(_file_bytes, server, KINDS)) as files,
    ):
        client.call(b"CONFIG", b"RESETSTAT")
        send(server.port, at_random(SET, keys, writes, bench.rng))
        live, written = int(client.info("disk_live_bytes")), int(client.info("disk_written_bytes"))
    add("peak of the record files, per live byte", records.value / live, "×")
    add("the same with the index files", files.value / live, "×")
    add("written beside the WAL, per byte of new records", written / writes / (live / keys), "×")
    add("the same per byte of keys and values", written / writes / len(KEY % 0 + VALUE), "×")
    add("from kill -9 to the first read, without a save", _restart_seconds(server, keys), "s")


def _file_bytes(server: Server, prefixes: tuple[str, ...]) -> int:
    total = 0
    for path in server.directory.iterdir():
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size if path.name.startswith(prefixes) else 0
    return total


def cold_data(bench: Bench) -> list[Figure]:
    """Measure memory, and what other clients wait, while commands need records from the device."""
    found = []
    for keys in bench.keys or [LONG_VALUES]:
        figures = Figures(f"{keys:,} values of 1 KB")
        for build in bench.respkv_builds():
            with running(build, bench.scratch, POLICY, *build.small_cache()) as server:
                _use_cold_data(bench, server, keys, figures)
        found += figures.all()
    return found


def _use_cold_data(bench: Bench, server: Server, keys: int, figures: Figures) -> None:
    add, port = partial(figures.add, server.build), server.port
    write, count = template(b"SET", LONG_VALUE), max(int(keys * COLD_SHARE), 1)
    with peak_of(partial(server.resident_bytes, ["Anon"])) as memory:
        send(port, in_order([write], keys))
        add("peak anonymous memory while filling", memory.value / MB, "MB")
        for name, command in {
            "GET": GET,
            "SET": write,
            "APPEND": template(b"APPEND", b"x"),
        }.items():
            server.snapshot()
            evict_files(server.directory)
            began, read_before = time.perf_counter(), server.device_read_bytes()
            with (
                longest_wait_ms(port, b"PING") as ping,
                longest_wait_ms(port, b"GET", b"started") as cached,
            ):
                send(port, at_random(command, keys, count, bench.rng, COLD_PIPELINE), COLD_CLIENTS)
            add(f"cold {name}", count / (time.perf_counter() - began), "requests/s")
            read = server.device_read_bytes() - read_before
            add(f"read from the device per cold {name}", read / count, "bytes")
            add(f"longest PING beside cold {name}", ping.value, "ms")
            add(f"longest GET of a cached key beside cold {name}", cached.value, "ms")
    add("peak anonymous memory", memory.value / MB, "MB")
