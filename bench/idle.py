"""The scenario `idle`: the CPU usage of clusters without clients."""

import time

from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.harness.three_nodes import RespkvNodes, cluster_directory, running_nodes
from bench.report import Figure

IDLE_SECONDS = 30


def idle(bench: Bench) -> list[Figure]:
    """Measure the CPU usage of the busiest node in an idle cluster."""
    return [
        _idle(bench, 3, "default partitions"),
        _idle(bench, 5, "64 partitions", "--cluster-partitions", "64"),
    ]


def _idle(bench: Bench, count: int, label: str, *more: str) -> Figure:
    name = f"the busiest of {count} idle nodes, {label}"
    figure = Figure(name, "% of a core")

    def measure(build: Build) -> None:
        with cluster_directory(bench.scratch) as home:
            nodes = RespkvNodes(build, home, *more, count=count)
            with running_nodes(nodes):
                before = [node.cpu_seconds() for node in nodes.nodes]
                began = time.monotonic()
                time.sleep(IDLE_SECONDS)
                after = [node.cpu_seconds() for node in nodes.nodes]
                elapsed = time.monotonic() - began
        spent = [(last - first) / elapsed for first, last in zip(before, after, strict=True)]
        figure.add(build.name, 100 * max(spent))
        figure.commands[build.name] = nodes.command_line()
        bench.say(f"idle, {build.name}: {', '.join(f'{share:.1%}' for share in spent)}")

    for build in bench.respkv_builds():
        measure(build)
    return figure
