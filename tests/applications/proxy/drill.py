"""Three nodes with the product's timeouts, a proxy that reaches them by TLS, and their faults."""

import json
import os
import re
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.harness.fault_proxy import FaultProxy
from tests.harness.local_cluster import LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.proxy_process import ProxyProcess
from tests.harness.wait import TimedOut, wait_until
from tests.proxy.test_process import tls_options

FAULTS = ("kill", "freeze", "stop", "cut")
# The first two are the node that the proxy uses. The last fails while it uses a follower.
VICTIMS = ("leader", "follower", "other leader")
OUTAGE_SECONDS = 6


class Drill:
    """`cluster` and `proxy` run within `running`."""

    def __init__(
        self, directory: Path, node_options: Sequence[str], proxy_options: Sequence[str]
    ) -> None:
        of_nodes, of_proxy = tls_options(directory)
        self._bus = FaultProxy(3)
        self.cluster = LocalReplicated(
            directory, *of_nodes, *node_options, proxy=self._bus, default_timeout=True
        )
        self._by_tls_port = {listening_port(): node for node in self.cluster.nodes}
        for port, node in self._by_tls_port.items():
            node.options += ("--tls-port", str(port))
        self.proxy = ProxyProcess(directory, list(self._by_tls_port), *of_proxy, *proxy_options)

    @contextmanager
    def running(self) -> Iterator[None]:
        with ExitStack() as stack:
            stack.callback(self._bus.close)
            stack.enter_context(self.cluster)
            files = [json.loads(node.membership_file()) for node in self.cluster.nodes]
            self._bus.node_ids = [each["node_id"].encode() for each in files]
            self._bus.drop_connections()  # it cannot tell who has made those
            self.cluster.wait_settled()
            stack.enter_context(self.proxy)
            yield
            assert self.cluster.errors_logged() == []
            assert "Traceback" not in self.proxy.log_text(), self.proxy.log_text()

    def count(self, name: str) -> int:
        """Return one of the proxy's counters."""
        return int(self.proxy.metric(f"{name}_total"))

    def longest_pause(self) -> float:
        """Return the seconds of the longest pause in the proxy's log."""
        return max(map(float, re.findall(r"pause of ([\d.]+) s", self.proxy.log_text())), default=0)

    def evidence(self) -> str:
        """Return what tells a starved machine from a fault of the proxy."""
        load = f"load average {os.getloadavg()[0]:.1f} on {os.process_cpu_count()} cores"
        return f"{load}; the proxy's log:\n{self.proxy.log_text()}"

    @contextmanager
    def failed(self, fault: str, role: str, progress: Callable[[], None]) -> Iterator[None]:
        """Let a node fail under load, and repair it after the block."""
        victim = self._arrange(role, progress)
        others = [node for node in self.cluster.nodes if node is not victim]
        moves = self.count("moves")
        with self._broken(victim, fault):
            yield
            wait_until(lambda: any(node.leads() for node in others) and self._used() in others)
            assert role == "other leader" or self.count("moves") > moves

    def outage(self, progress: Callable[[], None]) -> None:
        """Freeze both followers of the proxy's node, whose last writes thus commit much later."""
        leader = self._arrange("leader", progress)
        followers = [node for node in self.cluster.nodes if node is not leader]
        for node in followers:
            node.pause()
        time.sleep(OUTAGE_SECONDS)  # the length of the fault, and no wait for an event
        self.cluster.resume(*followers)
        self.proxy.wait(lambda: self.longest_pause() > OUTAGE_SECONDS - 1)

    @contextmanager
    def _broken(self, node: LocalNode, fault: str) -> Iterator[None]:
        if fault == "kill":
            node.kill()
        elif fault == "stop":
            assert node.stop() == 0
        elif fault == "freeze":
            node.pause()
        else:
            at = self.cluster.nodes.index(node)
            self._bus.cut(*[pair for each in range(3) for pair in ((at, each), (each, at))])
        yield
        self._bus.cut()
        if node.is_running:
            self.cluster.resume(node)
        else:
            self.cluster.start(node)

    def _used(self) -> LocalNode | None:
        found = re.search(r":(\d+)", self.proxy.get("/health"))
        return found and self._by_tls_port[int(found[1])]

    def _arrange(self, role: str, progress: Callable[[], None]) -> LocalNode:
        """Transfer the leadership until a node has this role under load, and return that node."""
        for _ in range(10):
            progress()
            used, leader = self._used(), self.cluster.leader()
            if used is not None and (used is leader) == (role == "leader"):
                return used if role == "follower" else leader
            if used is not None:
                self._transfer(leader, used)
        raise AssertionError(f"no node has become the {role}; {self.evidence()}")

    def _transfer(self, leader: LocalNode, used: LocalNode) -> None:
        """Give the leadership to the proxy's node, or take it from there."""
        with ExitStack() as stack:
            if used is not leader:  # the successor is the follower with the longest log
                (third,) = set(self.cluster.nodes) - {leader, used}
                stack.enter_context(self._broken(third, "cut"))
                leader.call("SET", "ahead", "")
            # It is refused while the successor has failed too recently, and abandoned after 5 s.
            wait_until(lambda: leader.call("SENTINEL", "FAILOVER", "mymaster") == b"OK")
            with suppress(TimedOut):
                wait_until(lambda: not leader.leads(), seconds=10)
        self.cluster.wait_settled()
