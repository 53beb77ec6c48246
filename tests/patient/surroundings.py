"""The servers of the patient programs, their CPU throttle, and their other clients."""

import contextlib
import re
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.harness.local_cluster import LONG_ELECTION_TIMEOUT, LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.idioms.deployments import Build
from tests.patient.disruptions import DISRUPTIONS, ReplicatedDisruption
from tests.patient.site import Site, exchange

STEADY = ("standalone", "leader", "follower", "cluster")
PLACEMENTS = (*STEADY, *DISRUPTIONS)
LIMIT_MIB = 256
RUNNING_SECONDS, STOPPED_SECONDS = 0.06, 0.04  # as a control group's quota of 0.6 CPUs
NEIGHBOUR_PAUSE_SECONDS = 0.02
TRIAL_STEPS = 5_000_000


@dataclass
class Servers:
    """The processes of a deployment."""

    nodes: list[ServerProcess]
    port_for: Callable[[str], int]  # where the programs with a hash tag connect
    is_sharded: bool = False
    plan_disruption: Callable[[], ReplicatedDisruption] | None = None

    def pop_peak_mib(self) -> int:
        """Return the highest resident memory of any node since the last call."""
        peaks = []
        for node in self.nodes:
            assert node.is_running, node.log_text()
            folder = Path(f"/proc/{node.process.pid}")
            peaks += re.findall(r"VmHWM:\s*(\d+)", (folder / "status").read_text())
            with contextlib.suppress(OSError):  # then it is the peak since the start
                (folder / "clear_refs").write_text("5")
        return max(map(int, peaks)) >> 10


@contextlib.contextmanager
def deployed(placement: str, build: Build, directory: Path, *options: str) -> Iterator[Servers]:
    """Start the servers for one of `PLACEMENTS`."""
    if placement == "standalone":
        server = ServerProcess(directory / "data", *options)
        server.source, server.executable = build.source, build.executable
        with server:
            yield Servers([server], lambda _: server.port)
        return
    kind = LocalCluster if placement == "cluster" else LocalReplicated
    cluster = kind(directory, *options, *LONG_ELECTION_TIMEOUT, source=build.source)
    for node in cluster.nodes:
        node.executable = build.executable

    def port_for(tag: str) -> int:
        if not isinstance(cluster, LocalReplicated):
            return cluster.leader_of(tag.encode()).port
        return (cluster.leader() if placement == "leader" else cluster.followers()[0]).port

    with cluster:
        servers = Servers([*cluster.nodes], port_for, placement == "cluster")
        if isinstance(cluster, LocalReplicated) and placement in DISRUPTIONS:
            servers.plan_disruption = partial(DISRUPTIONS[placement], cluster)
        yield servers
        assert cluster.errors_logged() == []


@contextlib.contextmanager
def _in_background(*tasks: Callable[[threading.Event], None]) -> Iterator[None]:
    """Run tasks until the block ends and sets their event; raise their errors then."""
    done = threading.Event()
    with ThreadPoolExecutor(len(tasks)) as pool:
        futures = [pool.submit(task, done) for task in tasks]
        try:
            yield
        finally:
            done.set()
    for future in futures:
        future.result()


def throttled(servers: Servers) -> contextlib.AbstractContextManager[None]:
    """Stop and continue the nodes in short cycles, which needs neither privileges nor CPU time."""

    def throttle(node: ServerProcess, done: threading.Event) -> None:
        while not done.wait(RUNNING_SECONDS):
            node.process.send_signal(signal.SIGSTOP)
            done.wait(STOPPED_SECONDS)
            node.process.send_signal(signal.SIGCONT)

    return _in_background(*[partial(throttle, node) for node in servers.nodes])


def script_speed(servers: Servers) -> float:
    """Return the steps of `WORK` that a node will run in a second, once it is throttled."""
    site, durations = Site(servers.port_for("trial"), "trial", TRIAL_STEPS), []
    for _ in range(5):
        began = time.monotonic()
        site.pipeline(site.work("count", 1))
        durations.append(time.monotonic() - began)
    return TRIAL_STEPS / min(durations) * RUNNING_SECONDS / (RUNNING_SECONDS + STOPPED_SECONDS)


def neighbours(
    servers: Servers, tag: str, ports: list[int]
) -> contextlib.AbstractContextManager[None]:
    """Run other patient clients: at these ports, or in cluster mode in this slot and two others."""
    if servers.is_sharded:
        sites = [Site(servers.port_for(each), each, 0) for each in (tag, f"{tag}1", f"{tag}2")]
    else:
        sites = [Site(port, tag, 0) for port in (ports * 3)[:3]]
    return _in_background(*[partial(_count, each, f"other{at}") for at, each in enumerate(sites)])


def _count(site: Site, name: str, done: threading.Event) -> None:
    """Increment a key with scripts, transactions and plain writes; each must count once."""
    key, count = site.key(name), 0
    try:
        with site.connect() as client:
            while not done.wait(NEIGHBOUR_PAUSE_SECONDS):
                exchange(client, site.work(name, 0))
                exchange(client, ["MULTI"], ["INCR", key], ["PUBLISH", key, "x"], ["EXEC"])
                count += 3
                replies = exchange(client, ["INCR", key], ["GET", key])
                assert replies == [count, b"%d" % count], f"counted {count}, but read {replies}"
    except (AssertionError, OSError) as error:
        raise AssertionError(f"another client: {error}") from error
