"""What clients notice while nodes join and leave, and how fast copies move."""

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
from bench.harness.three_nodes import Node, RespkvNodes, even_tags, home_of, running_nodes
from bench.report import Asked, Figure, of_both
from respkv.admin.client import Refused, Unreachable
from respkv.admin.members import give, members_seen, watch
from respkv.admin.target import Target
from respkv.cluster.info_parser import partitions_told
from respkv.wire.run import encode_command

CLIENTS = 32
KEYS = 1_000_000
MANY_NODES = 20
MOVED_MB = 900
MOVED_VALUE = b"x" * 100_000
ORDER_SECONDS = 300.0
STEADY_SECONDS = 10.0
SHARE_SECONDS_MAX = 60


class Load:
    """The process of clients under way."""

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
        """End a window: return its calls, their 99th percentile in ms, and what was refused."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write("\n")
        self._process.stdin.flush()
        calls, p99_ms, errors = json.loads(self._process.stdout.readline())
        return calls, p99_ms, errors

    def stop(self) -> None:
        """End the clients."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._process.wait()


class GrowingNodes(RespkvNodes):
    """A cluster that takes in more nodes."""

    def start_one_more(self, home: Path) -> Node:
        """Start one more node, which waits to be taken in."""
        node = Node(home / f"node{len(self.nodes)}")
        first = self.nodes[0]
        node.words = [
            *self._build.command(str(node.port), str(node.directory), "always"),
            *("--cluster-enabled", "yes", "--cluster-join", f"127.0.0.1:{first.port}"),
            *("--cluster-port", str(node.peer_port), "--cluster-announce-ip", "127.0.0.1"),
        ]
        node.start()
        self.nodes.append(node)
        return node

    def take_in(self, node: Node) -> None:
        """Have a node that waits taken in, and return when it has its share."""
        self.order("ADD", f"127.0.0.1:{node.port}")

    def leave(self, node: Node) -> None:
        """Let a node go, and return when it has ended."""
        self.order("REMOVE", f"127.0.0.1:{node.port}")
        node.process.wait(ORDER_SECONDS)
        self.nodes.remove(node)

    def order(self, *words: str) -> None:
        """Give an order, and wait until everything is where it is wanted."""
        target = Target("127.0.0.1", self.nodes[0].port, "")
        deadline = time.monotonic() + ORDER_SECONDS
        while True:
            try:
                give(target, deadline, *words)
                break
            except Refused:  # a newcomer has not asked yet
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        with contextlib.suppress(Unreachable):
            watch(target, deadline, lambda _: None)

    def wait_founded(self) -> None:
        """Wait until orders are taken."""
        target = Target("127.0.0.1", self.nodes[0].port, "")
        while not members_seen(target)["version"]:
            time.sleep(0.05)


@contextlib.contextmanager
def _cluster(bench: Bench, build: Build, count: int) -> Iterator[tuple[GrowingNodes, Path]]:
    with home_of(bench.scratch) as home:
        nodes = GrowingNodes(build, home, count=count)
        with running_nodes(nodes):
            nodes.wait_founded()
            yield nodes, home


def growing(bench: Bench) -> list[Figure]:
    """3, 5 and 3 nodes again under 32 clients; then a million keys, and large values."""
    still = Figure("p99 of a call, 32 clients, 5 nodes that stay", "ms")
    moving = Figure("p99 of a call, 32 clients, while 3 nodes become 5 and 3 again", "ms")
    ratio = Figure("the second of the first", "×", of_both(Asked("≤", 2)))
    failed = Figure("calls refused meanwhile", "", of_both(Asked("≤", 0)))
    share = Figure(
        "a fourth node has its share of 1,000,000 keys after",
        "s",
        of_both(Asked("≤", SHARE_SECONDS_MAX)),
    )
    rate = Figure("bytes that arrive at a fourth node", "MB/s", of_both(Asked("≥", 30)))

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
            newcomers = [nodes.start_one_more(home) for _ in range(2)]
            for node in newcomers:
                nodes.take_in(node)
            for node in newcomers:
                nodes.leave(node)
            _, moving_ms, errors = load.window()
            load.stop()
            moving.commands[build.name] = nodes.shown()
        still.add(build.name, steady_ms)
        moving.add(build.name, moving_ms)
        ratio.add(build.name, moving_ms / steady_ms)
        failed.add(build.name, len(errors))

    def move(build: Build) -> None:
        if build.is_redis:
            return
        with _cluster(bench, build, 3) as (nodes, home):
            _fill(nodes, KEYS, b"x" * 64)
            node = nodes.start_one_more(home)
            began = time.monotonic()
            nodes.take_in(node)
            share.add(build.name, time.monotonic() - began)
        with _cluster(bench, build, 3) as (nodes, home):
            _fill(nodes, MOVED_MB * 1_000_000 // len(MOVED_VALUE), MOVED_VALUE)
            node = nodes.start_one_more(home)
            began = time.monotonic()
            nodes.take_in(node)
            with Client(node.port) as client:
                held = int(client.info("used_memory"))
            rate.add(build.name, held / 1e6 / (time.monotonic() - began))

    bench.each("growing", measure)
    bench.each("moving", move)
    return [still, moving, ratio, failed, share, rate]


def twenty_nodes(bench: Bench) -> list[Figure]:
    """Twenty nodes form a cluster, and one more joins it under 32 clients."""
    formed = Figure("20 nodes have formed after", "s")
    joined = Figure("one more has its share after", "s")
    elected = Figure("other partitions that elect meanwhile", "", of_both(Asked("≤", 0)))
    failed = Figure("calls of 32 clients refused meanwhile", "", of_both(Asked("≤", 0)))

    def measure(build: Build) -> None:
        if build.is_redis:
            return
        began = time.monotonic()
        with _cluster(bench, build, MANY_NODES) as (nodes, home):
            formed.add(build.name, time.monotonic() - began)
            load = Load([node.port for node in nodes.nodes])
            time.sleep(STEADY_SECONDS)
            load.window()
            before = _terms(nodes.nodes)
            began = time.monotonic()
            newcomer = nodes.start_one_more(home)
            nodes.take_in(newcomer)
            joined.add(build.name, time.monotonic() - began)
            nodes.wait_ready()
            failed.add(build.name, len(load.window()[2]))
            load.stop()
            after, moved = _terms(nodes.nodes), _terms([newcomer])
            elected.add(build.name, sum(after[at] != before[at] for at in before.keys() - moved))

    bench.each("twenty nodes", measure)
    return [formed, joined, elected, failed]


def _terms(nodes: list[Node]) -> dict[int, int]:
    """Return the highest term of each partition that these nodes have a copy of."""
    terms: dict[int, int] = {}
    for node in nodes:
        with Client(node.port) as client:
            told = client.call(b"INFO", b"partitions").decode()
        for row in partitions_told(told):
            terms[row["partition"]] = max(row["term"], terms.get(row["partition"], 0))
    return terms


def _fill(nodes: GrowingNodes, keys: int, value: bytes) -> None:
    """Set keys evenly over the slots, at their leaders."""
    nodes.wait_ready()
    for endpoint in nodes.endpoints():
        port, _, tags = endpoint.partition(":")
        with Client(int(port)) as client:
            for tag in tags.split(","):
                share = range(keys // len(even_tags()))
                for start in share[::FILL_COMMANDS]:
                    numbers = share[start : start + FILL_COMMANDS]
                    argvs = [[b"SET", b"{%b}:%d" % (tag.encode(), at), value] for at in numbers]
                    client.send(b"".join(map(encode_command, argvs)))
                    for _ in argvs:
                        client.reply()
