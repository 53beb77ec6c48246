"""Write pauses when a leader is killed, stopped or cut off, and during rolling restarts."""

import contextlib
import functools
import signal
import time
from collections.abc import Callable, Iterator

from bench.harness.bench import Bench
from bench.harness.pauses import Writers, writing
from bench.harness.processes import Build
from bench.harness.three_nodes import Node, RespkvNodes, cluster_directory, even_tags, running_nodes
from bench.report import Figure
from respkv.keyspace.slots import slot_of
from tests.harness.fault_proxy import FaultProxy

WRITERS = 48  # each with its own hash tag
BEFORE_SECONDS = 1.0
RESUME = "writes of the leader's keys resume after"


class LoadedCluster:
    """A cluster under write load, with methods that inject and heal faults."""

    def __init__(self, nodes: RespkvNodes, writers: Writers, proxy: FaultProxy | None) -> None:
        self.nodes = nodes
        self.writers = writers
        self.proxy = proxy

    def tags_by_leader(self) -> dict[int, set[str]]:
        """Return the writers' hash tags, by the port of their leader."""
        leaders = self.nodes.slot_leaders()
        led: dict[int, set[str]] = {node.port: set() for node in self.nodes.nodes}
        for tag in writers_tags():
            led[leaders[slot_of(tag.encode())]].add(tag)
        return led

    def cut(self, node: Node) -> None:
        """Drop all traffic between this node and the others."""
        assert self.proxy is not None
        one = self.nodes.nodes.index(node)
        others = [number for number in range(len(self.nodes.nodes)) if number != one]
        self.proxy.cut(*[pair for other in others for pair in ((one, other), (other, one))])

    def heal(self, node: Node) -> None:
        """Restore all links."""
        assert self.proxy is not None
        self.proxy.cut()

    def kill(self, node: Node) -> None:
        """Kill the node with SIGKILL."""
        node.kill()

    def restart(self, node: Node) -> None:
        """Restart a node that has exited."""
        node.start()

    def pause(self, node: Node) -> None:
        """Pause the node with SIGSTOP; its connections stay open."""
        node.process.send_signal(signal.SIGSTOP)

    def resume(self, node: Node) -> None:
        """Resume the node with SIGCONT."""
        node.process.send_signal(signal.SIGCONT)

    def stop(self, node: Node) -> None:
        """Stop the node with SIGTERM: it transfers leadership and exits."""
        node.close()


def writers_tags() -> list[str]:
    """Return the writers' hash tags, spread evenly over the slots."""
    tags = even_tags()
    return tags[:: len(tags) // WRITERS]


@contextlib.contextmanager
def loaded(bench: Bench, build: Build, with_proxy: bool = False) -> Iterator[LoadedCluster]:
    """Run three nodes with default settings, under write load."""
    with contextlib.ExitStack() as stack:
        nodes = RespkvNodes(build, stack.enter_context(cluster_directory(bench.scratch)))
        proxy = None
        if with_proxy:
            proxy = FaultProxy(len(nodes.nodes))
            stack.callback(proxy.close)
            for number, node in enumerate(nodes.nodes):
                node.argv += ["--cluster-announce-bus-port", str(proxy.ports[number])]
                proxy.targets[number] = node.peer_port
        stack.enter_context(running_nodes(nodes))
        if proxy is not None:
            proxy.node_ids = nodes.ids()
            proxy.drop_connections()  # the proxy cannot attribute earlier connections to a node
            nodes.wait_ready()
        ports = [node.port for node in nodes.nodes]
        writers = stack.enter_context(writing(ports, writers_tags()))
        yield LoadedCluster(nodes, writers, proxy)


class _FaultKind:
    """A kind of fault: how to inject and heal it, and the time within which writes count as back."""

    def __init__(
        self,
        name: str,
        fault: Callable[[LoadedCluster, Node], None],
        heal: Callable[[LoadedCluster, Node], None],
        resume_ms: float,
        with_proxy: bool = False,
    ) -> None:
        self.name = name
        self.fault = fault
        self.heal = heal
        self.resume_ms = resume_ms
        self.with_proxy = with_proxy


KILL = _FaultKind("kill -9", LoadedCluster.kill, LoadedCluster.restart, 1_500)
STOP = _FaultKind("SIGSTOP", LoadedCluster.pause, LoadedCluster.resume, 3_000)
CUT = _FaultKind("silent link cut", LoadedCluster.cut, LoadedCluster.heal, 3_000, with_proxy=True)


def _measure(bench: Bench, kind: _FaultKind) -> list[Figure]:
    def figure(name: str, unit: str, *, counts_failures: bool = False) -> Figure:
        return Figure(f"{kind.name}: {name}", unit, counts_failures=counts_failures)

    share = figure(f"writes back in {kind.resume_ms / 1e3:g} s", "of all")
    resumed = figure(RESUME, "ms")
    others = figure("pause of other leaders' keys", "ms")
    worst = figure("worst pause of other leaders' keys", "ms")
    noise = figure("longest pause in the second before", "ms")
    failed = figure("writes given up", "writes", counts_failures=True)
    for build in bench.respkv_builds():
        with loaded(bench, build, kind.with_proxy) as cluster:
            for number in range(bench.faults):
                found = _one_fault(bench, cluster, kind)
                for taken, value in zip((resumed, others, noise), found, strict=True):
                    taken.add(build.name, value)
                bench.say(
                    f"{kind.name} {number + 1} of {bench.faults}, {build.name}: resumed after "
                    f"{found[0]:.0f} ms, others paused {found[1]:.0f} ms, before {found[2]:.0f} ms"
                )
        in_time = [value <= kind.resume_ms for value in resumed.rounds[build.name]]
        share.add(build.name, sum(in_time) / len(in_time))
        worst.add(build.name, max(others.rounds[build.name]))
        errors = [write for write in cluster.writers.slow if write.error is not None]
        failed.add(build.name, len(errors))
        resumed.commands[build.name] = cluster.nodes.command_line()
    return [share, resumed, others, worst, noise, failed]


def _one_fault(
    bench: Bench, cluster: LoadedCluster, kind: _FaultKind
) -> tuple[float, float, float]:
    """Inject and heal one fault, and return three durations in ms.

    They are the time until all of the leader's keys are written again, the longest pause of other
    keys, and the longest pause before the fault (the noise).
    """
    cluster.nodes.wait_ready()
    led = cluster.tags_by_leader()
    time.sleep(BEFORE_SECONDS)
    node = bench.rng.choice([node for node in cluster.nodes.nodes if led[node.port]])
    injected = time.monotonic()
    kind.fault(cluster, node)
    time.sleep(kind.resume_ms / 1e3 + 0.5)
    others = set(writers_tags()) - led[node.port]
    ended = time.monotonic()
    kind.heal(cluster, node)
    cluster.nodes.wait_ready()  # so that every stalled write has finished and been reported
    back = [cluster.writers.longest(injected, ended, {tag}) for tag in led[node.port]]
    resumed = max(
        [(write.ended - injected) * 1e3 for write in back if write is not None], default=0
    )
    return (
        resumed,
        cluster.writers.longest_ms(injected, ended, others),
        cluster.writers.longest_ended_ms(injected - BEFORE_SECONDS, injected),
    )


def restarts(bench: Bench) -> list[Figure]:
    """Stop each node in turn with SIGTERM and restart it; expect no errors or long pauses."""
    stop = Figure("graceful stop: longest pause", "ms")
    roll = Figure("rolling restart: longest pause", "ms")
    retried = Figure("rolling restart: writes sent again", "writes")
    failed = Figure("rolling restart: client errors", "errors", counts_failures=True)

    def measure(build: Build) -> None:
        tags = set(writers_tags())
        with loaded(bench, build) as cluster:
            cluster.nodes.wait_ready()
            time.sleep(BEFORE_SECONDS)
            began = time.monotonic()
            for node in cluster.nodes.nodes:
                stopped = time.monotonic()
                cluster.stop(node)
                time.sleep(BEFORE_SECONDS)
                pause = cluster.writers.longest_ms(stopped, time.monotonic(), tags)
                stop.add(build.name, pause)
                cluster.restart(node)
                cluster.nodes.wait_ready()
            ended = time.monotonic()
        slow = cluster.writers.slow
        roll.add(build.name, cluster.writers.longest_ms(began, ended, tags))
        retried.add(build.name, sum(write.retries > 0 for write in slow))
        failed.add(build.name, sum(write.error is not None for write in slow))
        roll.commands[build.name] = cluster.nodes.command_line()
        bench.say(
            f"{build.name}: {roll.rounds[build.name][-1]:.0f} ms at most, "
            f"{retried.rounds[build.name][-1]:.0f} writes retried"
        )

    for number in range(bench.rounds):
        bench.say(f"rolling restart, round {number + 1} of {bench.rounds}")
        for build in bench.respkv_builds():
            measure(build)
    return [stop, roll, retried, failed]


FAULTS: dict[str, Callable[[Bench], list[Figure]]] = {
    "failover": functools.partial(_measure, kind=KILL),
    "sigstop": functools.partial(_measure, kind=STOP),
    "link-cut": functools.partial(_measure, kind=CUT),
    "restarts": restarts,
}
