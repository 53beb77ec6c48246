"""Ages a deployment from `respkv init` under a paced load and failovers, then restores its backup.

Only the last node is ever killed. The other two and the backup never restart, so their memory and
descriptors must be level in the second half of the run. Only `cache-memory` differs from the
generated configuration, so that the cache is full by then.
"""

import contextlib
import itertools
import math
import os
import random
import re
import socket
import ssl
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import httpx
import redis

from tests.ageing import workloads
from tests.ageing.run import are_level, pools, writes
from tests.deploy.hosts import Deployment, Host, step
from tests.deploy.machines import output_of
from tests.deploy.on_hosts import Fault, cut_off, frozen, killed, ready_leader, scrape
from tests.deploy.writer import Writer, assert_stored
from tests.harness.client import Client, Command
from tests.harness.process import Process
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.processes.load.usage import usages

ROUND_SECONDS = 15
ROUNDS_PER_FAULT = 8  # fewer in a short run
PERIODS = 6  # `are_level` judges the last three
JUDGED_MINUTES_MIN = 30  # in a shorter run, caches and buffers are still filling
RESTORE_SECONDS = 1_200
BACKUP = "/var/lib/respkv-backup/production"


class Node:
    """A host, with the methods that the workloads call. Every connection uses TLS and logs in."""

    def __init__(self, host: Host) -> None:
        self.address = host.machine.address
        self._context = ssl.create_default_context(cafile=host.machine.path("/etc/respkv/ca.crt"))
        self._password = host.machine.path("/etc/respkv/password").read_text().strip()

    def raw_client(self) -> Client:
        plain = socket.create_connection((self.address, 6379), WAIT_TIMEOUT_SECONDS)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client = Client(self._context.wrap_socket(plain, server_hostname=self.address))
        assert client.call("AUTH", self._password) == b"OK"
        return client

    def pipeline(self, *commands: Command) -> list[Any]:
        with self.raw_client() as client:
            return client.pipeline(*commands)

    def call(self, *argv: str) -> Any:
        return self.pipeline(argv)[0]


@contextlib.contextmanager
def asked_to_step_down(leader: Host, _: list[Host]) -> Iterator[None]:
    def has_stepped_down() -> bool:
        if leads := b"role=leader" in Node(leader).call("INFO", "partitions"):
            Node(leader).call("SENTINEL", "FAILOVER", "mymaster")
        return not leads

    wait_until(has_stepped_down)
    yield


def _fail_over(deployment: Deployment, writers: list[Writer], faults: Iterator[Fault]) -> None:
    """Fail the leader until the other nodes acknowledge writes again."""
    host = ready_leader(deployment)
    fault = killed if host is deployment.nodes[-1] else next(faults)
    others = [each for each in deployment.nodes if each is not host]
    waiting = [writers[deployment.nodes.index(each)] for each in others]
    with fault(host, others):
        began = time.monotonic()
        wait_until(lambda: all(each.seconds_to_write(began) for each in waiting))
        seconds = time.monotonic() - began
    print(f"leader {host.machine.address} {fault.__name__}: writes resumed in {seconds:.1f} s")


def _term(deployment: Deployment) -> int:
    with deployment.client_of(ready_leader(deployment)) as client:
        return client.info("partitions")["partition0"]["term"]


def _run_round(deployment: Deployment, node: Node) -> str:
    """Run the workloads at a node, and return the outcome. Only an election excuses an error."""
    site, term = SimpleNamespace(tls_client=Node.raw_client), _term(deployment)
    try:
        assert node.call("CONFIG", "SET", "cache-memory", "2mb") == b"OK"
        workloads.connections(site, node, tuple(random.sample(workloads.ACTIVITIES, 3)))
        workloads.scripts(site, node)
        writes(site, node)
        pools(site, node, size=10)
        scrape(deployment.own)
    except AssertionError, OSError, httpx.TransportError:
        print(traceback.format_exc())
        return "failed" if _term(deployment) == term else "interrupted"
    return "passed"


def _measure(deployment: Deployment) -> Counter[tuple[str, str]]:
    """Return the figures of the services that never restart, each with its child processes."""
    figures: Counter[tuple[str, str]] = Counter()
    for number, host in enumerate(deployment.nodes[:-1], 1):
        for name, service in host.services.items():
            owner = f"node{number}" if name == "respkv" else "backup"
            assert service.process.poll() is None, f"{owner} has exited"
            for usage in usages(service.process.pid):
                part = f"{owner} http" if usage.role == "http" else owner
                figures[part, "MB"] += usage.megabytes
                figures[part, "descriptors"] += usage.descriptors
    return figures


def _cpu_seconds() -> float:
    """Return the CPU time of this PID namespace: the nodes, the tools and the clients."""
    ticks = 0
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            ticks += sum(map(int, path.read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def _age(deployment: Deployment, writers: list[Writer], minutes: float) -> Iterator[str]:
    """Print a sample after each round, and yield the problems at the end."""
    nodes = itertools.cycle(map(Node, deployment.nodes))
    faults = itertools.cycle([asked_to_step_down, frozen, cut_off])
    rounds = max(math.ceil(minutes * 60 / ROUND_SECONDS), PERIODS)
    lowest = defaultdict(lambda: [math.inf] * PERIODS)
    outcomes: Counter[str] = Counter()
    began, cpu_before = time.monotonic(), _cpu_seconds()
    for number in range(rounds):
        if number % min(ROUNDS_PER_FAULT, rounds // PERIODS) == 0:
            _fail_over(deployment, writers, faults)
        outcomes[outcome := _run_round(deployment, next(nodes))] += 1
        time.sleep(max(began + (number + 1) * ROUND_SECONDS - time.monotonic(), 0))
        figures, period = _measure(deployment), number * PERIODS // rounds
        for figure, value in figures.items():
            lowest[figure][period] = min(lowest[figure][period], value)
        seconds = time.monotonic() - began
        samples = [
            f"{owner} {value:.1f}/{figures[owner, 'descriptors']}"
            for (owner, unit), value in sorted(figures.items())
            if unit == "MB"
        ]
        print(
            f"{seconds / 60:5.1f} min, round {number + 1}/{rounds} {outcome},",
            f"{(_cpu_seconds() - cpu_before) / seconds:.2f} cores;",
            f"MB/descriptors: {', '.join(samples)}",
        )
    print(f"rounds: {dict(outcomes)}\nthe lowest values in each sixth of the run:")
    is_level = are_level(lowest)
    if minutes < JUDGED_MINUTES_MIN:
        print(f"these are not judged in a run of under {JUDGED_MINUTES_MIN} minutes")
    elif not is_level:
        yield "memory or descriptors keep rising"
    if outcomes["failed"] or outcomes["passed"] < rounds / 2:
        yield "a round failed without an election, or most rounds were interrupted"


def _values(client: redis.Redis) -> list[bytes | None]:
    """Return the values that `writes` has overwritten in each round."""
    return client.mget(sorted(client.keys("{k}value:*")))


def _check_data(deployment: Deployment, keys: list[str], directory: Path) -> None:
    first = deployment.nodes[0]
    with deployment.client_of(ready_leader(deployment)) as client:
        values = _values(client)
        client.set("last", 1)
    for host in deployment.nodes:
        with deployment.client_of(host) as client:
            client.readonly()  # so that the node's own replica answers
            wait_until(lambda: client.get("last"))
            assert_stored(client, keys)
            assert _values(client) == values
    print(f"each node has all {len(keys)} acknowledged keys")
    first.services["respkv-backup"].stop()
    machine = first.machine
    server = "respkv server --dir /tmp/restored --port 7000 --unixsocket /run/restored"
    with Process(directory / "restored.log").spawn(machine.command(server.split())):
        for line in (
            f"backup verify {BACKUP}",
            "wait-ready --port 7000",
            f"restore {BACKUP} --port 7000 --no-users",
        ):
            print(output_of(machine.command(["respkv", *line.split()]), RESTORE_SECONDS), end="")
        path = str(machine.path("/run/restored"))
        with redis.Redis(unix_socket_path=path, socket_timeout=WAIT_TIMEOUT_SECONDS) as client:
            assert_stored(client, keys)
            assert _values(client) == values
    print(f"the restored backup has all {len(keys)} acknowledged keys")


def run(directory: Path, minutes: float) -> None:
    deployment = Deployment(directory)
    print(f"{deployment.own.machine.run('respkv --version').strip()} runs in {directory}")
    deployment.nodes[0].follow_until_it_works(*step("5. Back up"))
    deployment.own.follow(*step("6. Monitor"))
    clients = map(deployment.client_of, deployment.nodes)
    with contextlib.ExitStack() as stack:
        writers = [stack.enter_context(Writer(client, pause_seconds=0.5)) for client in clients]
        problems = list(_age(deployment, writers, minutes))
    print(f"the writers got {sum(len(each.errors) for each in writers)} errors")
    assert all(each.keys for each in writers)
    keys = [key for each in writers for key in each.keys]
    (directory / "acknowledged.txt").write_text("\n".join(keys))
    _check_data(deployment, keys, directory)
    for log in directory.glob("*.log"):
        if found := re.search("Traceback|internal error|InvariantViolation", log.read_text()):
            problems.append(f"{log.name} has logged a bug: {found[0]}")
    assert not problems, problems
    print("passed")
