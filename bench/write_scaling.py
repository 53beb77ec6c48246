"""Write capacity of three replicated nodes and of clusters, from the busiest node's CPU time.

A write is cheaper the more writes share a turn of the event loop. On shared cores the kernel would
decide that, and give nine nodes tiny batches. So the nodes are suspended, and take *steps*: clients
send a fixed number of requests, and then each node runs alone until it sleeps. All deployments take
their steps alternately, and the cost of steps without requests is subtracted.

Left out: the disk (the data is in /dev/shm), the network, checkpoints, timers, and any gain from
larger turns. The results are ratios of CPU time, not measured rates.
"""

import itertools
import random
import select
import statistics
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build
from bench.harness.three_nodes import ReplicatedNodes, RespkvNodes, cluster_directory, running_nodes
from bench.report import Figure
from respkv.base.system import system
from respkv.data.keyspace.slots import slot_of
from respkv.data.wire.run import encode_command

REPLICATED, THREE, NINE = "3 replicated nodes", "3 cluster nodes", "9 cluster nodes"
RATIOS = ((THREE, REPLICATED), (NINE, THREE))
REQUESTS_BY_PIPELINE = {1: 16, 16: 4}  # for each node in a step
STEPS_IN_FLIGHT = 4  # bounds the clients, and so what a node could gain by delaying them
STEPS_PER_SECOND = 100  # of --seconds; a step takes longer than that
SETTLING_STEPS = 10  # not counted after the load has started or stopped
KEYS_PER_NODE = 1000
MEMORY_DIRECTORY = Path("/dev/shm")  # a disk's latency would decide which process syncs
OPEN_FILES = 4096
OK = b"+OK\r\n"


def cpu_name(deployment: str, pipeline: int) -> str:
    """Return the name of a deployment's figure."""
    return f"CPU per SET on the busiest of {deployment}, -P {pipeline}"


def ratio_name(deployment: str, base: str, pipeline: int) -> str:
    """Return the name of the figure that compares two deployments."""
    return f"write capacity of {deployment} ÷ {base}, -P {pipeline}"


class _Writers:
    """Clients that set random keys at their leaders, or at any replicated node, and never wait for a reply."""

    def __init__(self, nodes: RespkvNodes, rng: random.Random, stack: ExitStack) -> None:
        self._rng = rng
        self._stack = stack
        self._node_count = len(nodes.nodes)
        self._commands: dict[int, list[bytes]] = defaultdict(list)  # by port
        self._free: dict[int, list[Client]] = defaultdict(list)
        self.waiting: dict[int, tuple[int, Client, bytes]] = {}  # port, client and missing bytes
        self._poll = select.poll()
        nodes.wait_ready()
        leaders, spread = nodes.slot_leaders(), itertools.cycle(nodes.client_ports())
        for number in range(KEYS_PER_NODE * self._node_count):
            key = b"key:%06d" % number
            port = next(spread) if nodes.forwards_writes else leaders[slot_of(key)]
            self._commands[port].append(encode_command([b"SET", key, b"x" * 64]))
        for port, commands in self._commands.items():
            with Client(port) as client:
                client.send_bytes(b"".join(commands))
                client.replies(len(commands))
        ports = [port for port, commands in self._commands.items() for _ in commands]
        rng.shuffle(ports)
        self._ports = itertools.cycle(ports)

    def send(self, pipeline: int) -> int:
        """Send the requests of one step, and return the number of SETs."""
        wanted = REQUESTS_BY_PIPELINE[pipeline] * self._node_count
        count = min(wanted, STEPS_IN_FLIGHT * wanted - len(self.waiting))
        for port in itertools.islice(self._ports, count):
            free = self._free[port]
            client = free.pop() if free else self._stack.enter_context(Client(port))
            client.send_bytes(b"".join(self._rng.choices(self._commands[port], k=pipeline)))
            self.waiting[client.socket.fileno()] = port, client, OK * pipeline
            self._poll.register(client.socket, select.POLLIN)
        return count * pipeline

    def receive(self) -> None:
        """Read the replies that have arrived; raise RuntimeError unless all are OK."""
        for descriptor, _ in self._poll.poll(0):
            port, client, missing = self.waiting.pop(descriptor)
            data = client.socket.recv(4096)
            if data == missing:
                self._poll.unregister(descriptor)
                self._free[port].append(client)
            elif data and missing.startswith(data):
                self.waiting[descriptor] = port, client, missing.removeprefix(data)
            else:
                raise RuntimeError(f"a SET got {data!r}: run this benchmark on an idle machine")


def _step(nodes: RespkvNodes, writers: _Writers) -> list[float]:
    """Run each node once, and return the CPU seconds of each."""
    seconds = [node.run_until_idle() for node in nodes.nodes]
    writers.receive()
    return seconds


def _mean_by_node(steps: list[list[float]]) -> list[float]:
    """Leave out the dearest fiftieth of the steps, in which a node prepares a log segment."""
    by_node = [sorted(each) for each in zip(*steps[SETTLING_STEPS:], strict=True)]
    return [statistics.fmean(each[: len(each) - len(each) // 50]) for each in by_node]


def _cpu_per_write(
    deployments: dict[str, tuple[RespkvNodes, _Writers]], pipeline: int, steps: int
) -> dict[str, float]:
    """Return the busiest node's µs for each SET of its deployment."""
    sent, loaded, idle = defaultdict(list), defaultdict(list), defaultdict(list)
    began = time.monotonic()
    for _ in range(SETTLING_STEPS + steps):
        for name, (nodes, writers) in deployments.items():
            sent[name].append(writers.send(pipeline))
            loaded[name].append(_step(nodes, writers))
    step_seconds = (time.monotonic() - began) / (SETTLING_STEPS + steps)
    for _ in range(SETTLING_STEPS + 1 + steps // 6):
        ends = time.monotonic() + step_seconds  # so that as many timers fire as under load
        for name, (nodes, writers) in deployments.items():
            idle[name].append(_step(nodes, writers))
        time.sleep(max(0, ends - time.monotonic()))
    costs = {}
    for name, (_, writers) in deployments.items():
        if writers.waiting:
            raise RuntimeError(f"{name} left {len(writers.waiting)} requests unanswered")
        seconds = max(_mean_by_node(loaded[name])) - statistics.median(_mean_by_node(idle[name]))
        costs[name] = seconds / statistics.fmean(sent[name][SETTLING_STEPS:]) * 1e6
    return costs


def write_scaling(bench: Bench) -> list[Figure]:
    """Compare clusters of 3 and 9 nodes and three replicated nodes, with and without pipelines."""
    system.allow_files(OPEN_FILES)
    figures: dict[str, Figure] = {}

    def record(build: Build, name: str, unit: str, value: float) -> None:
        figures.setdefault(name, Figure(name, unit)).add(build.name, value)

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        with ExitStack() as stack:
            home = stack.enter_context(cluster_directory(MEMORY_DIRECTORY))
            clusters = {
                NINE: RespkvNodes(build, home / "nine", count=9),
                THREE: RespkvNodes(build, home / "three"),
                REPLICATED: ReplicatedNodes(build, home / "replicated"),
            }
            for nodes in clusters.values():
                stack.enter_context(running_nodes(nodes))
            deployments = {
                name: (nodes, _Writers(nodes, bench.rng, stack)) for name, nodes in clusters.items()
            }
            for nodes in clusters.values():
                for node in nodes.nodes:
                    stack.callback(node.kill)  # a shutdown would wait for the suspended peers
            for pipeline in REQUESTS_BY_PIPELINE:
                steps = max(1, round(STEPS_PER_SECOND * bench.seconds))
                costs = _cpu_per_write(deployments, pipeline, steps)
                for name, nodes in clusters.items():
                    record(build, cpu_name(name, pipeline), "µs", costs[name])
                    figures[cpu_name(name, pipeline)].commands[build.name] = nodes.command_line()
                for name, base in RATIOS:
                    record(build, ratio_name(name, base, pipeline), "", costs[base] / costs[name])

    bench.run_rounds("write scaling", measure)
    return list(figures.values())
