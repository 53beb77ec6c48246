"""Client latency while nodes join and leave, and the speed of rebalancing."""

import contextlib
import json
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.client import FILL_COMMANDS, Client
from bench.harness.pauses import ROOT
from bench.harness.processes import Build, die_with_parent
from bench.harness.three_nodes import Node, RespkvNodes, cluster_directory, even_tags, running_nodes
from bench.report import Figure
from respkv.admin.members import fetch_membership, submit_change, wait_for_moves
from respkv.cluster.info_parser import parse_partitions
from respkv.remote.client import Refused, Unreachable
from respkv.remote.target import Target

CLIENTS = 32
KEYS = 1_000_000
MANY_NODES = 20
MOVED_MB = 900
MOVED_VALUE = b"x" * 100_000
ADMIN_TIMEOUT_SECONDS = 300.0
STEADY_SECONDS = 10.0


class Load:
    """A running process of the clients in `bench.harness.mixed`."""

    def __init__(self, ports: list[int]) -> None:
        tags = even_tags()[:: len(even_tags()) // CLIENTS][:CLIENTS]
        self._process = subprocess.Popen(
            [
                sys.executable,
                "-m",
                "bench.harness.mixed",
                ",".join(map(str, ports)),
                ",".join(tags),
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            cwd=ROOT,
            preexec_fn=die_with_parent,
        )

    def window(self) -> tuple[int, float, list[str]]:
        """Close a measurement window; return its call count, p99 latency in ms, and errors."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write("\n")
        self._process.stdin.flush()
        calls, p99_ms, errors = json.loads(self._process.stdout.readline())
        return calls, p99_ms, errors

    def stop(self) -> None:
        """Stop the clients."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._process.wait()


class ScalableNodes(RespkvNodes):
    """A cluster to which nodes can be added, and from which they can be removed."""

    def start_joining_node(self, home: Path) -> Node:
        """Start a joining node, which waits to be added."""
        node = Node(home / f"node{len(self.nodes)}")
        first = self.nodes[0]
        node.argv = [
            *self._build.command(str(node.port), str(node.directory), "always"),
            *("--cluster-enabled", "yes", "--cluster-join", f"127.0.0.1:{first.port}"),
            *("--cluster-port", str(node.peer_port), "--cluster-announce-ip", "127.0.0.1"),
        ]
        node.start()
        self.nodes.append(node)
        return node

    def add_node(self, node: Node) -> None:
        """Add a joining node, and wait until it has its share of the replicas."""
        self.admin_request("ADD", f"127.0.0.1:{node.port}")

    def remove_node(self, node: Node) -> None:
        """Remove a node, and wait until it has exited."""
        self.admin_request("REMOVE", f"127.0.0.1:{node.port}")
        node.process.wait(ADMIN_TIMEOUT_SECONDS)
        self.nodes.remove(node)

    def admin_request(self, *argv: str) -> None:
        """Send an admin request, and wait until rebalancing has finished."""
        target = Target("127.0.0.1", self.nodes[0].port, "")
        deadline = time.monotonic() + ADMIN_TIMEOUT_SECONDS
        while True:
            try:
                submit_change(target, deadline, *argv)
                break
            except Refused:  # the joining node has not contacted the cluster yet
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        with contextlib.suppress(Unreachable):
            wait_for_moves(target, deadline, lambda _: None)

    def wait_bootstrapped(self) -> None:
        """Wait until the cluster accepts admin requests."""
        target = Target("127.0.0.1", self.nodes[0].port, "")
        while not fetch_membership(target)["version"]:
            time.sleep(0.05)


@contextlib.contextmanager
def _cluster(bench: Bench, build: Build, count: int) -> Iterator[tuple[ScalableNodes, Path]]:
    with cluster_directory(bench.scratch) as home:
        nodes = ScalableNodes(build, home, count=count)
        with running_nodes(nodes):
            nodes.wait_bootstrapped()
            yield nodes, home


def growing(bench: Bench) -> list[Figure]:
    """Scale from 3 to 5 nodes and back under 32 clients; then time rebalancing of large data."""
    steady = Figure("p99 of a call, 32 clients, 5 nodes that stay", "ms")
    rebalancing = Figure("p99 of a call, 32 clients, while 3 nodes become 5 and 3 again", "ms")
    ratio = Figure("the second of the first", "×")
    failed = Figure("calls refused meanwhile", "", counts_failures=True)
    share = Figure("a fourth node has its share of 1,000,000 keys after", "s")
    rate = Figure("bytes that arrive at a fourth node", "MB/s")

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        with _cluster(bench, build, 5) as (nodes, _):
            load = Load([node.port for node in nodes.nodes])
            time.sleep(1)
            load.window()
            time.sleep(STEADY_SECONDS)
            _, steady_ms, _ = load.window()
            load.stop()
        with _cluster(bench, build, 3) as (nodes, home):
            load = Load([node.port for node in nodes.nodes])
            time.sleep(1)
            load.window()
            joining = [nodes.start_joining_node(home) for _ in range(2)]
            for node in joining:
                nodes.add_node(node)
            for node in joining:
                nodes.remove_node(node)
            _, rebalancing_ms, errors = load.window()
            load.stop()
            rebalancing.commands[build.name] = nodes.command_line()
        steady.add(build.name, steady_ms)
        rebalancing.add(build.name, rebalancing_ms)
        ratio.add(build.name, rebalancing_ms / steady_ms)
        failed.add(build.name, len(errors))

    def move(build: Build) -> None:
        if build.is_redis:
            return
        with _cluster(bench, build, 3) as (nodes, home):
            _fill(nodes, KEYS, b"x" * 64)
            node = nodes.start_joining_node(home)
            began = time.monotonic()
            nodes.add_node(node)
            share.add(build.name, time.monotonic() - began)
        with _cluster(bench, build, 3) as (nodes, home):
            _fill(nodes, MOVED_MB * 1_000_000 // len(MOVED_VALUE), MOVED_VALUE)
            node = nodes.start_joining_node(home)
            began = time.monotonic()
            nodes.add_node(node)
            with Client(node.port) as client:
                held = int(client.info("used_memory"))
            rate.add(build.name, held / 1e6 / (time.monotonic() - began))

    bench.run_rounds("growing", measure)
    bench.run_rounds("rebalancing", move)
    return [steady, rebalancing, ratio, failed, share, rate]


def twenty_nodes(bench: Bench) -> list[Figure]:
    """Bootstrap a cluster of twenty nodes, then add one more under 32 clients."""
    bootstrap = Figure("20 nodes have formed after", "s")
    joined = Figure("one more has its share after", "s")
    elected = Figure("other partitions that elect meanwhile", "", counts_failures=True)
    failed = Figure("calls of 32 clients refused meanwhile", "", counts_failures=True)

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        began = time.monotonic()
        with _cluster(bench, build, MANY_NODES) as (nodes, home):
            bootstrap.add(build.name, time.monotonic() - began)
            load = Load([node.port for node in nodes.nodes])
            time.sleep(STEADY_SECONDS)
            load.window()
            before = _terms(nodes.nodes)
            began = time.monotonic()
            joining_node = nodes.start_joining_node(home)
            nodes.add_node(joining_node)
            joined.add(build.name, time.monotonic() - began)
            nodes.wait_ready()
            failed.add(build.name, len(load.window()[2]))
            load.stop()
            after, moved = _terms(nodes.nodes), _terms([joining_node])
            elected.add(build.name, sum(after[at] != before[at] for at in before.keys() - moved))

    bench.run_rounds("twenty nodes", measure)
    return [bootstrap, joined, elected, failed]


def _terms(nodes: list[Node]) -> dict[int, int]:
    """Return the highest term of each partition that has a replica on these nodes."""
    terms: dict[int, int] = {}
    for node in nodes:
        with Client(node.port) as client:
            info = client.call(b"INFO", b"partitions").decode()
        for row in parse_partitions(info):
            terms[row["partition"]] = max(row["term"], terms.get(row["partition"], 0))
    return terms


def _fill(nodes: ScalableNodes, keys: int, value: bytes) -> None:
    """Set keys evenly over the slots, each at its leader."""
    nodes.wait_ready()
    for endpoint in nodes.endpoints():
        port, _, tags = endpoint.partition(":")
        with Client(int(port)) as client:
            for tag in tags.split(","):
                share = range(keys // len(even_tags()))
                for start in share[::FILL_COMMANDS]:
                    numbers = share[start : start + FILL_COMMANDS]
                    argvs = [[b"SET", b"{%b}:%d" % (tag.encode(), at), value] for at in numbers]
                    client.pipeline(*argvs)
