"""The scenario `site-loss`: how long writes wait for a takeover (docs/sites.md).

Two sites have one node each, in replicated mode. The leader is killed under 16 writers,
which then retry at the survivor. The time runs from the start of the process
`respkv cluster takeover --yes` until the survivor acknowledges a write. It leaves out the time
that an operator needs to decide. No delay is simulated, since the takeover uses only one site.
"""

import contextlib
import itertools
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build, server_environment
from bench.harness.three_nodes import ReplicatedNodes, cluster_directory, running_nodes
from bench.report import Figure
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

SITES = ("east", "west")
TAKEOVER = "loss of a site: from the takeover to the first write"
WRITERS = 16
POLL_SECONDS = 0.01


class Writers:
    """Adds unique numbers to a set, at the node at `port` until that is set to 0."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.first_success: dict[int, float] = {}  # by port
        self._acknowledged: list[bytes] = []
        self._numbers = itertools.count()

    def run(self) -> None:
        """Be one writer. A write that fails is not sent again."""
        while port := self.port:
            with contextlib.suppress(OSError, RuntimeError), Client(port, POLL_SECONDS) as client:
                while self.port == port:
                    number = b"%d" % next(self._numbers)
                    client.send(b"SADD", b"numbers", number)
                    self._await_reply(client, port)
                    self._acknowledged.append(number)
                    self.first_success.setdefault(port, time.monotonic())
            time.sleep(POLL_SECONDS)

    def lost_at(self, port: int) -> int:
        """Return how many acknowledged writes a node lacks."""
        with Client(port) as client:
            return len(set(self._acknowledged) - set(client.call(b"SMEMBERS", b"numbers").split()))

    def _await_reply(self, client: Client, port: int) -> None:
        while self.port == port:
            with contextlib.suppress(TimeoutError):
                client.reply()
                return
        raise ConnectionAbortedError


def site_loss(bench: Bench) -> list[Figure]:
    """Lose the leading site once a round, each time in a new deployment."""
    figure = Figure(TAKEOVER, "s")
    for build in bench.builds_of_all_rounds():
        if build.is_redis:
            continue
        with cluster_directory(bench.scratch) as home:
            nodes = ReplicatedNodes(build, home, count=len(SITES))
            for node, site in zip(nodes.nodes, SITES, strict=True):
                node.argv += ["--cluster-zone", site]
            with running_nodes(nodes):
                figure.add(build.name, _takeover_seconds(build, nodes))
        figure.commands[build.name] = f"{nodes.command_line()} --cluster-zone SITE"
    return [figure]


def _takeover_seconds(build: Build, nodes: ReplicatedNodes) -> float:
    time.sleep(1)  # for any election after the start
    leader, (survivor,) = nodes.leader_and_followers()
    writers = Writers(leader.port)
    with ThreadPoolExecutor(WRITERS) as pool:
        runs = [pool.submit(writers.run) for _ in range(WRITERS)]
        try:
            wait_until(lambda: writers.first_success)
            time.sleep(1)
            leader.kill()
            writers.port = survivor.port
            wait_until(lambda: _misses_its_peer(survivor.port))
            began = time.monotonic()
            _take_over(build, survivor.port)
            wait_until(lambda: survivor.port in writers.first_success)
        finally:
            writers.port = 0
    for run in runs:
        run.result()
    if lost := writers.lost_at(survivor.port):
        raise SystemExit(f"{build.name} has lost {lost} acknowledged writes in a takeover")
    return writers.first_success[survivor.port] - began


def _misses_its_peer(port: int) -> bool:
    with Client(port) as client:
        return bool(client.info("unreachable_nodes"))


def _take_over(build: Build, port: int) -> None:
    done = subprocess.run(
        [build.program, "cluster", "takeover", "--yes", "--port", str(port)],
        stdin=subprocess.DEVNULL, capture_output=True, text=True, env=server_environment(),
        timeout=2 * WAIT_TIMEOUT_SECONDS,
    )  # fmt: skip
    if done.returncode:
        raise RuntimeError(f"the takeover of {build.name} failed:\n{done.stdout}{done.stderr}")
