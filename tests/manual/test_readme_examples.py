"""Runs the README's examples, apart from the installation and the test line.

The commands are read from the README, and run verbatim except for their ports, which are replaced
with free ones.
"""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
import redis

from respkv import Cluster
from respkv.cli.dev_cluster import HTTP_PORT_OFFSET
from tests.harness.dev_cluster import free_ports
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.generated import ROOT
from tests.manual.pages import examples

README = (ROOT / "README.md").read_text()
MODE_COMMANDS = dict(re.findall(r"^\| \[?(\w+)[^|]*\| `(respkv [^`]+)` \|", README, re.MULTILINE))


class Terminal:
    """A shell whose `respkv` is this source tree, and whose default port is a free one."""

    def __init__(self, directory: Path) -> None:
        self.port = free_ports(3)
        self.http_port = self.port + HTTP_PORT_OFFSET
        self._directory = directory
        self._log = directory / "background.log"
        self._background: list[subprocess.Popen[bytes]] = []
        programs = directory / "bin"
        programs.mkdir()
        respkv = programs / "respkv"
        respkv.write_text(
            f'#!/bin/sh\n[ "$1" = cli ] || set -- "$@" --port {self.port}\n'
            f'exec {shlex.quote(sys.executable)} -m respkv "$@"\n'
        )
        respkv.chmod(0o755)
        self._environment = {
            **os.environ,
            "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT),
        }

    def _shell(self, command: str) -> list[str]:
        command = command.replace("8080", str(self.http_port))
        return ["bash", "-c", command.replace("respkv cli", f"respkv cli --no-raw -p {self.port}")]

    def run(self, command: str) -> str:
        """Run a command that must succeed, and return its output."""
        done = subprocess.run(
            self._shell(command), cwd=self._directory, env=self._environment,
            capture_output=True, text=True, timeout=WAIT_TIMEOUT_SECONDS,
        )  # fmt: skip
        assert done.returncode == 0, (command, done.stdout, done.stderr, self.log())
        return done.stdout

    def start(self, command: str) -> None:
        """Start a server or a dev-cluster in the background, and wait until it reports ready."""
        with self._log.open("ab") as log:
            process = subprocess.Popen(
                self._shell(f"exec {command}"), cwd=self._directory, env=self._environment,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
            )  # fmt: skip
        self._background.append(process)
        ready = re.compile(r"^ready|ready on", re.MULTILINE)
        wait_until(lambda: process.poll() is not None or ready.search(self.log()), self.log)
        assert process.poll() is None, self.log()

    def log(self) -> str:
        """Return the output of the background commands."""
        return self._log.read_text()

    def close(self) -> None:
        """Stop the background commands. A dev-cluster's nodes exit even if it has to be killed."""
        for process in self._background:
            process.terminate()
            try:
                process.wait(WAIT_TIMEOUT_SECONDS)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()


@pytest.fixture
def terminal(tmp_path: Path) -> Iterator[Terminal]:
    with contextlib.closing(Terminal(tmp_path)) as opened:
        yield opened


@pytest.mark.system
def test_the_demo_prints_what_the_readme_shows(terminal: Terminal) -> None:
    (transcript,) = re.findall(r"```console\n(.*?)```", README, re.DOTALL)
    steps = re.findall(r"^\$ (.*?)(?: +#.*)?\n((?:[^$].*\n)*)", transcript, re.MULTILINE)
    assert len(steps) == transcript.count("$ ")
    assert any(shown == '"100"\n' for _, shown in steps)
    for command, shown in steps:
        if command.endswith("&"):
            terminal.start(command.removesuffix("&"))
        else:
            output = terminal.run(command)
            assert not shown or output == shown, command


@pytest.mark.system
def test_the_python_examples_pass() -> None:
    names: dict[str, Any] = {}
    exec(examples("../README.md"), names)
    with Cluster(cluster_partitions=4) as cluster:
        names["test_the_balance_survives_a_failover"](cluster)


@pytest.mark.system
def test_the_server_of_the_install_line_serves_the_dashboard(terminal: Terminal) -> None:
    (command,) = re.findall(r"&& \.venv/bin/(respkv server.*)", README)
    terminal.start(command)

    def serves_dashboard() -> bool:
        with contextlib.suppress(httpx.TransportError):
            return httpx.get(f"http://127.0.0.1:{terminal.http_port}", trust_env=False).is_success
        return False

    wait_until(serves_dashboard, terminal.log)


@pytest.mark.system
@pytest.mark.parametrize("mode", ["standalone", "replicated", "cluster"])
def test_each_mode_starts_with_its_command(terminal: Terminal, mode: str) -> None:
    terminal.start(MODE_COMMANDS[mode])
    with redis.Redis("127.0.0.1", terminal.port, socket_timeout=WAIT_TIMEOUT_SECONDS) as client:
        assert client.info("cluster")["cluster_enabled"] == (mode == "cluster")
    assert ("node 3" in terminal.log()) == (mode != "standalone")
