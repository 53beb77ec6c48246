"""Counts a standalone server's instructions with Valgrind, which shows changes that timing cannot."""

import re
import shutil
import signal
import subprocess
from collections.abc import Collection, Iterator
from pathlib import Path

from bench.cpu.deployment import Deployment
from bench.cpu.traffic import traffic_of
from bench.harness.bench import Bench
from bench.harness.compiler import compiled_program
from bench.harness.one_node import OneNode
from bench.harness.processes import Build
from bench.harness.three_nodes import cluster_directory, running_nodes
from bench.report import Figure

FROZEN_CLOCK = Path(__file__).with_name("frozen_clock.c")
WARM_UP_UNITS = 100
UNITS = 500


def instructions(bench: Bench, workloads: Collection[str]) -> list[Figure]:
    """Return the instructions in user mode for one unit of each workload."""
    if not shutil.which("valgrind"):
        raise SystemExit("counting instructions needs Valgrind: apt-get install valgrind")
    figures = {
        name: Figure(f"a request of one client: {name}", "instructions") for name in workloads
    }
    for build in bench.builds:
        for name, count in _count(bench, build, workloads):
            figures[name].add(build.name, count)
    return list(figures.values())


def _count(bench: Bench, build: Build, workloads: Collection[str]) -> Iterator[tuple[str, float]]:
    library = compiled_program(FROZEN_CLOCK, bench.scratch, "-shared", "-fPIC", "-ldl")
    with cluster_directory(bench.scratch) as home:
        nodes, profile = OneNode(build, home), bench.scratch / f"{build.name}.callgrind"
        [node] = nodes.nodes
        node.argv[:0] = [
            *("env", f"LD_PRELOAD={library}", "PYTHONHASHSEED=1", "valgrind", "--tool=callgrind"),
            *("--instr-atstart=no", f"--callgrind-out-file={profile}"),
        ]

        def control(*words: str) -> None:
            command = ["vgdb", f"--pid={node.process.pid}", *words]
            subprocess.run(command, capture_output=True, check=True)

        with running_nodes(nodes):
            deployment = Deployment(build, nodes)
            node.process.send_signal(signal.SIGWINCH)
            node.cpu_seconds_when_idle()
            control("instrumentation", "on")
            for number, name in enumerate(workloads, 1):
                traffic = traffic_of(name, 1)
                with deployment.serving(traffic):
                    deployment.send(traffic.steps(1, WARM_UP_UNITS))
                    steps = traffic.steps(1, UNITS)
                    control("zero")
                    deployment.send(steps)
                    control("dump")
                [total] = re.findall(r"\ntotals: (\d+)", Path(f"{profile}.{number}").read_text())
                yield name, int(total) / UNITS
