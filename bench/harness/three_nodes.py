"""Local clusters of respkv, etcd or Redis (three nodes by default) that fsync every write."""

import base64
import contextlib
import json
import re
import shutil
import ssl
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bench.harness.client import Client
from bench.harness.delays import LOCAL, disk_environment, peer_host, server_options
from bench.harness.processes import Build, MeasuredProcess
from respkv.data.keyspace.slots import slot_of
from tests.harness.certificates import Authority
from tests.harness.ports import listening_port

NODES = 3
READY_SECONDS = 60
# Leaders must be stable this long: they move back one at a time, half a second apart
SETTLED_SECONDS = 1.2
TAGS = 96  # the load is even only if this is a multiple of the number of partitions
SLOTS = 16_384


def even_tags(count: int = TAGS) -> list[str]:
    """Return hash tags whose slots are spread evenly over the slot range."""
    found: dict[int, str] = {}
    number = 0
    while len(found) < count:
        found.setdefault(slot_of(b"%d" % number) * count // SLOTS, str(number))
        number += 1
    return [found[index] for index in range(count)]


class Node(MeasuredProcess):
    """A node's process, ports and command line."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.port, self.peer_port = listening_port(), listening_port()
        self.argv: list[str] = []

    def start(self) -> None:
        """Start or restart the node."""
        self.launch([*self.argv, *server_options()], **disk_environment())


class Nodes:
    """Base class of the local clusters; `running_nodes` starts and stops them."""

    def __init__(self, home: Path, count: int = NODES) -> None:
        self.nodes = [Node(home / f"node{number}") for number in range(count)]

    def start(self) -> None:
        """Start all nodes and wait until they accept writes.

        Raises:
            RuntimeError: a node exited, or the cluster is not ready within a minute.
        """
        for node in self.nodes:
            node.start()
        self.wait_ready()

    def wait_ready(self) -> None:
        """Wait until the cluster accepts writes."""
        deadline = time.monotonic() + READY_SECONDS
        while not self.is_ready():
            ended = [node for node in self.nodes if node.process.poll() is not None]
            if ended or time.monotonic() > deadline:
                logs = "\n".join(node.log_end() for node in ended or self.nodes)
                raise RuntimeError(f"{self.command_line()} did not start:\n{logs}")
            time.sleep(0.05)

    def is_ready(self) -> bool:
        """Return whether the cluster accepts writes."""
        raise NotImplementedError

    def command_line(self) -> str:
        """Return the command line of one node as printed in reports."""
        raise NotImplementedError

    def cpu_seconds(self) -> float:
        """Return the CPU time used by all nodes."""
        return sum(node.cpu_seconds() for node in self.nodes)


class RespNodes(Nodes):
    """Base class of the deployments that speak RESP."""

    needs_wait = False  # whether a write is replicated only once WAIT has replied
    is_sharded = True
    forwards_writes = False  # if so, the clients are spread over all nodes

    def __init__(self, home: Path, count: int = NODES) -> None:
        super().__init__(home, count)
        self.tls: ssl.SSLContext | None = None  # for clients
        self.ca_file = ""
        self.tls_ports: dict[int, int] = {}  # by plaintext port

    def enable_tls(self, home: Path) -> None:
        """Give each node a TLS port for clients. The nodes must not have started yet."""
        authority = Authority(home)
        own = authority.issue("server")
        self.ca_file = authority.cert
        self.tls = ssl.create_default_context(cafile=authority.cert)
        for node in self.nodes:
            port = self.tls_ports[node.port] = listening_port()
            node.argv += ["--tls-port", str(port), "--tls-auth-clients", "no"]
            node.argv += ["--tls-cert-file", own.cert, "--tls-key-file", own.key]

    def set_appendfsync(self, policy: str) -> None:
        """Change the policy. The nodes must not have started yet."""
        for node in self.nodes:
            node.argv[node.argv.index("--appendfsync") + 1] = policy

    def client_ports(self) -> list[int]:
        """Return the ports that accept writes, starting with the leader of the first slot."""
        if self.forwards_writes:
            return [node.port for node in self.leader_first()]
        return list(dict.fromkeys(self.slot_leaders()))

    def slot_leaders(self) -> list[int]:
        """Return the port that accepts writes for each slot."""
        raise NotImplementedError

    def leader_first(self) -> list[Node]:
        """Return the nodes, starting with the leader of the first slot."""
        port = self.slot_leaders()[0]
        return sorted(self.nodes, key=lambda node: node.port != port)

    def zone_addresses(self) -> list[str]:
        """Return the HOST:PORT to which each zone's clients connect, the leader's zone first.

        The list is empty if clients connect to the leaders directly.
        """
        if self.is_sharded or (peer_host() == LOCAL and not self.forwards_writes):
            return []
        leader, *followers = self.leader_first()
        others = [
            f"{peer_host()}:{leader.port}" if self.needs_wait else f"{LOCAL}:{node.port}"
            for node in followers
        ]
        return [f"{LOCAL}:{leader.port}", *others]

    def describe_clients(self) -> str:
        """Return a comment for reports on how clients connect under simulated delays."""
        if self.is_sharded:
            route = "clients reach the leader of each key without delay"
        elif self.needs_wait:
            route = "clients are in three zones, and those of two zones cross to the primary"
        else:
            route = "clients are in three zones, and each uses the node of its zone"
        if self.needs_wait:
            return f"# peers: {route}; a round trip that writes ends with WAIT 1 0; reads ask no quorum"
        return f"# respkv: {route}"

    def endpoints(self) -> list[str]:
        """Return a PORT:TAG,... argument of `load` for each node that accepts writes."""
        if self.forwards_writes:
            ports, spread = self.client_ports(), even_tags()
            return [f"{port}:{','.join(spread[at :: len(ports)])}" for at, port in enumerate(ports)]
        leaders = self.slot_leaders()
        tags: dict[int, list[str]] = {node.port: [] for node in self.nodes if node.port in leaders}
        for tag in even_tags():
            tags[leaders[slot_of(tag.encode())]].append(tag)
        return [f"{port}:{','.join(led)}" for port, led in tags.items()]


class RespkvNodes(RespNodes):
    """A respkv cluster of one build, with default settings apart from the options in `more`."""

    def __init__(self, build: Build, home: Path, *more: str, count: int = NODES) -> None:
        super().__init__(home, count)
        self._build = build
        self._more = more
        peers = ",".join(f"{peer_host()}:{node.port}" for node in self.nodes)
        for node in self.nodes:
            node.argv = [
                *build.command(str(node.port), str(node.directory), "always"),
                *("--cluster-enabled", "yes", "--cluster-peers", peers),
                *("--cluster-port", str(node.peer_port), "--cluster-announce-ip", peer_host()),
                *more,
            ]

    def start(self) -> None:
        """Start, and record the size of the cache."""
        super().start()
        self._build.record_cache_size(self.nodes[0].port)

    def command_line(self) -> str:
        """Return the command line of one node as printed in reports."""
        return self._build.command_line(
            "always", "--cluster-enabled", "yes", "--cluster-peers", "PEERS", *self._more
        )

    def is_ready(self) -> bool:
        """Return whether all nodes agree on the leaders, and still do after SETTLED_SECONDS."""
        seen = self.slot_leaders()
        if not seen:
            return False
        time.sleep(SETTLED_SECONDS)
        return self.slot_leaders() == seen

    def slot_leaders(self) -> list[int]:
        """Return the port of each slot's leader.

        The list is empty unless the running nodes agree, every slot has a leader, and every running
        node leads a slot.
        """
        views = []
        for node in self.nodes:
            if node.process.poll() is None:
                with contextlib.suppress(OSError, RuntimeError), Client(node.port) as client:
                    views.append(_leaders(client.call(b"CLUSTER", b"NODES").decode()))
        running = [node for node in self.nodes if node.process.poll() is None]
        if not views or len(views) != len(running) or any(view != views[0] for view in views):
            return []
        ports = set(views[0])
        complete = 0 not in ports and ports == {node.port for node in running}
        return views[0] if complete else []

    def ids(self) -> list[bytes]:
        """Return the nodes' ids."""
        found = []
        for node in self.nodes:
            with Client(node.port) as client:
                found.append(client.call(b"CLUSTER", b"MYID"))
        return found


def _leaders(text: str) -> list[int]:
    """Parse a CLUSTER NODES reply into the leader's port for each slot; 0 if there is none."""
    found = [0] * SLOTS
    for line in text.splitlines():
        argv = line.split()
        port = int(argv[1].partition("@")[0].rpartition(":")[2])
        for word in argv[8:]:
            first, _, last = word.partition("-")
            for slot in range(int(first), int(last or first) + 1):
                found[slot] = port
    return found


class ReplicatedNodes(RespkvNodes):
    """Nodes of one build in replicated mode."""

    is_sharded = False
    forwards_writes = True

    def __init__(self, build: Build, home: Path, *more: str, count: int = NODES) -> None:
        mode = "--cluster-enabled", "no", "--report-role", "actual"  # `leader` reads the roles
        super().__init__(build, home, *mode, *more, count=count)

    def leader(self) -> Node | None:
        """Return the leader; None if there is none, the nodes disagree, or one is loading."""
        ports = set()
        for node in self.nodes:
            if node.process.poll() is not None:
                continue
            try:
                with Client(node.port) as client:
                    if client.info("loading") != "0":
                        return None
                    is_leader = client.info("role") == "master"
                    ports.add(node.port if is_leader else int(client.info("master_port")))
            except OSError, RuntimeError:
                return None
        found = [node for node in self.nodes if ports == {node.port}]
        return found[0] if found else None

    def is_ready(self) -> bool:
        """Return whether all running nodes agree on a leader."""
        return self.leader() is not None

    def slot_leaders(self) -> list[int]:
        """Return the leader's port for each slot."""
        return [self.leader_and_followers()[0].port] * SLOTS

    def leader_and_followers(self) -> tuple[Node, list[Node]]:
        """Return the leader and the followers, once the nodes agree."""
        while (leader := self.leader()) is None:
            self.wait_ready()
        return leader, [node for node in self.nodes if node is not leader]


class EtcdNodes(Nodes):
    """An etcd cluster with default settings."""

    def __init__(self, program: str, home: Path) -> None:
        super().__init__(home)
        self._program = program
        members = ",".join(f"{n.directory.name}={_url(n.peer_port)}" for n in self.nodes)
        for node in self.nodes:
            node.argv = self._words(
                node.directory.name, str(node.directory), _url(node.port), _url(node.peer_port),
                members,
            )  # fmt: skip

    def _words(self, name: str, directory: str, url: str, peer: str, members: str) -> list[str]:
        return [
            self._program, "--name", name, "--data-dir", directory,
            "--listen-client-urls", url, "--advertise-client-urls", url,
            "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
            "--initial-cluster", members, "--log-level", "error",
        ]  # fmt: skip

    def command_line(self) -> str:
        """Return the command line of one node as printed in reports."""
        argv = self._words("NAME", "DIR", "URL", "PEER-URL", "MEMBERS")
        return " ".join([Path(argv[0]).name, *argv[1:]])

    def is_ready(self) -> bool:
        """Return whether every node accepts a put."""
        body = {"key": _base64(b"started"), "value": _base64(b"1")}
        with contextlib.suppress(OSError):
            for node in self.nodes:
                self.call(node, "kv/put", body)
            return True
        return False

    def call(self, node: Node, method: str, body: dict[str, Any]) -> dict[str, Any]:
        """Call a method through the node's HTTP gateway."""
        data = json.dumps(body).encode()
        with urllib.request.urlopen(f"{_url(node.port)}/v3/{method}", data, 5) as reply:
            answer: dict[str, Any] = json.loads(reply.read())
        return answer

    def revision(self) -> int:
        """Return the store's revision, which every put increments."""
        answer = self.call(self.nodes[0], "kv/range", {"key": _base64(b"started")})
        return int(answer["header"]["revision"])

    def leader_first(self) -> list[Node]:
        """Return the nodes, leader first."""
        status = [self.call(node, "maintenance/status", {}) for node in self.nodes]
        leads = [answer["leader"] == answer["header"]["member_id"] for answer in status]
        first = leads.index(True)
        return self.nodes[first:] + self.nodes[:first]

    def handled(self, method: str) -> dict[str, int]:
        """Return the number of handled calls of a gRPC method by status, over all nodes."""
        counts: dict[str, int] = {}
        for node in self.nodes:
            with urllib.request.urlopen(f"{_url(node.port)}/metrics", None, 5) as reply:
                text = reply.read().decode()
            pattern = (
                rf'^grpc_server_handled_total{{grpc_code="(\w+)",grpc_method="{method}",.*}} (\S+)'
            )
            for code, count in re.findall(pattern, text, re.MULTILINE):
                counts[code] = counts.get(code, 0) + int(float(count))
        return counts


def _url(port: int) -> str:
    return f"http://127.0.0.1:{port}"


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


@contextlib.contextmanager
def cluster_directory(scratch: Path) -> Iterator[Path]:
    """Create a directory for one cluster, and delete it afterwards."""
    home = Path(tempfile.mkdtemp(prefix="nodes-", dir=scratch))
    try:
        yield home
    finally:
        shutil.rmtree(home, ignore_errors=True)


@contextlib.contextmanager
def running_nodes(nodes: Nodes) -> Iterator[None]:
    """Run the nodes until the end of the block."""
    try:
        nodes.start()
        yield
    finally:
        for node in nodes.nodes:
            node.close()
