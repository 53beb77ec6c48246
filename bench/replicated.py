"""Replicated mode: the cost of writing through a follower, and the pause after a leader kill."""

import threading
import time
from collections.abc import Callable
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.driver import DRIVER, DriverProcess
from bench.harness.processes import Build
from bench.harness.three_nodes import SLOTS, Node, RespkvNodes, cluster_directory, running_nodes
from bench.report import Figure

CALLS = 500  # SETs of one client, alternating between the leader and a follower
CLIENTS = (32, 128)
RESUME_MS_MAX = 300
WRITES_BEFORE = 50  # writes per client before a kill, and again after it
SETTLED_SECONDS = 1  # wait before a kill: a node does not vote in its first 0.6 s


class ReplicatedNodes(RespkvNodes):
    """Three nodes of one build in replicated mode."""

    def __init__(self, build: Build, home: Path) -> None:
        super().__init__(build, home, "--cluster-enabled", "no")

    def leader(self) -> Node | None:
        """Return the leader; None if there is none, the nodes disagree, or one is loading."""
        ports = set()
        for node in self.nodes:
            if node.process.poll() is not None:
                continue
            try:
                with Client(node.port) as client:
                    if client.info("loading") != "0":
                        return None
                    is_leader = client.info("role") == "master"
                    ports.add(node.port if is_leader else int(client.info("master_port")))
            except (OSError, RuntimeError):
                return None
        found = [node for node in self.nodes if ports == {node.port}]
        return found[0] if found else None

    def is_ready(self) -> bool:
        """Return whether all running nodes agree on a leader."""
        return self.leader() is not None

    def slot_leaders(self) -> list[int]:
        """Return the leader's port for each slot."""
        return [self.leader_and_followers()[0].port] * SLOTS

    def leader_and_followers(self) -> tuple[Node, list[Node]]:
        """Return the leader and the followers, once the nodes agree."""
        while (leader := self.leader()) is None:
            self.wait_ready()
        return leader, [node for node in self.nodes if node is not leader]


def replicated(bench: Bench) -> list[Figure]:
    """Compare SETs at the leader and through followers, then kill the leader under load."""
    extra_latency = Figure(
        "one client's SET, one server of 3 nodes: longer through a follower", "ms"
    )
    spread = [
        Figure(f"SET, {clients} clients over all nodes, of as many at the leader", "×")
        for clients in CLIENTS
    ]
    resumed = Figure("others' clients write again after a kill of the leader", "ms")
    in_time = Figure(f"the same, share of kills within {RESUME_MS_MAX} ms", "")
    disconnects = Figure("the same, connections that a kill has closed", "", counts_failures=True)

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        with cluster_directory(bench.scratch) as home:
            nodes = ReplicatedNodes(build, home)
            with running_nodes(nodes):
                leader, others = nodes.leader_and_followers()
                extra_latency.add(build.name, _extra_latency_ms(leader, others[0]))
                for figure, clients in zip(spread, CLIENTS, strict=True):
                    leader_rate = _rate(bench, {leader: clients})
                    share = clients // len(nodes.nodes)
                    spread_rate = _rate(bench, dict.fromkeys(nodes.nodes, share))
                    figure.add(build.name, spread_rate / leader_rate)
                extra_latency.commands[build.name] = nodes.command_line()

    def kill(build: Build) -> None:
        if build.is_redis:
            return
        with cluster_directory(bench.scratch) as home:
            nodes = ReplicatedNodes(build, home)
            with running_nodes(nodes):
                found = [_kill_leader(nodes) for _ in range(bench.faults)]
        pauses = [pause for pause, _ in found]
        for pause in pauses:
            resumed.add(build.name, pause)
        in_time.add(build.name, sum([pause <= RESUME_MS_MAX for pause in pauses]) / len(pauses))
        disconnects.add(build.name, sum([closed for _, closed in found]))

    bench.run_rounds("replicated mode", measure)
    for build in bench.builds:
        kill(build)
    return [extra_latency, *spread, resumed, in_time, disconnects]


def _extra_latency_ms(leader: Node, follower: Node) -> float:
    """Return the difference between the median SET latencies at follower and leader, in ms."""
    spent: dict[int, list[float]] = {leader.port: [], follower.port: []}
    with Client(leader.port) as one, Client(follower.port) as other:
        for _ in range(CALLS):
            for node, client in ((leader, one), (follower, other)):
                began = time.perf_counter()
                client.call(b"SET", b"key", b"x" * 64)
                spent[node.port].append(time.perf_counter() - began)
    medians = [sorted(each)[CALLS // 2] for each in spent.values()]
    return (medians[1] - medians[0]) * 1000


def _rate(bench: Bench, clients: dict[Node, int]) -> float:
    """Return the total SET rate of the given number of clients at each node."""
    requests = int(2_000 * bench.seconds)
    drivers = []
    began = time.perf_counter()
    for node, count in clients.items():
        argv = [
            DRIVER,
            "-p",
            str(node.port),
            "-c",
            str(count),
            "-d",
            "64",
            "-r",
            "10000",
            "-t",
            "set",
        ]
        share = requests * count // sum(clients.values())
        drivers.append(DriverProcess([*argv, "-n", str(share), "-q"]))
    for driver in drivers:
        driver.end()
    return requests / (time.perf_counter() - began)


def _kill_leader(nodes: ReplicatedNodes) -> tuple[float, int]:
    """Kill the leader; return the clients' longest pause in ms, and their disconnects."""
    nodes.wait_ready()
    time.sleep(SETTLED_SECONDS)
    leader, others = nodes.leader_and_followers()
    writers = [_Writer(node.port) for node in others]
    for writer in writers:
        writer.start()
    _wait(lambda: all([writer.writes >= WRITES_BEFORE for writer in writers]))
    leader.kill()
    before = [writer.writes for writer in writers]
    _wait(
        lambda: all(
            [
                writer.is_closed or writer.writes >= known + WRITES_BEFORE
                for writer, known in zip(writers, before, strict=True)
            ]
        )
    )
    for writer in writers:
        writer.stopped = True
        writer.join()
    leader.start()
    return max([writer.longest for writer in writers]) * 1000, sum(
        [writer.is_closed for writer in writers]
    )


def _wait(condition: Callable[[], bool]) -> None:
    while not condition():
        time.sleep(0.005)


class _Writer(threading.Thread):
    """A client that writes continuously and records its longest pause."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self.writes = 0
        self.longest = 0.0
        self.stopped = self.is_closed = False
        self._port = port

    def run(self) -> None:
        with Client(self._port) as client:
            last = time.perf_counter()
            while not self.stopped:
                try:
                    client.call(b"INCR", b"counter:%d" % self._port)
                except (OSError, RuntimeError):
                    self.is_closed = True
                    return
                now = time.perf_counter()
                self.longest = max(self.longest, now - last)
                last = now
                self.writes += 1
