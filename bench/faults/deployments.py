"""Three nodes with automatic failover, whose leader can be cut off, and their redis-py clients."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from redis import Redis
from redis.sentinel import Sentinel

from bench.faults.application import Connect
from bench.harness.client import Client
from bench.harness.delays import LOCAL
from bench.harness.processes import Build
from bench.harness.redis_nodes import RedisNodes
from bench.harness.three_nodes import NODES, Node, ReplicatedNodes
from bench.proxy.site import proxy_of
from tests.harness.fault_proxy import FaultProxy

# What the manual of Sentinel recommends against lost writes
SAFETY = ("--min-replicas-to-write", "1", "--min-replicas-max-lag", "10")
# It detects a failure as soon as respkv does. The default is 30 s, and the manual's example 5 s.
SENTINEL = (
    "monitor main {} {} 2",
    "down-after-milliseconds main 1000",
    "failover-timeout main 3000",
)
# A careful user's timeouts, instead of 5 s: as long as Sentinel's own, and for sentinels that of
# redis-py's manual. The client keeps its default of no retries. In redis-py 8.2, a retry returns to
# the old primary without asking a sentinel, so that it fails too, and only lengthens the pause.
TIMEOUT_SECONDS, SENTINEL_TIMEOUT_SECONDS = 1, 0.1


class RespkvFailover(ReplicatedNodes):
    """Replicated mode with default settings. The nodes reach each other through `links`, if any."""

    def __init__(self, build: Build, home: Path, links: FaultProxy | None) -> None:
        super().__init__(build, home)
        self.links = links
        self._home = home
        if links is not None:
            for number, node in enumerate(self.nodes):
                node.argv += ["--cluster-announce-bus-port", str(links.ports[number])]
                node.argv += ["--report-cluster", "slots"]  # `ids` needs CLUSTER MYID
                links.targets[number] = node.peer_port

    def start(self) -> None:
        super().start()
        if self.links is not None:
            self.links.node_ids = self.ids()
            self.links.drop_connections()  # it cannot attribute earlier connections to a node

    def first_leader(self) -> Node:
        return self.leader_and_followers()[0]

    def command_line(self) -> str:
        return f"{super().command_line()}  # clients: redis.Redis(HOST, PORT) at respkv proxy"

    @contextlib.contextmanager
    def clients(self) -> Iterator[Connect]:
        """Run `respkv proxy`. It begins at the leader, so it loses its own node too."""
        with proxy_of(self._build, self._home, self.first_leader().port) as proxy:
            yield lambda: Redis(LOCAL, proxy.port)


class SentinelFailover(RedisNodes):
    """A primary, two replicas and three sentinels. They reach the primary through `links`, if any."""

    def __init__(self, build: Build, home: Path, links: FaultProxy | None) -> None:
        super().__init__(build, home)
        self.links = links
        port = self.nodes[0].port
        if links is not None:
            links.targets[0], port = port, links.ports[0]
        for node in self.nodes[1:]:
            node.argv[-1] = f"{LOCAL} {port}"
        for node in self.nodes:
            node.argv += SAFETY
        for number in range(NODES):
            sentinel, file = Node(home / f"sentinel{number}"), home / f"sentinel{number}.conf"
            lines = [f"sentinel {line.format(LOCAL, port)}" for line in SENTINEL]
            file.write_text("\n".join(["bind 127.0.0.1", f"port {sentinel.port}", *lines, ""]))
            sentinel.argv = [build.program, str(file), "--sentinel"]
            self.nodes.append(sentinel)

    def command_line(self) -> str:
        sentinel = "; ".join(SENTINEL).format(LOCAL, "MASTER")
        return (
            f"{super().command_line()} {' '.join(SAFETY)}  # 3 sentinels: {sentinel}; clients: "
            f"redis-py's Sentinel, socket_timeout {TIMEOUT_SECONDS} s "
            f"({SENTINEL_TIMEOUT_SECONDS} s for sentinels), no retries"
        )

    def is_ready(self) -> bool:
        """Return whether the replicas are online, and each sentinel knows all other processes."""
        with contextlib.suppress(OSError, RuntimeError):
            return super().is_ready() and all(map(_knows_all, self.nodes[NODES:]))
        return False

    def first_leader(self) -> Node:
        return self.nodes[0]

    @contextlib.contextmanager
    def clients(self) -> Iterator[Connect]:
        """Let each client ask the sentinels for the primary."""
        direct_ports = {self.links.ports[0]: self.nodes[0].port} if self.links else {}
        with contextlib.ExitStack() as stack:

            def connect() -> Redis:
                # Not shared, because threads can damage its list of sentinels as it reorders them.
                sentinel = stack.enter_context(_DirectSentinel(self.nodes[NODES:], direct_ports))
                client: Redis = sentinel.master_for("main", **_timeouts(TIMEOUT_SECONDS))
                return client

            yield connect


class _DirectSentinel(Sentinel):
    """Leads clients past the links that can be cut, which are all that the sentinels know."""

    def __init__(self, sentinels: list[Node], direct_ports: dict[int, int]) -> None:
        addresses = [(LOCAL, node.port) for node in sentinels]
        super().__init__(addresses, sentinel_kwargs=_timeouts(SENTINEL_TIMEOUT_SECONDS))
        self._direct_ports = direct_ports

    def discover_master(self, service_name: str) -> tuple[str, int]:
        host, port = super().discover_master(service_name)
        return host, self._direct_ports.get(port, port)


def _timeouts(seconds: float) -> dict[str, Any]:
    return {"socket_timeout": seconds, "socket_connect_timeout": seconds}


def _knows_all(sentinel: Node) -> bool:
    with Client(sentinel.port) as client:
        replicas = client.call(b"SENTINEL", b"REPLICAS", b"main").count(b"master-link-status ok")
        return replicas == NODES - 1 and f"sentinels={NODES}" in client.info("master0")
