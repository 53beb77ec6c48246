"""The scenario `failover`: what an application sees when the leader fails, beside Sentinel.

The application is in application.py, and its clients are in deployments.py. There are three faults:

- Killed: the leader gets SIGKILL, so the kernel resets its connections at once.
- Host dead: the leader, and the sentinel of its host, get SIGSTOP and never resume. As after a power
  loss, no connection is closed, and nothing answers. Unlike then, the kernel still accepts packets.
- Cut off: for 5 s, or until there is a new leader, no other node or sentinel can exchange a byte
  with the leader. The application can still reach all of them.
"""

import contextlib
import itertools
import signal
import time
from collections.abc import Iterator

from bench.faults.application import FAILURES, JOBS, LIST, PAUSE, QUEUE, WRITES, Application
from bench.faults.deployments import RespkvFailover, SentinelFailover
from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.processes import Build
from bench.harness.three_nodes import NODES, Node, cluster_directory, running_nodes
from bench.report import Figure
from bench.storage.meters import Figures
from tests.harness.fault_proxy import FaultProxy
from tests.harness.wait import wait_until

KILLED, HOST_DEAD, CUT_OFF = FAULTS = "killed", "host dead", "cut off"
WITH_WAIT = ", WAIT 1"
CUT_SECONDS, POLL_SECONDS = 5, 0.05
UNITS = {**dict.fromkeys(FAILURES, "count"), PAUSE: "s", WRITES: "count", JOBS: "count"}

type Deployment = RespkvFailover | SentinelFailover


def failover(bench: Bench) -> list[Figure]:
    """Inject each fault once a round, into a new deployment; into a peer also once with WAIT.

    Exits if the application of respkv sees any failure, because a median could hide that.
    """
    figures: dict[str, Figures] = {}

    def measure(build: Build) -> None:
        for fault, variant in itertools.product(FAULTS, ("", WITH_WAIT)[: 1 + build.is_redis]):
            counts, command = one_fault(bench, build, fault, bool(variant))
            if not build.is_redis and any(counts[name] for name in FAILURES):
                raise SystemExit(f"{build.name} has not hidden the fault {fault!r}: {counts}")
            group = figures.setdefault(fault + variant, Figures(fault + variant))
            for name, unit in UNITS.items():
                group.add(build, name, counts[name], unit).commands[build.name] = command

    bench.run_rounds("failover", measure)
    return [figure for group in figures.values() for figure in group.all()]


def one_fault(bench: Bench, build: Build, fault: str, waits: bool) -> tuple[dict[str, float], str]:
    """Return the application's figures by name, and the command line of the servers."""
    with _deployment(bench, build, fault) as nodes:
        leader = nodes.first_leader()
        with nodes.clients() as connect:
            application = Application(connect, waits)
            with application.working():
                with application.writing():
                    wait_until(lambda: application.is_served_since(0))
                    time.sleep(0.5 + bench.rng.random())
                    successor = _fail(nodes, leader, fault)
                    replaced_at = time.monotonic()
                    wait_until(lambda: application.is_served_since(replaced_at))
                    time.sleep(0.5)  # for a further pause
                wait_until(lambda: _is_drained(build, successor))
        with Client(successor.port) as client:
            stored = client.call(b"LRANGE", LIST.encode(), b"0", b"-1").split()
        return application.counts(stored), nodes.command_line()


@contextlib.contextmanager
def _deployment(bench: Bench, build: Build, fault: str) -> Iterator[Deployment]:
    with contextlib.ExitStack() as stack:
        links = None  # they delay replication, so they are used only where they are needed
        if fault == CUT_OFF:
            links = stack.enter_context(contextlib.closing(FaultProxy(NODES)))
        home = stack.enter_context(cluster_directory(bench.scratch))
        nodes = (SentinelFailover if build.is_redis else RespkvFailover)(build, home, links)
        stack.enter_context(running_nodes(nodes))
        for node in nodes.nodes:
            stack.callback(node.kill)  # a clean stop would wait for the failed node
        time.sleep(1)  # for any election after the start
        yield nodes


def _fail(nodes: Deployment, leader: Node, fault: str) -> Node:
    """Inject the fault, and return the new leader once it is the only one."""
    began, number = time.monotonic(), nodes.nodes.index(leader)
    if nodes.links is not None:  # it numbers a sender that it does not know -1
        others = range(-1, NODES)
        nodes.links.cut(*[pair for each in others for pair in ((number, each), (each, number))])
    elif fault == KILLED:
        leader.kill()
    else:
        for node in nodes.nodes[number::NODES]:
            node.process.send_signal(signal.SIGSTOP)
    successor = _first_to_lead([node for node in nodes.nodes[:NODES] if node is not leader])
    if nodes.links is not None:
        time.sleep(max(0, began + CUT_SECONDS - time.monotonic()))
        nodes.links.cut()
        wait_until(lambda: _role(leader) == b"slave")
    return successor


def _first_to_lead(candidates: list[Node]) -> Node:
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        for node in candidates:
            if _role(node) == b"master":
                return node
        time.sleep(POLL_SECONDS)
    raise RuntimeError("no node took over within a minute")


def _role(node: Node) -> bytes:
    # A change of the role disconnects the clients.
    with contextlib.suppress(OSError, RuntimeError), Client(node.port) as client:
        return client.call(b"ROLE").split()[0]
    return b""


def _is_drained(build: Build, leader: Node) -> bool:
    """Return whether the queue is empty, and no popped job can return to it."""
    with Client(leader.port) as client:
        # A returning job moves from the count to the list, so the list is read on both sides.
        return (
            client.call(b"LLEN", QUEUE.encode()) == b"0"
            and (build.is_redis or client.info("redelivery_unconfirmed") == "0")
            and client.call(b"LLEN", QUEUE.encode()) == b"0"
        )
