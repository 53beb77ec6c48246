"""The scenario `lost-writes`: what a failover costs, beside Valkey with Sentinel.

Each writer adds unique numbers to a set, one at a time. All writers move as soon as another node
calls itself the leader, which is sooner than real clients would. A write is lost if it was
acknowledged, and the new leader lacks it. The pause lasts until the new leader acknowledges one.
"""

import contextlib
import itertools
import time
from concurrent.futures import ThreadPoolExecutor

from bench.faults.deployments import RespkvFailover, SentinelFailover
from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build
from bench.harness.three_nodes import NODES, Node, cluster_directory, running_nodes
from bench.report import Figure
from tests.harness.fault_proxy import FaultProxy
from tests.harness.wait import wait_until

WRITERS = 16
POLL_SECONDS = 0.01
KILLED, CUT_OFF = "leader killed", "leader cut off"
WITH_WAIT = ", WAIT 1"


class Writers:
    """Writes to the node at `port` until that is set to 0."""

    def __init__(self, port: int, waits: bool) -> None:
        self.port = port
        self.acknowledged: list[bytes] = []
        self.first_success: dict[int, float] = {}  # by port
        self._numbers = itertools.count()
        self._wait = [[b"WAIT", b"1", b"0"]] if waits else []

    def run(self) -> None:
        """Be one writer. A write that fails is not sent again."""
        while port := self.port:
            with contextlib.suppress(OSError, RuntimeError), Client(port, POLL_SECONDS) as client:
                while self.port == port:
                    number = b"%d" % next(self._numbers)
                    commands = [[b"SADD", b"numbers", number], *self._wait]
                    client.send_all(*commands)
                    if all([self._reply(client, port) for _ in commands]):
                        self.acknowledged.append(number)
                        self.first_success.setdefault(port, time.monotonic())
            time.sleep(POLL_SECONDS)

    def lost_at(self, port: int) -> int:
        """Return how many acknowledged writes a node lacks."""
        with Client(port) as client:
            return len(set(self.acknowledged) - set(client.call(b"SMEMBERS", b"numbers").split()))

    def _reply(self, client: Client, port: int) -> int:
        while self.port == port:
            with contextlib.suppress(TimeoutError):
                return int(client.reply())
        raise ConnectionAbortedError


def lost_writes(bench: Bench) -> list[Figure]:
    """Inject each fault once a round, each time into a new deployment."""
    figures: dict[str, Figure] = {}

    def measure(build: Build) -> None:
        variants = ("", WITH_WAIT) if build.is_redis else ("",)
        for fault, variant in itertools.product((KILLED, CUT_OFF), variants):
            lost, pause_ms, command = _one_fault(bench, build, fault, bool(variant))
            if lost and not build.is_redis:
                raise SystemExit(f"{build.name} has lost {lost} acknowledged writes: {fault}")
            for name, unit, value in (("lost", "writes", lost), ("pause", "ms", pause_ms)):
                title = f"{fault}{variant}: {name}"
                figures.setdefault(title, Figure(title, unit)).add(build.name, value)
                figures[title].commands[build.name] = command

    bench.run_rounds("lost writes", measure)
    return list(figures.values())


def _one_fault(bench: Bench, build: Build, fault: str, waits: bool) -> tuple[int, float, str]:
    """Return the lost writes, the pause in ms, and the servers' command line."""
    with contextlib.ExitStack() as stack:
        proxy = None  # it delays replication, so it is used only where it is needed
        if fault == CUT_OFF:
            proxy = stack.enter_context(contextlib.closing(FaultProxy(NODES)))
        kind = SentinelFailover if build.is_redis else RespkvFailover
        nodes = kind(build, stack.enter_context(cluster_directory(bench.scratch)), proxy)
        stack.enter_context(running_nodes(nodes))
        time.sleep(1)  # for any election after the start
        leader = nodes.first_leader()
        writers = Writers(leader.port, waits)
        with ThreadPoolExecutor(WRITERS) as pool:
            runs = [pool.submit(writers.run) for _ in range(WRITERS)]
            try:
                wait_until(lambda: writers.first_success)
                time.sleep(1 + bench.rng.random())
                injected = time.monotonic()
                if proxy is None:
                    leader.kill()
                else:  # the proxy numbers a sender that it does not know -1
                    one, others = nodes.nodes.index(leader), range(-1, NODES)
                    proxy.cut(*[pair for each in others for pair in ((one, each), (each, one))])
                port = writers.port = _successor(
                    [n for n in nodes.nodes[:NODES] if n is not leader]
                )
                wait_until(lambda: port in writers.first_success)
            finally:
                writers.port = 0
        for run in runs:
            run.result()
        pause_ms = (writers.first_success[port] - injected) * 1e3
        return writers.lost_at(port), pause_ms, nodes.command_line()


def _successor(candidates: list[Node]) -> int:
    """Return the port of the first that becomes the leader."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        for node in candidates:
            # A promotion disconnects the clients.
            with contextlib.suppress(OSError, RuntimeError), Client(node.port) as client:
                if client.call(b"ROLE").startswith(b"master"):
                    return node.port
        time.sleep(POLL_SECONDS)
    raise RuntimeError("no node took over within a minute")
