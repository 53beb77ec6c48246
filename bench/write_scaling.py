"""How the write rate grows with the number of nodes, derived from the CPU time of the busiest one.

One machine cannot give each of nine nodes a core, so the rates are derived and not measured: a node
with a core to itself is saturated at one CPU-second per second, and the busiest node limits the
cluster. A node's time includes its helper processes.
"""

from itertools import chain

from bench.harness.bench import Bench
from bench.harness.loads import Load, compiled_load, drive_resp, load_command_line
from bench.harness.processes import Build
from bench.harness.three_nodes import RespkvNodes, cluster_directory, running_nodes
from bench.replicated import ReplicatedNodes
from bench.report import Figure
from respkv.system import system

NODE_COUNTS = (3, 5, 9)
CLIENTS_PER_NODE = 16
PIPELINES = (1, 16)  # without a pipeline, the cost of a write is mostly that of its messages
TAGS = 192  # a multiple of 16, 32 and 64, the numbers of partitions
FILL = Load("fill", 8, 16)
OPEN_FILES = 4096  # each client of the load generator connects to every node


class _Case:
    """The two figures of one deployment under one load."""

    def __init__(self, deployment: str, busiest: str, node_count: int, pipeline: int) -> None:
        self.load = Load("set", CLIENTS_PER_NODE * node_count, pipeline)
        name = f"{deployment}, {self.load.clients} clients -P {pipeline}"
        self.cpu = Figure(f"CPU per SET on {busiest}, {name}", "µs")
        self.rate = Figure(f"derived SET rate with a core for each node, {name}", "SETs/s")

    def measure(self, bench: Bench, build: Build, nodes: RespkvNodes, program: str) -> None:
        """Run the load, and record the CPU time of the node that used the most."""
        before = [node.cpu_seconds() for node in nodes.nodes]
        duration, seed = bench.seconds / len(PIPELINES), bench.rng.randrange(1 << 16)
        run = drive_resp(program, nodes, self.load, duration, seed)
        seconds = max(node.cpu_seconds() - at for node, at in zip(nodes.nodes, before, strict=True))
        self.cpu.add(build.name, seconds / run.requests * 1e6)
        self.cpu.add_cpu(build.name, run)
        self.rate.add(build.name, run.requests / seconds)
        self.cpu.commands[build.name] = nodes.command_line()
        self.cpu.commands[f"driver of {build.name}"] = load_command_line(self.load, False)


def write_scaling(bench: Bench) -> list[Figure]:
    """Measure clusters of 3, 5 and 9 nodes, and three replicated nodes under the same clients."""
    program = compiled_load(bench.scratch)
    system.allow_files(OPEN_FILES)
    sharded = {
        count: [
            _Case(f"cluster of {count} nodes", "the busiest node", count, pipeline)
            for pipeline in PIPELINES
        ]
        for count in NODE_COUNTS
    }
    replicated = [
        _Case("3 replicated nodes", "the leader", count, pipeline)
        for count in NODE_COUNTS
        for pipeline in PIPELINES
    ]

    def run(build: Build, nodes: RespkvNodes, cases: list[_Case]) -> None:
        nodes.tag_count = TAGS
        with running_nodes(nodes):
            drive_resp(program, nodes, FILL, 0, 0)
            for case in cases:
                case.measure(bench, build, nodes, program)

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        with cluster_directory(bench.scratch) as home:
            run(build, ReplicatedNodes(build, home), replicated)
        for count, cases in sharded.items():
            with cluster_directory(bench.scratch) as home:
                run(build, RespkvNodes(build, home, count=count), cases)

    bench.run_rounds("write scaling", measure)
    measured = chain(*sharded.values(), replicated)
    return [figure for case in measured for figure in (case.cpu, case.rate)]
