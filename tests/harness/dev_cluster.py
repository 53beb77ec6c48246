"""Runs `respkv dev-cluster` and its subcommands as separate processes, as a user does."""

import json
import os
import subprocess
import sys
from pathlib import Path

from respkv.cli.cluster import fetch_nodes
from respkv.cli.dev_cluster import HTTP_PORT_OFFSET, PROXY_PORT_OFFSET
from respkv.tools.admin import dev_state
from respkv.tools.remote.client import ErrorReply, Unreachable
from tests.harness.cluster import preferred_leaders
from tests.harness.ports import listening_port
from tests.harness.process import Process
from tests.harness.wait import wait_until

BUS_PORT_OFFSET = 10_000


def respkv(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a `respkv` command to completion."""
    return subprocess.run(
        [sys.executable, "-m", "respkv", *arguments],
        capture_output=True, text=True, timeout=60, env=environment(),
    )  # fmt: skip


def environment() -> dict[str, str]:
    return {**os.environ, "PYTHONPATH": os.getcwd()}


def free_ports(count: int) -> int:
    """Return the first of `count` consecutive free ports whose other ports are free too."""
    return listening_port(BUS_PORT_OFFSET, HTTP_PORT_OFFSET, PROXY_PORT_OFFSET, count=count)


def is_alive(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError, ProcessLookupError:
        return False


class DevCluster(Process):
    """A running dev-cluster, as a context manager that always stops it."""

    def __init__(
        self, *options: str, port: int = 0, with_http: bool = False, with_proxy: bool = False
    ) -> None:
        super().__init__()
        self._http = () if with_http else ("--http-port", "0")
        self._proxy = () if with_proxy else ("--proxy-port", "0")
        self.port = port or free_ports(3)
        self.ports = [self.port, self.port + 1, self.port + 2]
        self.lines: list[str] = []
        self._options = options

    def start(self) -> None:
        self.spawn(
            [
                sys.executable, "-m", "respkv", "dev-cluster", "--port", str(self.port),
                *self._http, *self._proxy, *self._options,
            ],
            stdout=subprocess.PIPE, text=True, env=environment(),
        )  # fmt: skip
        assert self.process.stdout is not None
        for line in self.process.stdout:
            self.lines.append(line.rstrip())
            if line.startswith("ready"):
                self.wait_settled()
                return
        self.process.wait()
        raise RuntimeError(f"the dev-cluster exited before it was ready: {self.lines}")

    def control(self, *arguments: str) -> str:
        """Run a subcommand that must succeed, and return its output."""
        result = respkv("dev-cluster", *arguments, "--port", str(self.port))
        assert result.returncode == 0, result.stderr
        return result.stdout

    def wait_settled(self) -> None:
        """Wait until all nodes see each partition led: in cluster mode, by its preferred leader.

        `ready` only means that every slot has some leader; a node that started late gets its share later.
        """
        state = dev_state.send_request(dev_state.control_path(self.port), "status")
        preferred = preferred_leaders(
            json.loads(Path(state["directory"], "node-1", "cluster").read_text())
        )

        def is_balanced_for(node: dict[str, object]) -> bool:
            try:
                with dev_state.connect(node) as client:
                    client.call("PING")  # refused while it loads
                    led = {each["id"]: each["ranges"] for each in fetch_nodes(client) if each["up"]}
            except ErrorReply, Unreachable:
                return False
            return all(
                any(first <= slot <= last for first, last in led.get(leader, []))
                or ("--replicated" in self._options and any(led.values()))
                for slot, leader in preferred
            )

        wait_until(lambda: all(map(is_balanced_for, state["nodes"])))

    def pids(self) -> list[int]:
        """Return the nodes' process ids, as printed at startup."""
        return [int(line.split()[-1]) for line in self.lines if line.startswith("node ")]
