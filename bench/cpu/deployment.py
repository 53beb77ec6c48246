"""Sends steps to the servers of one build, checks the replies, and reads the CPU clocks."""

import contextlib
import os
import re
import socket
import ssl
import struct
from collections.abc import Iterator
from typing import NamedTuple

import hiredis

from bench.applications.driver import flush, scale_snapshot_threshold, send_to_all
from bench.cpu.traffic import Request, Step, Traffic
from bench.harness.bench import Bench
from bench.harness.client import REPLY_TIMEOUT_SECONDS, Client
from bench.harness.one_node import OneNode
from bench.harness.processes import Build
from bench.harness.three_nodes import cluster_directory, running_nodes
from respkv.data.wire.run import encode_command

SNAPSHOT_THRESHOLD_FACTOR = 64  # more log than a run writes
UNTIMED_SHARE = 0.1  # of a burst: refills the CPU caches after another server's burst


class Cost(NamedTuple):
    """What one unit costs."""

    cpu_us: float
    turns: float  # respkv does not count its turns, so these are its log entries


class _Connection:
    """A client that is cheap enough to keep a server busy."""

    def __init__(self, port: int, tls: ssl.SSLContext | None) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket.settimeout(REPLY_TIMEOUT_SECONDS)
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
        else:  # `settimeout` would add a poll to every send
            timeout = struct.pack("ll", REPLY_TIMEOUT_SECONDS, 0)
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, timeout)
        self._reader = hiredis.Reader(replyError=_fail, notEnoughData=...)

    def receive(self, replies: int) -> None:
        for _ in range(replies):
            while self._reader.gets() is ...:
                data = self.socket.recv(1 << 16)
                if not data:
                    raise RuntimeError("the server closed a connection")
                self._reader.feed(data)


def _fail(text: str) -> Exception:
    raise RuntimeError(f"a server replied -{text}")


class Deployment:
    """The server of one build, and the connections to it."""

    def __init__(self, build: Build, nodes: OneNode) -> None:
        self.build = build
        self.nodes = nodes
        self._client_setup: list[bytes] = []
        self._connections: dict[int, _Connection] = {}  # by client

    @contextlib.contextmanager
    def serving(self, traffic: Traffic) -> Iterator[None]:
        """Prepare for a workload, and delete its data afterwards."""
        self._client_setup = list(map(encode_command, traffic.client_setup))
        ports = [node.port for node in self.nodes.nodes]
        send_to_all(ports, traffic.server_setup)
        try:
            yield
        finally:
            while self._connections:
                self._connections.popitem()[1].socket.close()
        send_to_all(ports, traffic.server_cleanup)
        flush(self.nodes)

    def send(self, steps: list[Step]) -> None:
        """For each step, send all units and then read all replies.

        Raises:
            RuntimeError: a reply is an error, or contains one.
        """
        for step in [list(map(self._route, step)) for step in steps]:
            for connection, data, _ in step:
                connection.socket.sendall(data)
            for connection, _, replies in step:
                connection.receive(replies)

    def burst(self, steps: list[Step]) -> Cost:
        """Send two or more steps, and return the mean cost of their units."""
        untimed = max(1, int(len(steps) * UNTIMED_SHARE))
        turns_before = self.turns()
        self.send(steps[:untimed])
        cpu_before = self._cpu_seconds()
        self.send(steps[untimed:])
        seconds = self._cpu_seconds() - cpu_before
        turns = self.turns() - turns_before
        return Cost(seconds * 1e6 / sum(map(len, steps[untimed:])), turns / sum(map(len, steps)))

    def turns(self) -> int:
        """Return the turns of the event loop (Valkey), or log entries (respkv)."""
        with Client(self.nodes.port) as client:
            text = client.call(b"INFO", b"stats" if self.build.is_redis else b"partitions")
        return sum(map(int, re.findall(rb"(?:\neventloop_cycles:|=leader,.*last=)(\d+)", text)))

    def _cpu_seconds(self) -> float:
        for node in self.nodes.nodes:
            node.cpu_seconds_when_idle()
        return self.nodes.cpu_seconds()

    def _route(self, request: Request) -> tuple[_Connection, bytes, int]:
        port = self.nodes.port
        connection = self._connections.get(request.client)
        if connection is None:
            connection = _Connection(self.nodes.tls_ports.get(port, port), self.nodes.tls)
            self._connections[request.client] = connection
            for command in self._client_setup:
                connection.socket.sendall(command)
                connection.receive(1)
        return connection, request.data, request.replies


@contextlib.contextmanager
def deployed(bench: Bench, builds: list[Build]) -> Iterator[list[Deployment]]:
    """Run all builds. This process keeps one core, and the servers share another."""
    cores = sorted(os.sched_getaffinity(0))
    with contextlib.ExitStack() as stack:
        deployments = []
        for build in builds:
            home = stack.enter_context(cluster_directory(bench.scratch))
            nodes = OneNode(build, home)
            deployments.append(Deployment(build, nodes))
            nodes.set_appendfsync(bench.appendfsync)
            if bench.tls:
                nodes.enable_tls(home)
            stack.enter_context(running_nodes(nodes))
            scale_snapshot_threshold(nodes, build.is_redis, SNAPSHOT_THRESHOLD_FACTOR)
            nodes.nodes[0].pin(cores[-1])
        stack.callback(os.sched_setaffinity, 0, cores)
        os.sched_setaffinity(0, cores[:1])
        yield deployments
