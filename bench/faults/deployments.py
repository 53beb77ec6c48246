"""Three nodes with automatic failover, whose leader can be cut off from the others."""

import contextlib
from pathlib import Path

from bench.harness.client import Client
from bench.harness.delays import peer_host
from bench.harness.processes import Build
from bench.harness.redis_nodes import RedisNodes
from bench.harness.three_nodes import NODES, Node, ReplicatedNodes
from tests.harness.fault_proxy import FaultProxy

# What the manual of Sentinel recommends against lost writes
SAFETY = ("--min-replicas-to-write", "1", "--min-replicas-max-lag", "10")
# It detects a failure as soon as respkv does. The default is 30 s, and the manual's example 5 s.
SENTINEL = (
    "monitor main {} {} 2",
    "down-after-milliseconds main 1000",
    "failover-timeout main 3000",
)


class RespkvFailover(ReplicatedNodes):
    """Replicated mode with default settings. With a proxy, all links between nodes pass it."""

    def __init__(self, build: Build, home: Path, proxy: FaultProxy | None) -> None:
        super().__init__(build, home)
        self._proxy = proxy
        if proxy is not None:
            for number, node in enumerate(self.nodes):
                node.argv += ["--cluster-announce-bus-port", str(proxy.ports[number])]
                node.argv += ["--report-cluster", "slots"]  # `ids` needs CLUSTER MYID
                proxy.targets[number] = node.peer_port

    def start(self) -> None:
        super().start()
        if self._proxy is not None:
            self._proxy.node_ids = self.ids()
            self._proxy.drop_connections()  # it cannot attribute earlier connections to a node

    def first_leader(self) -> Node:
        return self.leader_and_followers()[0]


class SentinelFailover(RedisNodes):
    """A primary, two replicas and three sentinels. With a proxy, they reach the primary through it."""

    def __init__(self, build: Build, home: Path, proxy: FaultProxy | None) -> None:
        super().__init__(build, home)
        port = self.nodes[0].port
        if proxy is not None:
            proxy.targets[0], port = port, proxy.ports[0]
        for node in self.nodes[1:]:
            node.argv[-1] = f"{peer_host()} {port}"
        for node in self.nodes:
            node.argv += SAFETY
        for number in range(NODES):
            sentinel, file = Node(home / f"sentinel{number}"), home / f"sentinel{number}.conf"
            lines = [f"sentinel {line.format(peer_host(), port)}" for line in SENTINEL]
            file.write_text("\n".join(["bind 127.0.0.1", f"port {sentinel.port}", *lines, ""]))
            sentinel.argv = [build.program, str(file), "--sentinel"]
            self.nodes.append(sentinel)

    def command_line(self) -> str:
        sentinel = "; ".join(SENTINEL).format(peer_host(), "MASTER")
        return f"{super().command_line()} {' '.join(SAFETY)}  # 3 sentinels: {sentinel}"

    def is_ready(self) -> bool:
        """Return whether the replicas are online, and each sentinel knows all other processes."""
        with contextlib.suppress(OSError, RuntimeError):
            return super().is_ready() and all(map(_knows_all, self.nodes[NODES:]))
        return False

    def first_leader(self) -> Node:
        return self.nodes[0]


def _knows_all(sentinel: Node) -> bool:
    with Client(sentinel.port) as client:
        replicas = client.call(b"SENTINEL", b"REPLICAS", b"main").count(b"master-link-status ok")
        return replicas == NODES - 1 and f"sentinels={NODES}" in client.info("master0")
