"""Work that handles all keys of three replicated nodes, whose one partition is the worst case."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build, MeasuredProcess
from bench.harness.three_nodes import Node, ReplicatedNodes, cluster_directory, running_nodes
from bench.report import Figure
from bench.storage.loads import MIX, in_order, send, template
from bench.storage.meters import MB, Figures, peak_of
from tests.harness.client import Client as DecodingClient

KEYS = 10_000_000
TIMEOUT_SECONDS = 3_600
POLL_SECONDS = 0.2
SAMPLE_SHARE = 0.02  # of the keys


def all_data(bench: Bench) -> list[Figure]:
    """Measure the duration, the elections and the peak memory of each kind of work, once."""
    found = []
    for keys in bench.keys or [KEYS]:
        figures = Figures(f"{keys:,} keys on 3 nodes")
        for build in bench.respkv_builds():
            with cluster_directory(bench.scratch) as home:
                source = _Deployment(build, home / "source", keys, figures)
                with running_nodes(source.nodes):
                    source.fill()
                    source.catch_up()
                    source.run_tool("backup", "create", str(home / "backup"))
                    source.run_tool("export", str(home / "dump.rdb"))
                    source.scan()
                    source.expire()
                target = _Deployment(build, home / "target", keys, figures)
                with running_nodes(target.nodes):
                    target.run_tool("restore", str(home / "backup"))
                    target.check_count("restore", target.key_count())
        found += figures.all()
    return found


class _Deployment:
    def __init__(self, build: Build, home: Path, keys: int, figures: Figures) -> None:
        self.nodes = ReplicatedNodes(build, home, *build.small_cache())
        self._build = build
        self._home = home
        self._keys = keys
        self._add = partial(figures.add, build)

    def fill(self) -> None:
        with self._measuring("fill"):
            send(self._port(), in_order(MIX, self._keys))

    def catch_up(self) -> None:
        """Restart a follower after the others have dropped the log that it lacks."""
        leader, (follower, other) = self.nodes.leader_and_followers()
        follower.stop()
        time.sleep(2)  # the log is kept for a follower that has responded lately
        send(leader.port, in_order(MIX, int(self._keys * SAMPLE_SHARE)))
        for node in (leader, other):
            with Client(node.port, TIMEOUT_SECONDS) as client:
                client.call(b"SAVE")
        index, transfers = _number(leader, "commit_index"), _number(leader, "sync_full")
        with self._measuring("catch-up"):
            follower.start()
            self._wait_until(lambda: _number(follower, "applied_index") >= index)
        self._add("catch-up, full transfers", _number(leader, "sync_full") - transfers, "")

    def run_tool(self, name: str, *words: str) -> None:
        tool = MeasuredProcess(self._home / name)
        with self._measuring(name):
            tool.launch([self._build.program, name, *words, "--port", str(self._port())])
            try:
                with peak_of(partial(tool.resident_bytes, ["Anon"])) as memory:
                    if tool.process.wait(TIMEOUT_SECONDS):
                        raise RuntimeError(f"respkv {name} failed:\n{tool.log_end()}")
            finally:
                tool.close()
        self._add(f"{name}, peak anonymous memory of the tool", memory.value / MB, "MB")

    def scan(self) -> None:
        with self._measuring("SCAN"), DecodingClient(self._port(), TIMEOUT_SECONDS) as client:
            cursor, count = None, 0
            while cursor != b"0":
                client.send(b"SCAN", cursor or b"0", b"COUNT", b"1000")
                cursor, keys = client.reply()
                count += len(keys)
        self.check_count("SCAN", count)

    def expire(self) -> None:
        """Give all keys one deadline. A sample shows how long that will take."""
        port, began = self._port(), time.time()
        send(port, in_order([template(b"EXPIRE", b"86400")], int(self._keys * SAMPLE_SHARE)))
        deadline = time.time() + 1.25 * (time.time() - began) / SAMPLE_SHARE
        with self._measuring("PEXPIREAT"):
            send(port, in_order([template(b"PEXPIREAT", b"%d" % (deadline * 1e3))], self._keys))
        time.sleep(max(0, deadline - time.time() - POLL_SECONDS))
        self._add("mass expiry, keys", self.key_count(), "")
        with self._measuring("mass expiry"):
            self._wait_until(lambda: not self.key_count())

    def key_count(self) -> int:
        with Client(self._port()) as client:
            return int(client.call(b"DBSIZE"))

    def check_count(self, name: str, count: int) -> None:
        if count != self._keys:
            raise RuntimeError(f"{name}: {count:,} keys instead of {self._keys:,}")

    def _port(self) -> int:
        return self.nodes.leader_and_followers()[0].port

    def _wait_until(self, is_done: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not is_done():
            if time.monotonic() > deadline or not all(node.is_running for node in self.nodes.nodes):
                logs = "\n".join(node.log_end() for node in self.nodes.nodes)
                raise RuntimeError(f"a node has exited, or the work does not end:\n{logs}")
            time.sleep(POLL_SECONDS)

    @contextmanager
    def _measuring(self, name: str) -> Iterator[None]:
        nodes = self.nodes.nodes
        term, began = max(_number(node, "term") for node in nodes), time.perf_counter()
        with peak_of(lambda: max(node.resident_bytes(["Anon"]) for node in nodes)) as memory:
            yield
        figure = self._add(name, time.perf_counter() - began, "s")
        figure.commands[self._build.name] = self.nodes.command_line()
        elections = max(_number(node, "term") for node in nodes) - term
        self._add(f"{name}, new terms", elections, "elections")
        self._add(f"{name}, peak anonymous memory of a node", memory.value / MB, "MB")


def _number(node: Node, field: str) -> int:
    """Return a field of INFO; 0 while the node does not listen."""
    try:
        with Client(node.port) as client:
            return int(client.info(field))
    except ConnectionRefusedError:
        return 0
