"""What the scenarios of a failover share: the rounds, the writers, and finding the new leader."""

import contextlib
import itertools
import random
import time
from collections.abc import Callable, Iterator, Sequence

from bench.faults.deployments import RespkvFailover, SentinelFailover
from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build
from bench.harness.three_nodes import NODES, Node, cluster_directory, running_nodes
from bench.report import Figure
from tests.harness.fault_proxy import FaultProxy

POLL_SECONDS = 0.01
KILLED, CUT_OFF = "leader killed", "leader cut off"
WITH_WAIT = ", WAIT 1"

type Deployment = RespkvFailover | SentinelFailover
# The values by the names of their figures, of which one is "lost", and the servers' command line
type Outcome = tuple[dict[str, float], str]


class Writers:
    """Adds unique numbers with `command`, at the node at `port` until that is set to 0."""

    def __init__(
        self,
        port: int,
        waits: bool,
        command: Sequence[bytes] = (b"SADD", b"numbers"),
        pause_seconds: float = 0,
    ) -> None:
        self.port = port
        self.acknowledged: list[bytes] = []
        self.first_success: dict[int, float] = {}  # by port
        self._command = command
        self._pause_seconds = pause_seconds  # of each writer after a write, on average
        self._numbers = itertools.count()
        self._wait = [[b"WAIT", b"1", b"0"]] if waits else []

    def run(self) -> None:
        """Be one writer. A write that fails is not sent again."""
        while port := self.port:
            with contextlib.suppress(OSError, RuntimeError), Client(port, POLL_SECONDS) as client:
                while self.port == port:
                    number = b"%d" % next(self._numbers)
                    commands = [[*self._command, number], *self._wait]
                    client.send_all(*commands)
                    if all([self._reply(client, port) for _ in commands]):
                        self.acknowledged.append(number)
                        self.first_success.setdefault(port, time.monotonic())
                    if self._pause_seconds:
                        # Random, or group commits would keep the writers in step.
                        time.sleep(random.uniform(0, 2 * self._pause_seconds))
            time.sleep(POLL_SECONDS)

    def lost_at(self, port: int) -> int:
        """Return how many acknowledged writes of the default command a node lacks."""
        with Client(port) as client:
            return len(set(self.acknowledged) - set(client.call(b"SMEMBERS", b"numbers").split()))

    def _reply(self, client: Client, port: int) -> int:
        while self.port == port:
            with contextlib.suppress(TimeoutError):
                return int(client.reply())
        raise ConnectionAbortedError


def measure_faults(
    bench: Bench,
    label: str,
    faults: Sequence[str],
    units: dict[str, str],
    one_fault: Callable[[Bench, Build, str, bool], Outcome],
) -> list[Figure]:
    """Inject each fault once a round; into a peer also once with writers that send WAIT.

    Exits if respkv loses anything, because a median could hide that.
    """
    figures: dict[str, Figure] = {}

    def measure(build: Build) -> None:
        variants = ("", WITH_WAIT) if build.is_redis else ("",)
        for fault, variant in itertools.product(faults, variants):
            values, command = one_fault(bench, build, fault, bool(variant))
            if (lost := values["lost"]) and not build.is_redis:
                raise SystemExit(
                    f"{build.name} has lost {lost} acknowledged {units['lost']}: {fault}"
                )
            for name, unit in units.items():
                title = f"{fault}{variant}: {name}"
                figures.setdefault(title, Figure(title, unit)).add(build.name, values[name])
                figures[title].commands[build.name] = command

    bench.run_rounds(label, measure)
    return list(figures.values())


@contextlib.contextmanager
def new_deployment(
    bench: Bench, build: Build, proxy: FaultProxy | None = None
) -> Iterator[Deployment]:
    """Run three nodes with automatic failover until the end of the block."""
    kind = SentinelFailover if build.is_redis else RespkvFailover
    with cluster_directory(bench.scratch) as home:
        nodes = kind(build, home, proxy)
        with running_nodes(nodes):
            time.sleep(1)  # for any election after the start
            yield nodes


def successor(nodes: Deployment, leader: Node) -> int:
    """Return the port of the first other node that becomes the leader."""
    candidates = [node for node in nodes.nodes[:NODES] if node is not leader]
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        for node in candidates:
            # A promotion disconnects the clients.
            with contextlib.suppress(OSError, RuntimeError), Client(node.port) as client:
                if client.call(b"ROLE").startswith(b"master"):
                    return node.port
        time.sleep(POLL_SECONDS)
    raise RuntimeError("no node took over within a minute")
