"""Runs KEYS * in a loop under write load, which must cause no election and no long stall.

python -m tests long-replies [--keys 1000000] [--seconds 30] [--writers 32]
    [--partitions 32]

The writers and the KEYS client are separate processes, so neither waits for the other's parsing.
"""

import argparse
import asyncio
import multiprocessing
import re
import tempfile
import time
from dataclasses import dataclass
from multiprocessing.sharedctypes import Synchronized
from pathlib import Path
from typing import Final

import hiredis

from respkv.data.keyspace.slots import slot_of
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.processes.load.cluster_writers import Connection

FILL_PIPELINE: Final = 1_000


@dataclass
class Measurements:
    """The measurements of the writers and the KEYS client."""

    keys: int = 0  # returned by all nodes together in the last round
    rounds: int = 0
    longest_reply_seconds: float = 0.0
    writes: int = 0
    longest_write_seconds: float = 0.0
    elections: int = 0


def _leader_ports(local_cluster: LocalCluster) -> list[int]:
    """Return the leader's port for each slot."""
    ports = [0] * 16384
    for first, last, leader in local_cluster.nodes[0].led_slots():
        ports[first : last + 1] = [leader] * (last - first + 1)
    return ports


async def _fill(ports: list[int], count: int) -> None:
    shares: dict[int, list[bytes]] = {}
    for number in range(count):
        key = b"key:%d" % number
        shares.setdefault(ports[slot_of(key)], []).append(key)

    async def fill(port: int, keys: list[bytes]) -> None:
        connection = await Connection.open(port)
        for start in range(0, len(keys), FILL_PIPELINE):
            some = keys[start : start + FILL_PIPELINE]
            replies = await connection.call(*[[b"SET", key, b"v"] for key in some])
            if replies != [b"OK"] * len(some):
                raise RuntimeError(f"filling: {replies[0]}")
        connection.close()

    await asyncio.gather(*[fill(port, keys) for port, keys in shares.items()])


async def _write(ports: list[int], measured: Measurements, writers: int, until: float) -> None:
    async def write(number: int) -> None:
        connections = {port: await Connection.open(port) for port in set(ports)}
        serial = 0
        while time.monotonic() < until or not measured.writes:
            serial += 1
            key = b"key:%d" % (number * 1_000 + serial % 1_000)
            begun = time.monotonic()
            (reply,) = await connections[ports[slot_of(key)]].call([b"SET", key, b"v"])
            if isinstance(reply, hiredis.ReplyError) and str(reply).startswith("MOVED "):
                ports[slot_of(key)] = int(str(reply).rpartition(":")[2])
                continue
            if reply != b"OK":
                raise RuntimeError(f"writing: {reply}")
            measured.writes += 1
            seconds = time.monotonic() - begun
            measured.longest_write_seconds = max(measured.longest_write_seconds, seconds)

    await asyncio.gather(*[write(number) for number in range(writers)])


def _run_reader(
    nodes: list[int], until: float, figures: Synchronized[float], command: list[bytes]
) -> None:
    """Run the KEYS client; store (keys of the last round, rounds, longest reply) in `figures`."""

    async def read() -> None:
        connections = [await Connection.open(port) for port in nodes]
        while time.monotonic() < until or not figures[1]:  # type: ignore[index]
            found = 0
            for connection in connections:
                begun = time.monotonic()
                (reply,) = await connection.call(command)
                found += len(reply)
                figures[2] = max(figures[2], time.monotonic() - begun)  # type: ignore[index]
            figures[0] = found  # type: ignore[index]
            figures[1] += 1  # type: ignore[index]

    asyncio.run(read())


def _elections(nodes: list[LocalNode]) -> int:
    texts = [node.call("INFO", "respkv").decode() for node in nodes]
    return sum(
        int(count) for text in texts for count in re.findall(r"elections_started:(\d+)", text)
    )


def ask_while_writing(
    directory: Path, keys: int, seconds: float, writers: int, *options: str
) -> Measurements:
    """Fill three nodes, then run the writers and the KEYS client for `seconds`."""
    measured = Measurements()
    with LocalCluster(directory, *options, default_timeout=True) as local_cluster:
        ports = _leader_ports(local_cluster)
        asyncio.run(_fill(ports, keys))
        elections = _elections(local_cluster.nodes)
        until = time.monotonic() + seconds
        forking = multiprocessing.get_context("fork")  # a new process would import compiled code
        figures = forking.Array("d", 3)
        nodes = [node.port for node in local_cluster.nodes]
        reader = forking.Process(
            target=_run_reader, args=(nodes, until, figures, [b"KEYS", b"*"]), daemon=True
        )
        reader.start()
        asyncio.run(_write(ports, measured, writers, until))
        reader.join()
        measured.elections = _elections(local_cluster.nodes) - elections
        measured.keys, measured.rounds = int(figures[0]), int(figures[1])
        measured.longest_reply_seconds = figures[2]
    return measured


def main() -> int:
    """Run and print the measurements; return 1 if there was an election."""
    parser = argparse.ArgumentParser(description="KEYS * in a loop, under load.")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--seconds", type=float, default=30)
    parser.add_argument("--writers", type=int, default=32)
    parser.add_argument("--partitions", type=int, default=32)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        measured = ask_while_writing(
            Path(directory),
            arguments.keys,
            arguments.seconds,
            arguments.writers,
            "--cluster-partitions",
            str(arguments.partitions),
        )
    print(
        f"{measured.keys} keys in each of {measured.rounds} rounds, "
        f"longest reply {measured.longest_reply_seconds * 1000:.0f} ms; "
        f"{measured.writes} writes, longest {measured.longest_write_seconds * 1000:.0f} ms; "
        f"{measured.elections} elections"
    )
    return 1 if measured.elections else 0
