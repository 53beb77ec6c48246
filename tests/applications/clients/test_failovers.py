"""Five libraries share three nodes through planned work and failures.

With `pytest -s`, each test prints the pauses that docs/clients.md reports.
"""

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from respkv.base.config.options import OPTIONS
from tests.applications.clients.history import lock_violations, longest_pause, write_violations
from tests.applications.clients.programs import SOURCES, Driver
from tests.applications.clients.workload import Contender, Writer, running, wait_for_progress
from tests.harness.local_cluster import LONG_ELECTION_TIMEOUT, LocalCluster, LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.ecosystem, pytest.mark.timeout(900)]

NEVER_RESEND = {("Jedis", "plain"), ("Jedis", "sentinel")} | {
    ("rueidis", kind) for kind in ("plain", "sentinel", "cluster")
}
ELECTION_TIMEOUT = "cluster-election-timeout-ms"


class Deployment:
    """Three nodes for one kind of client. Plain clients know only the last node."""

    def __init__(self, kind: str, directory: Path) -> None:
        self.kind = kind
        self.drivers: list[Driver] = []
        if kind == "cluster":
            self.cluster = LocalCluster(directory)
        else:
            self.cluster = LocalReplicated(directory, "--report-cluster", "no")
        self.nodes = self.cluster.nodes
        self.ports = [node.port for node in self.nodes]
        if kind == "plain":
            del self.ports[:-1]
        elif kind == "sentinel":
            self.ports = [listening_port() for _ in self.nodes]
            for node, port in zip(self.nodes, self.ports, strict=True):
                node.options += ("--sentinel-port", str(port))

    def key_at(self, node: LocalNode, name: str) -> str:
        """Return a key with this prefix; in cluster mode, the node leads it."""
        return self.cluster.key_led_by(node, name).decode() if self.kind == "cluster" else name

    def numbers_in(self, key: str) -> list[int]:
        call = self.cluster.at_leader if self.kind == "cluster" else self.nodes[0].call
        return [int(number) for number in call(b"LRANGE", key.encode(), b"0", b"-1")]

    def leader(self) -> LocalNode:
        """Return the leader; in cluster mode, that of the locks."""
        return self.nodes[0] if self.kind == "cluster" else self.cluster.leader()

    def request_failover(self) -> None:
        old = self.leader()
        if self.kind == "cluster":
            before = old.led_slots()
            assert self.nodes[1].call("CLUSTER", "FAILOVER") == b"OK"
            wait_until(lambda: old.led_slots() != before)
        else:
            assert old.call("SENTINEL", "FAILOVER", "mymaster") == b"OK"
            wait_until(lambda: self.leader() is not old)

    def prepare(self, is_planned: bool) -> None:
        """Failures get the product's election timeout, and spare the plain clients' only node."""
        timeout = LONG_ELECTION_TIMEOUT[1] if is_planned else OPTIONS[ELECTION_TIMEOUT].default
        for node in self.nodes:
            assert node.call("CONFIG", "SET", ELECTION_TIMEOUT, timeout) == b"OK"
        while self.kind == "plain" and not is_planned and self.leader() is self.nodes[-1]:
            self.request_failover()
        self.cluster.wait_settled()


@pytest.fixture(scope="module", params=["plain", "sentinel", "cluster"])
def deployment(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Deployment]:
    directory = tmp_path_factory.mktemp(request.param)
    deployment = Deployment(request.param, directory)
    with deployment.cluster, contextlib.ExitStack() as stack:
        # Some libraries listen only to their first Sentinel, so the first test freezes that one.
        first = deployment.nodes.index(deployment.leader())
        ports = deployment.ports[first:] + deployment.ports[:first]
        for library in SOURCES:
            # go-redis would choose the fastest Sentinel. It discovers the others by itself.
            known = ports[:1] if (library, deployment.kind) == ("go-redis", "sentinel") else ports
            driver = Driver(library, deployment.kind, known, directory)
            deployment.drivers.append(stack.enter_context(driver))
        yield deployment


@contextlib.contextmanager
def checked_load(
    deployment: Deployment, name: str, *, is_planned: bool
) -> Iterator[Callable[[], None]]:
    """Write and lock with every library during the block, and check the histories afterwards.

    Yields a function that waits until all of the libraries' threads have succeeded again.
    """
    deployment.prepare(is_planned)
    writers, contenders = {}, {}
    for driver in deployment.drivers:
        prefix = f"{name}:{driver.library}"
        keys = [deployment.key_at(node, f"{prefix}:{node.port}") for node in deployment.nodes]
        lock = deployment.key_at(deployment.leader(), f"{prefix}:lock")
        writers[driver.library] = [Writer(driver, key) for key in keys]
        contenders[driver.library] = [Contender(driver, lock), Contender(driver, lock)]
    workers = [worker for library in SOURCES for worker in writers[library] + contenders[library]]
    with running(workers):
        wait_for_progress(workers)
        yield partial(wait_for_progress, workers)
        deployment.cluster.wait_settled()
        wait_for_progress(workers)

    violations = deployment.cluster.errors_logged()
    for library in SOURCES:
        found = list(lock_violations([hold for each in contenders[library] for hold in each.holds]))
        may_double = not is_planned and (library, deployment.kind) not in NEVER_RESEND
        for writer in writers[library]:
            found += write_violations(writer.calls, deployment.numbers_in(writer.key), may_double)
        violations += [f"{library}: {text}" for text in found]
        summary = summary_of(writers[library], contenders[library])
        print(f"\n{deployment.kind}, {name}, {library}: {summary}", end="")
    assert not violations, "\n".join(violations)


def summary_of(writers: list[Writer], contenders: list[Contender]) -> str:
    pause = max(longest_pause(writer.calls) for writer in writers)
    calls = [call for writer in writers for call in writer.calls]
    failed = sum(not call.is_ok for call in calls)
    lock_wait = max(longest_pause(contender.calls) for contender in contenders)
    return f"pause {pause:.1f} s, {failed} of {len(calls)} writes failed, lock {lock_wait:.1f} s"


def test_a_frozen_leader_undoes_no_write_when_it_resumes(deployment: Deployment) -> None:
    with checked_load(deployment, "freeze", is_planned=False) as wait_for_clients:
        leader = deployment.leader()
        leader.pause()
        try:
            wait_for_clients()
        finally:
            leader.resume()


def test_requested_failovers_double_no_write(deployment: Deployment) -> None:
    with checked_load(deployment, "failover", is_planned=True) as wait_for_clients:
        for _ in range(3):
            deployment.request_failover()
            wait_for_clients()
            deployment.cluster.wait_settled()


def test_a_rolling_restart_doubles_no_write(deployment: Deployment) -> None:
    with checked_load(deployment, "restart", is_planned=True) as wait_for_clients:
        for node in deployment.nodes:
            assert node.stop() == 0
            deployment.cluster.start(node)
            wait_for_clients()


def test_clients_continue_while_the_leader_is_dead(deployment: Deployment) -> None:
    with checked_load(deployment, "kill", is_planned=False) as wait_for_clients:
        leader = deployment.leader()
        leader.kill()
        try:
            wait_for_clients()
        finally:
            deployment.cluster.start(leader)
