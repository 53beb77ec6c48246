"""The share of a node's CPU that snapshots take under steady writes to a fixed set of keys.

A cycle consists of the writes that make a snapshot due, and that snapshot. Its log has up to 1 GiB,
so only a sample of the writes is sent, followed by SAVE. The CPU of the writes and of their replay,
which the server logs, is scaled to the node's threshold. Loading and writing the data is measured in
full. All processes of the node count.
"""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.driver import DriverProcess
from bench.harness.loads import compiled_load
from bench.harness.processes import START_SECONDS, Build, MeasuredProcess, running
from bench.harness.three_nodes import RespkvNodes, cluster_directory, even_tags, running_nodes
from bench.report import BASELINE, Figure

KEYS = 1_000_000
SAMPLE_BYTES = 32 << 20  # of log
CLIENTS = 32
PIPELINES = (1, 16)
POLICY = "everysec"  # of the standalone server; cluster nodes sync every write
ONLY_SAVE = ("--snapshot-log-bytes", "1000gb")
STANDALONE, CLUSTER = "standalone", "3 nodes with 16 partitions"
_REPLAY = re.compile(r"of which ([\d.]+) s to replay the log")


@dataclass
class _Target:
    """The node that is measured, and the arguments that spread the load over its cluster."""

    process: MeasuredProcess
    port: int
    endpoints: list[str]
    command_line: str


def snapshot_cost(bench: Bench, keys: int = KEYS, rounds: int = 0) -> list[Figure]:
    """Measure a standalone server and a cluster node, with and without pipelining."""
    return [
        figure
        for mode in (STANDALONE, CLUSTER)
        for figure in measure_mode(bench, mode, keys, rounds or bench.rounds)
    ]


def large_snapshot_cost(bench: Bench) -> list[Figure]:
    """Measure the same with ten times the keys. One round, as it takes minutes."""
    return snapshot_cost(bench, 10 * KEYS, 1)


def measure_mode(bench: Bench, mode: str, keys: int, rounds: int) -> list[Figure]:
    """Return the snapshots' share of the CPU, and their CPU per write, for each pipeline depth."""
    names = [f"snapshots of {keys:,} keys, SET -P {depth}, {mode}" for depth in PIPELINES]
    shares = [Figure(name, "% of the node's CPU") for name in names]
    costs = [Figure(f"{name}: CPU per SET", "µs") for name in names]
    program = compiled_load(bench.scratch)
    for build in bench.respkv_builds():
        if build.name == BASELINE:  # an older version may not log its replay time
            continue
        with _started(bench, build, mode) as target, Client(target.port, START_SECONDS) as client:
            _drive([program, "fill", "8", "128", "0", str(keys), "1", *target.endpoints])
            client.call(b"SAVE")
            for number in range(rounds):
                for depth, share, cost in zip(PIPELINES, shares, costs, strict=True):
                    load = [CLIENTS, depth, bench.seconds / 4, keys]
                    writes_us, fixed_us, replay_us = _cycle(
                        bench, target, client, [program, "set", *map(str, load)]
                    )
                    bench.say(
                        f"{share.name}, {build.name}, round {number + 1}: µs per SET: "
                        f"{writes_us:.2f} to serve, {replay_us:.2f} to replay, "
                        f"{fixed_us:.2f} to load and write the data"
                    )
                    snapshot_us = fixed_us + replay_us
                    share.add(build.name, 100 * snapshot_us / (snapshot_us + writes_us))
                    cost.add(build.name, snapshot_us)
                    share.commands[build.name] = target.command_line
    return [*shares, *costs]


@contextmanager
def _started(bench: Bench, build: Build, mode: str) -> Iterator[_Target]:
    if mode == STANDALONE:
        with running(build, bench.scratch, POLICY, *ONLY_SAVE) as server:
            endpoint = f"{server.port}:{','.join(even_tags())}"
            yield _Target(server, server.port, [endpoint], build.command_line(POLICY, *ONLY_SAVE))
        return
    with cluster_directory(bench.scratch) as home:
        nodes = RespkvNodes(build, home, "--cluster-partitions", "16", *ONLY_SAVE)
        with running_nodes(nodes):
            first = nodes.nodes[0]
            yield _Target(first, first.port, nodes.endpoints(), nodes.command_line())


def _cycle(
    bench: Bench, target: _Target, client: Client, load: list[str]
) -> tuple[float, float, float]:
    """Return the CPU per write in µs: to serve it, to load and write the data, and to replay it."""
    client.call(b"CONFIG", b"SET", b"snapshot-log-bytes", b"auto")
    due_at_bytes = int(client.info("respkv_snapshot_log_bytes"))
    client.call(b"CONFIG", b"SET", b"snapshot-log-bytes", ONLY_SAVE[1].encode())
    held_bytes = int(client.info("aof_current_size"))
    writes = sample_bytes = 0
    before_writes = target.process.cpu_seconds()
    while sample_bytes < SAMPLE_BYTES:
        writes += _drive([*load, str(bench.rng.randrange(1 << 30)), *target.endpoints])
        sample_bytes = int(client.info("aof_current_size")) - held_bytes
    before_save = target.process.cpu_seconds()
    client.call(b"SAVE")
    save_seconds = target.process.cpu_seconds() - before_save
    replay_seconds = float(_REPLAY.findall(target.process.log.read_text())[-1])
    writes_per_cycle = writes * due_at_bytes / sample_bytes
    return (
        (before_save - before_writes) / writes * 1e6,
        (save_seconds - replay_seconds) / writes_per_cycle * 1e6,
        replay_seconds / writes * 1e6,
    )


def _drive(command: list[str]) -> int:
    """Run the load generator, and return the number of writes."""
    text, _ = DriverProcess(command).end()
    found = json.loads(text.splitlines()[-1])
    if found["refused"]:
        raise RuntimeError(f"writes were refused: {text}")
    return int(found["requests"])


SNAPSHOT_COST = {"snapshot-cost": snapshot_cost, "large-snapshot-cost": large_snapshot_cost}
