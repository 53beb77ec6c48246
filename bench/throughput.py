"""The scenarios `throughput` and `throughput-follower`: the tests of redis-benchmark."""

from dataclasses import dataclass
from typing import NamedTuple

from bench.harness.bench import Bench
from bench.harness.driver import Driven, drive, driver_command_line
from bench.harness.processes import Build, running
from bench.harness.three_nodes import ReplicatedNodes, cluster_directory, running_nodes
from bench.report import Figure

POLICY = "always"
FOLLOWER = "at a follower"
FOLLOWER_SHARE = 4  # three nodes share the cores, so the long tests send this many times less
LONG_REQUESTS = 100_000


class Row(NamedTuple):
    """A test of redis-benchmark, or a command if it has `arguments`."""

    test: str
    pipeline: int
    requests: int
    arguments: str = ""


# A read or a pop follows the write that fills its keys, and never empties them.
ROWS = [
    Row("set", 1, 200_000),
    Row("get", 1, 200_000),
    Row("set", 16, 1_000_000),
    Row("get", 16, 1_000_000),
    Row("mset", 16, 100_000),
    Row("incr", 16, 600_000),
    Row("lpush", 16, 600_000),
    Row("lpop", 16, 400_000),
    Row("hset", 16, 600_000),
    Row("sadd", 16, 600_000),
    Row("spop", 16, 60_000),
    Row("zadd", 16, 600_000),
    Row("zincrby", 16, 300_000, "myzset 5 element:__rand_int__"),
    Row("zrevrank", 16, 400_000, "myzset element:__rand_int__"),
    Row("zpopmin", 16, 60_000),
]


@dataclass
class _Follower:
    port: int
    nodes: ReplicatedNodes

    def cpu_seconds(self) -> float:
        return self.nodes.cpu_seconds()


def _figures(setting: str) -> dict[Row, Figure]:
    return {
        row: Figure(f"{row.test.upper()} -P {row.pipeline}, {setting}", "requests/s")
        for row in ROWS
    }


def _run_rows(
    figures: dict[Row, Figure], build: Build, server: Driven, started_by: str, share: int = 1
) -> None:
    for row, figure in figures.items():
        options = ["-c", "50", "-d", "64", "-r", "100000", "-P", str(row.pipeline)]
        test = [row.test, *row.arguments.split()] if row.arguments else ["-t", row.test]
        requests = row.requests // share if row.requests >= LONG_REQUESTS else row.requests
        figure.add_run(build.name, drive(server, options, requests, *test), "rps")
        figure.commands[build.name] = started_by
        figure.commands["driver"] = driver_command_line([*options, "-n", str(requests), *test])


def throughput(bench: Bench) -> list[Figure]:
    """Measure a standalone server."""
    figures = _figures(POLICY)

    def measure(build: Build) -> None:
        with running(build, bench.scratch, POLICY) as server:
            _run_rows(figures, build, server, build.command_line(POLICY))

    bench.run_rounds("throughput", measure)
    return list(figures.values())


def follower_throughput(bench: Bench) -> list[Figure]:
    """Measure a follower of three nodes. The CPU time is that of all three."""
    figures = _figures(FOLLOWER)

    def measure(build: Build) -> None:
        if build.is_redis:  # its replicas take no writes
            return
        with cluster_directory(bench.scratch) as home:
            nodes = ReplicatedNodes(build, home)
            with running_nodes(nodes):
                follower = _Follower(nodes.leader_and_followers()[1][0].port, nodes)
                _run_rows(figures, build, follower, nodes.command_line(), FOLLOWER_SHARE)

    bench.run_rounds("throughput at a follower", measure)
    return list(figures.values())
