"""Three-node benchmarks with fsync on every write: respkv, etcd, and Redis and Valkey with WAIT.

respkv runs in cluster mode and in replicated mode. Redis and Valkey have a primary and two replicas.
"""

from collections.abc import Callable
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.loads import (
    Load,
    compiled_load,
    drive_etcd,
    drive_resp,
    etcd_command,
    load_command_line,
)
from bench.harness.processes import Build
from bench.harness.redis_nodes import RedisNodes
from bench.harness.three_nodes import (
    EtcdNodes,
    ReplicatedNodes,
    RespkvNodes,
    RespNodes,
    cluster_directory,
    running_nodes,
)
from bench.report import ETCD, Figure

PIPELINE = 16


def _plans(nodes: str) -> list[tuple[Figure, Load]]:
    plans = []
    for clients in (1, 32, 128):
        name = f"SET, {nodes}, {clients} client{'s' * (clients > 1)}"
        plans.append((Figure(name, "requests/s"), Load("set", clients)))
    return plans


def cluster(bench: Bench) -> list[Figure]:
    """Measure SETs of 64 bytes on each kind of cluster."""
    program = compiled_load(bench.scratch)
    plans, replicated_plans = _plans("3 nodes"), _plans("3 nodes, one server")
    for number in range(bench.rounds):
        bench.say(f"three nodes, round {number + 1} of {bench.rounds}")
        if bench.etcd is not None:
            _measure_etcd(bench, bench.etcd, replicated_plans)
        for build in bench.builds_of_round(number):
            unsharded = RedisNodes if build.is_redis else ReplicatedNodes
            _measure_resp(bench, program, build, unsharded, replicated_plans, number)
            if not build.is_redis:
                _measure_resp(bench, program, build, RespkvNodes, plans, number)
    return [figure for figure, _ in plans + replicated_plans]


def _measure_resp(
    bench: Bench,
    program: str,
    build: Build,
    kind: Callable[[Build, Path], RespNodes],
    plans: list[tuple[Figure, Load]],
    seed: int,
) -> None:
    """Run the plans on a RESP cluster."""
    with cluster_directory(bench.scratch) as home:
        nodes = kind(build, home)
        with running_nodes(nodes):
            drive_resp(program, nodes, Load("fill", 8, PIPELINE), 0, seed)
            for figure, load in plans:
                run = drive_resp(program, nodes, load, bench.seconds, seed)
                figure.add_run(build.name, run, "rps")
                figure.commands[build.name] = nodes.command_line()
                figure.commands[f"driver of {build.name}"] = load_command_line(load, build.is_redis)


def _measure_etcd(bench: Bench, program: str, plans: list[tuple[Figure, Load]]) -> None:
    """Run the plans on etcd."""
    with cluster_directory(bench.scratch) as home:
        nodes = EtcdNodes(program, home)
        with running_nodes(nodes):
            for figure, load in plans:
                run = drive_etcd(nodes, load, bench.seconds, home)
                figure.add_run(ETCD, run, "rps")
                figure.commands[ETCD] = nodes.command_line()
                argv = etcd_command("BODY", load.clients, 0, "URL", "Put")
                figure.commands["driver of etcd"] = " ".join(argv)
