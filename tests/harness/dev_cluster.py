"""Runs `respkv dev-cluster` as a user does: a process, its output, and its subcommands."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

from respkv.admin import dev_state
from respkv.admin.client import Refused, Unreachable
from respkv.cli.cluster import nodes_seen
from respkv.cli.dev_cluster import HTTP_PORT_OFFSET
from tests.harness.cluster import preferred_leaders
from tests.harness.ports import listening_port
from tests.harness.wait import PATIENCE_SECONDS, wait_until

BUS_PORT_OFFSET = 10_000


def respkv(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a `respkv` subcommand to completion."""
    return subprocess.run(
        [sys.executable, "-m", "respkv", *arguments],
        capture_output=True, text=True, timeout=60, env=environment(),
    )  # fmt: skip


def environment() -> dict[str, str]:
    return {**os.environ, "PYTHONPATH": os.getcwd()}


def free_ports(count: int) -> int:
    """Return the first of `count` consecutive free ports, with free bus and HTTP ports."""
    return listening_port(BUS_PORT_OFFSET, HTTP_PORT_OFFSET, count=count)


def is_alive(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def _reset_sighup() -> None:
    """Reset SIGHUP: under nohup it is ignored, and the dev-cluster would inherit that."""
    signal.signal(signal.SIGHUP, signal.SIG_DFL)


class DevCluster:
    """A `respkv dev-cluster` process; a context manager that always stops it."""

    def __init__(self, *options: str, port: int = 0, with_http: bool = False) -> None:
        self._http = () if with_http else ("--http-port", "0")
        self.port = port or free_ports(3)
        self.ports = [self.port, self.port + 1, self.port + 2]
        self.lines: list[str] = []
        self._options = options
        self.process: subprocess.Popen[str]

    def __enter__(self) -> "DevCluster":
        self.process = subprocess.Popen(
            [
                sys.executable, "-m", "respkv", "dev-cluster", "--port", str(self.port),
                *self._http, *self._options,
            ],
            stdout=subprocess.PIPE, text=True, env=environment(), preexec_fn=_reset_sighup,
        )  # fmt: skip
        assert self.process.stdout is not None
        for line in self.process.stdout:
            self.lines.append(line.rstrip())
            if line.startswith("ready"):
                try:
                    self.wait_settled()
                except BaseException:
                    self.__exit__()
                    raise
                return self
        self.process.wait()
        raise RuntimeError(f"dev-cluster exited before it was ready: {self.lines}")

    def order(self, *arguments: str) -> str:
        """Run a `dev-cluster` subcommand that must succeed, and return its output."""
        done = respkv("dev-cluster", *arguments, "--port", str(self.port))
        assert done.returncode == 0, done.stderr
        return done.stdout

    def wait_settled(self) -> None:
        """Wait until all nodes see every partition led by its preferred leader.

        The cluster is ready once every slot has any leader; a late node gets its share after that.
        """
        state = dev_state.order(dev_state.control_path(self.port), "status")
        wanted = preferred_leaders(
            json.loads(Path(state["directory"], "node-1", "cluster").read_text())
        )

        def is_balanced_for(node: dict[str, object]) -> bool:
            try:
                with dev_state.connect(node) as client:
                    client.ask("PING")  # refused while the node loads
                    led = {each["id"]: each["ranges"] for each in nodes_seen(client) if each["up"]}
            except (Refused, Unreachable):
                return False
            return all(
                any(first <= slot <= last for first, last in led.get(leader, []))
                for slot, leader in wanted
            )

        wait_until(lambda: all(map(is_balanced_for, state["nodes"])))

    def pids(self) -> list[int]:
        """Return the nodes' process ids, as the output lists them."""
        return [int(line.split()[-1]) for line in self.lines if line.startswith("node ")]

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
            try:
                self.process.wait(PATIENCE_SECONDS)
            except subprocess.TimeoutExpired:
                self.process.kill()  # and the kernel kills the nodes
                self.process.wait()
        if self.process.stdout is not None:
            self.process.stdout.close()
