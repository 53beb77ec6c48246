"""A cluster of real node processes for tests: bootstrapped on free ports, and always stopped."""

import contextlib
import os
import signal
import socket
import struct
import subprocess
from pathlib import Path
from typing import Any, Self

from tests.harness.client import Client
from tests.harness.cluster import Cluster, Node
from tests.harness.fault_proxy import FaultProxy
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

# Longer than the stalls of a busy machine, so leaders stay where they are. A killed leader is still
# replaced at once, since its port refuses connections.
LONG_ELECTION_TIMEOUT = ("--cluster-election-timeout-ms", "5000")
SECRET = ("--cluster-secret", "of the tests")  # nodes with a password need one


class LocalNode(ServerProcess, Node):
    """One node process; `default_timeout` selects the product's election timeout."""

    peers = ""

    def __init__(
        self,
        directory: Path,
        *options: str,
        program: tuple[str, ...] = ("respkv", "server"),
        default_timeout: bool = False,
    ) -> None:
        super().__init__(directory, *options, program=program)
        self.default_timeout = default_timeout
        self.port, self.bus_port = listening_port(), listening_port()
        self.announced_bus_port = 0  # 0: announce the real bus port

    def launch(self) -> None:
        """Start the process."""
        own_options = self.options
        is_released = self.source is not None  # a release may not know the directive
        timeout = () if self.default_timeout or is_released else LONG_ELECTION_TIMEOUT
        self.options = (
            "--cluster-enabled", "yes", "--cluster-peers", self.peers,
            "--cluster-port", str(self.bus_port), "--cluster-announce-ip", "127.0.0.1",
            "--cluster-announce-bus-port", str(self.announced_bus_port), *timeout, *own_options,
        )  # fmt: skip
        try:
            super().launch()
        finally:
            self.options = own_options

    def kill_nowait(self) -> None:
        """Send SIGKILL without waiting; with a lossy disk, simulate a power loss."""
        if "--lossy" in self.program:
            os.killpg(self.process.pid, signal.SIGKILL)
        else:
            self.process.kill()

    def pause(self) -> None:
        """Send SIGSTOP: the node keeps its connections open but sends nothing."""
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Send SIGCONT."""
        self.process.send_signal(signal.SIGCONT)

    def connect(self, seconds: float = WAIT_TIMEOUT_SECONDS) -> socket.socket:
        """Return a socket that is connected to the client port, with this timeout."""
        return socket.create_connection(("127.0.0.1", self.port), seconds)

    def open_links(self) -> int:
        """Return the number of peers that are connected in both directions."""
        return int(self.info("clients")["cluster_connections"]) // 2

    def membership_file(self) -> bytes:
        """Return the content of the file `cluster` in the node's data directory."""
        return (self.directory / "cluster").read_bytes()


def replies_of(connection: socket.socket, count: int) -> list[Any]:
    """Read `count` replies; the last one is "closed" if the server closed the connection."""
    return Client(connection).replies(count)


def reset(connection: socket.socket) -> None:
    """Close a socket with a TCP reset, as when a process is killed with unread data."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


class LocalCluster(Cluster[LocalNode]):
    """Three nodes, or `count` of them; a context manager that begins with a settled cluster.

    Tests that pause or cut off a leader, and the fault rounds, pass `default_timeout`. A cluster that
    starts from a released `source` keeps the default as well when its nodes are upgraded.
    """

    def __init__(
        self,
        directory: Path,
        *options: str,
        proxy: FaultProxy | None = None,
        count: int = 3,
        program: tuple[str, ...] = ("respkv", "server"),
        source: Path | None = None,
        default_timeout: bool = False,
    ) -> None:
        self.proxy = proxy
        if {"--requirepass", "--requirepass-file", "--aclfile", "--user"}.intersection(options):
            options = (*SECRET, *options)
        self.nodes = [
            LocalNode(directory / f"node{number}", *options, program=program)
            for number in range(1, count + 1)
        ]
        peers = " ".join(f"127.0.0.1:{node.port}" for node in self.nodes)
        for number, node in enumerate(self.nodes):
            node.peers = peers
            node.source = source
            node.default_timeout = default_timeout or source is not None
            if proxy is not None:
                node.announced_bus_port = proxy.ports[number]
                proxy.targets[number] = node.bus_port

    def __enter__(self) -> Self:
        try:
            self.start(*self.nodes)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        started = [node for node in self.nodes if hasattr(node, "process")]
        for node in started:
            with contextlib.suppress(ProcessLookupError):
                node.resume()
                node.process.send_signal(signal.SIGTERM)
        for node in started:
            try:
                node.process.wait(WAIT_TIMEOUT_SECONDS)
            except subprocess.TimeoutExpired:
                node.kill()
