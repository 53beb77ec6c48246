"""The application workloads on one node, in replicated mode and in cluster mode."""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench.applications.driver import Measurement, flush, replay, scale_snapshot_threshold
from bench.applications.recording.recorder import PROGRAMS, recording_of
from bench.applications.units import Prepared, prepare_recorded, prepare_synthetic
from bench.applications.workloads import WORKLOADS
from bench.harness import delays
from bench.harness.bench import Bench
from bench.harness.one_node import OneNode
from bench.harness.processes import Build
from bench.harness.redis_nodes import RedisClusterNodes, RedisNodes
from bench.harness.three_nodes import (
    ReplicatedNodes,
    RespkvNodes,
    RespNodes,
    cluster_directory,
    running_nodes,
)
from bench.report import Figure

WORKLOAD_NAMES = [*(workload.name for workload in WORKLOADS), *PROGRAMS]
# Longer runs get new servers, so that no snapshot is caused by the previous workload's log.
SHARED_SERVERS_SECONDS_MAX = 5
ATTEMPTS = 3
LEADER_CHANGED = ("-MOVED", "-TRYAGAIN", "-CLUSTERDOWN")


@dataclass(frozen=True)
class Mode:
    """A deployment of respkv, the peers' equivalent, and the load on both."""

    name: str
    respkv: Callable[[Build, Path], RespNodes]
    peer: Callable[[Build, Path], RespNodes]
    connections: int

    def label(self, workload: str) -> str:
        """Return the name of a rate figure, with which the names of the others end."""
        return f"{workload}, {self.name}, {self.connections} clients"


STANDALONE = Mode("standalone", OneNode, OneNode, 20)
REPLICATED = Mode("replicated", ReplicatedNodes, RedisNodes, 128)
CLUSTER = Mode("cluster", RespkvNodes, RedisClusterNodes, 128)


class _Plan:
    """One workload and its figures."""

    def __init__(self, mode: Mode, name: str, scratch: Path) -> None:
        label, clients = mode.label(name), mode.connections
        self.rate = Figure(label, "units/s")
        self.cpu = Figure(f"CPU per unit: {label}", "µs")
        self.leader_cpu = Figure(f"the leader's CPU per unit: {label}", "µs")
        self.snapshots = Figure(f"snapshots per node and run: {label}", "")
        self.latency = Figure(f"median latency of a unit: {label}", "ms")
        self.prepared: Prepared
        if name in PROGRAMS:
            recording = recording_of(name)
            self.prepared = prepare_recorded(recording, scratch, clients)
            self.rate.commands["recording"] = f"# {recording.summary()}"
        else:
            [workload] = [each for each in WORKLOADS if each.name == name]
            self.prepared = prepare_synthetic(workload, scratch, clients, mode is CLUSTER)

    def add(self, build: Build, nodes: RespNodes, measurement: Measurement) -> None:
        self.rate.add_run(build.name, measurement.run, "rps")
        self.cpu.add(build.name, measurement.run.server_cpu_us)
        self.leader_cpu.add(build.name, measurement.busiest_cpu_us)
        self.snapshots.add(build.name, measurement.snapshots)
        self.rate.commands[build.name] = nodes.command_line()
        if delays.active():
            self.latency.add(build.name, measurement.run.p50_ms)
            self.rate.commands[f"clients of {build.name}"] = nodes.describe_clients()


def applications(mode: Mode, bench: Bench) -> list[Figure]:
    """Measure the rate, the CPU time of all server processes, and the snapshots of each workload."""
    bench.say(f"applications, {mode.name}: preparing the units")
    try:
        plans = [_Plan(mode, name, bench.scratch) for name in bench.workloads or WORKLOAD_NAMES]
    except RuntimeError as error:  # a program could not be recorded
        raise SystemExit(str(error)) from error
    is_long = bench.until_snapshot or bench.seconds > SHARED_SERVERS_SECONDS_MAX
    for number in range(bench.rounds):
        bench.say(f"applications, {mode.name}, round {number + 1} of {bench.rounds}")
        for group in [[plan] for plan in plans] if is_long else [plans]:
            _take_turns(bench, mode, bench.builds_of_round(number), group)
    return [
        *(plan.cpu for plan in plans),
        *(plan.leader_cpu for plan in plans if mode is REPLICATED),
        *(plan.rate for plan in plans),
        *(plan.latency for plan in plans if plan.latency.rounds),
        *(plan.snapshots for plan in plans),
    ]


def _take_turns(bench: Bench, mode: Mode, builds: list[Build], plans: list[_Plan]) -> None:
    """Start all builds, so that the runs of one workload directly follow each other."""
    with contextlib.ExitStack() as stack:
        deployments = {}
        for build in builds:
            home = stack.enter_context(cluster_directory(bench.scratch))
            deployments[build] = (mode.peer if build.is_redis else mode.respkv)(build, home)
            stack.enter_context(running_nodes(deployments[build]))
            if bench.log_share != 1:
                scale_snapshot_threshold(deployments[build], build.is_redis, bench.log_share)
        for plan in plans:
            for build, nodes in deployments.items():
                plan.add(build, nodes, _measure(bench, build, nodes, plan))


def _measure(bench: Bench, build: Build, nodes: RespNodes, plan: _Plan) -> Measurement:
    """Run a plan; repeat it if a leader changes, as one can on a busy machine."""
    seconds = bench.minutes * 60 if bench.until_snapshot else bench.seconds
    for _ in range(ATTEMPTS):
        try:
            return replay(nodes, plan.prepared, seconds, bench.until_snapshot)
        except RuntimeError as error:
            if not any(word in str(error) for word in LEADER_CHANGED):
                raise RuntimeError(f"{plan.rate.name}, {build.name}: {error}") from error
            bench.say(f"{plan.rate.name}: repeating the run after {str(error).strip()}")
            nodes.wait_ready()
            flush(nodes)
    raise RuntimeError(f"{plan.rate.name}, {build.name}: no stable leaders in {ATTEMPTS} attempts")


APPLICATIONS: dict[str, Callable[[Bench], list[Figure]]] = {
    "applications": partial(applications, STANDALONE),
    "applications-replicated": partial(applications, REPLICATED),
    "applications-cluster": partial(applications, CLUSTER),
}
