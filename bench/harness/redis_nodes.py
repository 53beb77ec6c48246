"""Local deployments of Redis or Valkey in which three nodes fsync every write."""

import contextlib
import re
from pathlib import Path

from bench.harness.client import Client
from bench.harness.delays import peer_host
from bench.harness.processes import Build
from bench.harness.three_nodes import NODES, SLOTS, Node, RespNodes

MASTERS = 3
# By default, Redis waits 5 s before the first full sync of a replica.
_SYNC_AT_ONCE = ("--repl-diskless-sync-delay", "0")


class RedisNodes(RespNodes):
    """A master with two replicas."""

    needs_wait = True
    is_sharded = False

    def __init__(self, build: Build, home: Path) -> None:
        super().__init__(home)
        self._build = build
        master, *replicas = self.nodes
        for node in self.nodes:
            node.argv = build.command(str(node.port), str(node.directory), "always", *_SYNC_AT_ONCE)
        for node in replicas:
            node.argv += ["--replicaof", f"{peer_host()} {master.port}"]

    def command_line(self) -> str:
        """Return the command line of one node as printed in reports."""
        return self._build.command_line("always", f"[--replicaof {peer_host()} MASTER]")

    def is_ready(self) -> bool:
        """Return whether both replicas are online."""
        with contextlib.suppress(OSError, RuntimeError):
            return _has_replicas(self.nodes[0])
        return False

    def slot_leaders(self) -> list[int]:
        """Return the master's port for each slot."""
        return [self.nodes[0].port] * SLOTS


class RedisClusterNodes(RespNodes):
    """A cluster of three masters with two replicas each: as many copies as respkv keeps."""

    needs_wait = True

    def __init__(self, build: Build, home: Path) -> None:
        super().__init__(home, MASTERS * NODES)
        self._build = build
        self._masters = self.nodes[:MASTERS]
        for node in self.nodes:
            node.argv = [
                *build.command(str(node.port), str(node.directory), "always", *_SYNC_AT_ONCE),
                *("--cluster-enabled", "yes", "--cluster-port", str(node.peer_port)),
                # Slots spread with pings, which by default can be 7.5 s apart.
                *("--cluster-ping-interval", "200"),
            ]
        # The commands that form the cluster, and have not succeeded yet.
        self._steps: list[tuple[Node, str]] = []
        leaders = self.slot_leaders()
        for epoch, master in enumerate(self._masters, 1):
            first = leaders.index(master.port)
            last = first + leaders.count(master.port) - 1
            self._steps.append((master, f"SET-CONFIG-EPOCH {epoch}"))
            self._steps.append((master, f"ADDSLOTSRANGE {first} {last}"))
        for position, node in enumerate(self.nodes):
            for master in self._masters[:position]:
                self._steps.append((node, f"MEET {peer_host()} {master.port} {master.peer_port}"))

    def command_line(self) -> str:
        """Return the command line of one node as printed in reports."""
        line = self._build.command_line("always", "--cluster-enabled", "yes")
        return f"{line}  # {MASTERS} masters with {NODES - 1} replicas each"

    def start(self) -> None:
        """Start the nodes and form the cluster, then restore the default ping interval."""
        super().start()
        for node in self.nodes:
            with Client(node.port) as client:
                client.call(b"CONFIG", b"SET", b"cluster-ping-interval", b"0")

    def is_ready(self) -> bool:
        """Continue to form the cluster; return whether it is complete."""
        with contextlib.suppress(OSError, RuntimeError):
            while self._steps:
                _cluster(*self._steps[0])
                del self._steps[0]
            for position, node in enumerate(self.nodes[MASTERS:]):
                if b"myself,master" in _cluster(node, "NODES"):
                    master_id = _cluster(self._masters[position % MASTERS], "MYID").decode()
                    _cluster(node, f"REPLICATE {master_id}")  # fails until the two have met
            is_up = all(b"cluster_state:ok" in _cluster(node, "INFO") for node in self.nodes)
            return is_up and all(map(_has_replicas, self._masters))
        return False

    def slot_leaders(self) -> list[int]:
        """Return the port of each slot's master."""
        return [self._masters[slot * MASTERS // SLOTS].port for slot in range(SLOTS)]


def _cluster(node: Node, arguments: str) -> bytes:
    with Client(node.port) as client:
        return client.call(b"CLUSTER", *arguments.encode().split())


def _has_replicas(master: Node) -> bool:
    with Client(master.port) as client:
        replicas = re.findall(rb"slave\d:.*state=online", client.call(b"INFO", b"replication"))
    return len(replicas) == NODES - 1
