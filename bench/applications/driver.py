"""Runs the load generator (replay.c) on a deployment, and counts the CPU time and the snapshots."""

import json
import struct
import subprocess
import time
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import NamedTuple

from bench.applications.units import Prepared
from bench.applications.workloads import Unit
from bench.harness.client import Client
from bench.harness.compiler import compiled_program
from bench.harness.driver import Run
from bench.harness.processes import die_with_parent
from bench.harness.three_nodes import RespNodes
from respkv.data.wire.run import encode_command

SOURCE = Path(__file__).with_name("replay.c")
WARM_UP_SHARE = 0.2  # of the measured time
WARM_UP_SECONDS_MAX = 2
POLL_SECONDS = 0.25
RESPKV_THRESHOLD = b"snapshot-log-bytes", 128 << 20
PEER_THRESHOLD = b"auto-aof-rewrite-min-size", 64 << 20

Watch = Callable[[], AbstractContextManager[None]]


class Measurement(NamedTuple):
    """The result of one run. Its requests are units."""

    run: Run
    snapshots: float  # per node; for Redis and Valkey, rewrites of the AOF
    busiest_cpu_us: float  # for a unit, of the node that took the most


class OpenLoop(NamedTuple):
    """Units are due at random times, whether or not earlier ones are answered; see replay.c."""

    rate: float  # of all streams together
    streams: int
    seed: int
    path: Path  # for the latencies

    def options(self) -> list[str]:
        """Return the load generator's options."""
        return [f"-r{self.rate}", f"-n{self.streams}", f"-s{self.seed}", f"-o{self.path}"]

    def latencies(self) -> list[list[float]]:
        """Return each stream's latencies in the last run, in ms."""
        found: list[list[float]] = [[] for _ in range(self.streams)]
        for stream, latency in struct.iter_unpack("If", self.path.read_bytes()):
            found[stream].append(latency)
        return found


def replay(
    nodes: RespNodes,
    prepared: Prepared,
    seconds: float,
    until_snapshot: bool = False,
    *,
    open_loop: OpenLoop | None = None,
    watch: Watch = nullcontext,
) -> Measurement:
    """Send a workload as `run_units` does, and delete its data afterwards."""
    measurement = run_units(
        nodes, prepared, seconds, until_snapshot, open_loop=open_loop, watch=watch
    )
    flush(nodes)
    return measurement


def run_units(
    nodes: RespNodes,
    prepared: Prepared,
    seconds: float,
    until_snapshot: bool = False,
    *,
    open_loop: OpenLoop | None = None,
    watch: Watch = nullcontext,
) -> Measurement:
    """Send a workload for `seconds`, after a warm-up.

    With `until_snapshot`, the run ends as soon as the nodes have completed one snapshot each, on
    average. A snapshot that is under way at the end is awaited, and its CPU time counts.
    The context of `watch` spans the measured time.

    Raises:
        RuntimeError: a server replied with an error.
    """
    leaders = nodes.slot_leaders()
    while not leaders:
        nodes.wait_ready()
        leaders = nodes.slot_leaders()
    ports = [node.port for node in nodes.nodes]
    send_to_all(ports, prepared.server_setup)
    command = [
        compiled_program(SOURCE, prepared.path.parent),
        *(f"-z{address}" for address in nodes.zone_addresses()),
        *(open_loop.options() if open_loop else ()),
        str(prepared.path),
        str(min(seconds * WARM_UP_SHARE, WARM_UP_SECONDS_MAX)),
        str(seconds),
        str(int(nodes.needs_wait)),
        str(len(prepared.client_setup)),
        b"".join(map(encode_command, prepared.client_setup)).decode(),
        *(
            f"{port}:{slot}"
            for slot, port in enumerate(leaders)
            if leaders[slot + 1 : slot + 2] != [port]
        ),
    ]
    with subprocess.Popen(
        command,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        preexec_fn=die_with_parent,
    ) as driver:
        measurement = _measure(driver, nodes, until_snapshot, watch)
    send_to_all(ports, prepared.server_cleanup)
    return measurement


def flush(nodes: RespNodes) -> None:
    """Delete all keys."""
    send_to_all(set(nodes.slot_leaders()), [[b"FLUSHALL", b"SYNC"]])


def scale_snapshot_threshold(nodes: RespNodes, is_redis: bool, share: float) -> None:
    """Make the nodes take a snapshot after a share of RESPKV_THRESHOLD or PEER_THRESHOLD."""
    option, size = PEER_THRESHOLD if is_redis else RESPKV_THRESHOLD
    send_to_all(
        [node.port for node in nodes.nodes], [[b"CONFIG", b"SET", option, b"%d" % (size * share)]]
    )


def _measure(
    driver: subprocess.Popen[str], nodes: RespNodes, until_snapshot: bool, watch: Watch
) -> Measurement:
    assert driver.stdin is not None
    assert driver.stdout is not None
    if (line := driver.stdout.readline()) != "ready\n":
        raise RuntimeError(f"{nodes.command_line()}: {line}")
    snapshots_before = await_snapshots(nodes)
    cpu_before = {node: node.cpu_seconds() for node in nodes.nodes}
    with watch():
        print(file=driver.stdin, flush=True)
        while until_snapshot and driver.poll() is None:
            time.sleep(POLL_SECONDS)
            counted, busy = _snapshots(nodes)
            # Redis counts a rewrite when it begins.
            if counted - busy - snapshots_before >= len(nodes.nodes):
                driver.stdin.close()
                break
        text = driver.stdout.read()
        if driver.wait():
            raise RuntimeError(f"{nodes.command_line()}: {text}")
    snapshots = await_snapshots(nodes) - snapshots_before
    cpu = [node.cpu_seconds() - before for node, before in cpu_before.items()]
    found = json.loads(text)
    figures = {f"{name}_latency_ms": found[f"{name}_ms"] for name in ("p50", "p99", "max")}
    figures["rps"] = found["requests"] / found["seconds"]
    run = Run(figures, found["seconds"], found["cpu_seconds"], sum(cpu), found["requests"])
    return Measurement(
        run, snapshots / len(nodes.nodes), 1e6 * max(cpu) / max(found["requests"], 1)
    )


def send_to_all(ports: Iterable[int], commands: Unit) -> None:
    """Send the commands to each port."""
    for port in ports if commands else ():
        with Client(port) as client:
            for argv in commands:
                client.call(*argv)


def _snapshots(nodes: RespNodes) -> tuple[int, int]:
    """Return the number of snapshots of all nodes, and of the nodes that are busy with one."""
    total = busy = 0
    for node in nodes.nodes:
        with Client(node.port) as client:
            lines = client.call(b"INFO", b"persistence").decode().splitlines()
        fields = dict(line.split(":", 1) for line in lines if ":" in line)
        busy += fields["aof_rewrite_in_progress"] != "0" or fields["aof_rewrite_scheduled"] != "0"
        total += int(fields["aof_rewrites"])
    return total, busy


def await_snapshots(nodes: RespNodes) -> int:
    """Return the number of snapshots of all nodes, once none is under way."""
    while True:
        total, busy = _snapshots(nodes)
        if not busy:
            return total
        time.sleep(POLL_SECONDS)
