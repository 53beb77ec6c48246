"""Three nodes that look like one server: what a node costs that does not lead, and what a kill does."""

import threading
import time
from collections.abc import Callable
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.driver import DRIVER, DriverProcess
from bench.harness.processes import Build
from bench.harness.three_nodes import Node, RespkvNodes, even_tags, home_of, running_nodes
from bench.report import Asked, Figure, of_both

CALLS = 500  # of one client, in turn at the leader and at a follower
MORE_MS_MAX = 0.15
CLIENTS = (32, 128)
SPREAD_MIN = 0.9
AGAIN_MS_MAX = 300
OF_HUNDRED = 95 / 100
WRITES_BEFORE = 50  # of each client before a kill, and after it
SETTLED_SECONDS = 1  # before a kill: for 0.6 s after its start, a node elects nobody


class OneServerNodes(RespkvNodes):
    """Three nodes of one build; none of them is a cluster's to clients."""

    def __init__(self, build: Build, home: Path) -> None:
        super().__init__(build, home, "--cluster-enabled", "no")

    def leader(self) -> Node | None:
        """Return the node that leads, None while there is none, nodes differ, or one is loading."""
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
        """Whether all nodes that run have the same leader."""
        return self.leader() is not None

    def endpoints(self) -> list[str]:
        """Return the leader with all tags, as `load` wants it."""
        return [f"{self.led_and_others()[0].port}:{','.join(even_tags())}"]

    def led_and_others(self) -> tuple[Node, list[Node]]:
        """Return the leader and the other nodes, once they agree."""
        while (leader := self.leader()) is None:
            self.wait_ready()
        return leader, [node for node in self.nodes if node is not leader]


def one_server(bench: Bench) -> list[Figure]:
    """SETs at the leader and at others, in turn; then the leader is killed under load."""
    further = Figure(
        "one client's SET, one server of 3 nodes: longer through a follower",
        "ms",
        of_both(Asked("≤", MORE_MS_MAX)),
    )
    spread = [
        Figure(
            f"SET, {clients} clients over all nodes, of as many at the leader",
            "×",
            of_both(Asked("≥", SPREAD_MIN)),
        )
        for clients in CLIENTS
    ]
    again = Figure(
        "others' clients write again after a kill of the leader", "ms", of_both(Asked("≤", 300))
    )
    in_time = Figure(
        f"the same, share of kills within {AGAIN_MS_MAX} ms", "", of_both(Asked("≥", OF_HUNDRED))
    )
    kept = Figure("the same, connections that a kill has closed", "", of_both(Asked("≤", 0)))

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        with home_of(bench.scratch) as home:
            nodes = OneServerNodes(build, home)
            with running_nodes(nodes):
                leader, others = nodes.led_and_others()
                further.add(build.name, _longer_ms(leader, others[0]))
                for figure, clients in zip(spread, CLIENTS, strict=True):
                    here = _rate(bench, {leader: clients})
                    share = clients // len(nodes.nodes)
                    there = _rate(bench, dict.fromkeys(nodes.nodes, share))
                    figure.add(build.name, there / here)
                further.commands[build.name] = nodes.shown()

    def kill(build: Build) -> None:
        if build.is_redis:
            return
        with home_of(bench.scratch) as home:
            nodes = OneServerNodes(build, home)
            with running_nodes(nodes):
                found = [_kill_leader(nodes) for _ in range(bench.faults)]
        pauses = [pause for pause, _ in found]
        for pause in pauses:
            again.add(build.name, pause)
        in_time.add(build.name, sum([pause <= AGAIN_MS_MAX for pause in pauses]) / len(pauses))
        kept.add(build.name, sum([closed for _, closed in found]))

    bench.each("one server", measure)
    for build in bench.builds:
        kill(build)
    return [further, *spread, again, in_time, kept]


def _longer_ms(leader: Node, follower: Node) -> float:
    """Return how much longer a SET takes at the follower: the difference of the medians."""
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
    """Return how many SETs a second so many clients of these nodes get done together."""
    requests = int(2_000 * bench.seconds)
    drivers = []
    began = time.perf_counter()
    for node, count in clients.items():
        words = [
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
        drivers.append(DriverProcess([*words, "-n", str(share), "-q"]))
    for driver in drivers:
        driver.end()
    return requests / (time.perf_counter() - began)


def _kill_leader(nodes: OneServerNodes) -> tuple[float, int]:
    """Return the longest pause of others' clients, in ms, and how many were disconnected."""
    nodes.wait_ready()
    time.sleep(SETTLED_SECONDS)
    leader, others = nodes.led_and_others()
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
    """One client that writes without a break."""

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
