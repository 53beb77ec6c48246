"""Runs the manual's shell examples for starting and scaling a cluster.

Each host 10.0.0.N of the manual becomes a loopback address with a free port and its own working
directory. Only addresses and ports are rewritten, so a page that lacks an option fails here.
"""

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

import pytest

from tests.harness.ports import listening_port
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.pages import DOCS

pytestmark = [pytest.mark.system, pytest.mark.usefixtures("redis_programs")]

HOST: Final = r"10\.0\.0\.\d"
PEER_PORT_OFFSET: Final = 10_000
ELECTION_TIMEOUT_MS: Final = 5_000  # so that a busy machine causes no elections


class Host(NamedTuple):
    """The loopback address and port that replace one host of the manual."""

    address: str
    port: int


def commands_in(page: str, heading: str) -> list[str]:
    """Return the commands in the `sh` blocks of a section, with continuation lines joined."""
    section = (DOCS / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    blocks = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    assert blocks, f"{page} has no example under {heading!r}"
    return "".join(blocks).replace("\\\n", "").splitlines()


class Operator:
    """Follows sections of the manual, with one terminal for tools and one for each server."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._terminal = directory / "terminal"
        self._terminal.mkdir()
        self._exports: list[str] = []
        self._hosts: dict[str, Host] = {}
        self._servers: list[subprocess.Popen[bytes]] = []
        program = directory / "respkv"
        program.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m respkv "$@"\n')
        program.chmod(0o755)
        self._environment = {
            "PATH": f"{directory}{os.pathsep}{os.environ['PATH']}",
            "PYTHONPATH": str(DOCS.parent),
            "RESPKV_CLUSTER_ELECTION_TIMEOUT_MS": str(ELECTION_TIMEOUT_MS),
        }

    def follow(self, page: str, heading: str, omit: str = "") -> None:
        """Run the examples of a section, without the option `omit` if the page says to drop it."""
        for command in commands_in(page, heading):
            if command.startswith("export "):
                self._exports.append(command)
            elif command.startswith("respkv server "):
                self._start_servers(command.replace(omit, ""))
            else:
                self.run(command)

    def run(self, command: str) -> str:
        """Repeat a command until it succeeds, as a reader would while nodes are still starting.

        A trailing comment is the expected output, since redis-cli exits with 0 on error replies.
        """
        expected = command.partition(" # ")[2].strip()
        script = "\n".join([*self._exports, self._localize(command)])
        attempts: list[subprocess.CompletedProcess[str]] = []

        def succeeds() -> bool:
            with self._spawn(script, self._terminal, subprocess.PIPE) as process:
                try:
                    output = process.communicate(timeout=WAIT_TIMEOUT_SECONDS)[0].decode()
                except subprocess.TimeoutExpired:
                    os.killpg(process.pid, signal.SIGKILL)
                    output = process.communicate()[0].decode()
            attempts.append(subprocess.CompletedProcess(script, process.returncode, output))
            return process.returncode == 0 and expected in ("", output.strip())

        wait_until(succeeds, lambda: f"{script}\n{attempts[-1].stdout}\n{self._logs()}")
        return attempts[-1].stdout

    def expect_nodes(self, count: int) -> None:
        """Wait until the first host reports exactly `count` members, all of them up."""

        def are_up() -> bool:
            status = json.loads(self.run("respkv cluster status --json --host 10.0.0.1"))
            return bool(status["nodes"] == status["nodes_up"] == count)

        wait_until(are_up, self._logs)

    def close(self) -> None:
        """Kill every server together with its helper processes."""
        for server in self._servers:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            server.wait()

    def _start_servers(self, command: str) -> None:
        """Start the command on its host, or on each host in its `--cluster-peers`."""
        bind = re.search(f"--bind ({HOST})", command)
        assert bind, f"other hosts cannot reach a server without --bind: {command}"
        peers = re.search(r'--cluster-peers "(.*?)"', command)
        names = re.findall(HOST, peers[1]) if peers else [bind[1]]
        for name in names:
            self._hosts[name] = Host(f"127.0.0.1{name[-1]}", listening_port(PEER_PORT_OFFSET))
        for name in names:
            home = shutil.copytree(self._terminal, self._directory / name)  # with the secrets
            script = self._localize(command.replace(bind[0], f"--bind {name}"))
            with (home / "log").open("wb") as log:
                self._servers.append(self._spawn(f"exec {script}", home, log.fileno()))

    def _localize(self, command: str) -> str:
        for name, (address, port) in self._hosts.items():
            command = command.replace(f"{name}:6379", f"{address}:{port}")
            for option, port_option in (("--bind", "--port"), ("--host", "--port"), ("-h", "-p")):
                local = f" {option} {address} {port_option} {port}"
                command = command.replace(f" {option} {name}", local)
            command = command.replace(name, address)
        assert not re.search(HOST, command), f"no server was started on this host: {command}"
        if re.match("respkv|redis-cli", command):
            assert re.search(" (--port|-p) ", command), f"the command names no host: {command}"
        return command

    def _spawn(self, script: str, directory: Path, output: int) -> "subprocess.Popen[bytes]":
        return subprocess.Popen(
            ["bash", "-ec", script],
            cwd=directory,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )

    def _logs(self) -> str:
        logs = sorted(self._directory.glob("*/log"))
        return "\n".join(f"--- {log.parent.name}\n{log.read_text()}" for log in logs)


@pytest.fixture
def operator(tmp_path: Path) -> Iterator[Operator]:
    with contextlib.closing(Operator(tmp_path)) as operator:
        yield operator


def test_a_cluster_starts_and_scales_as_the_manual_says(operator: Operator) -> None:
    operator.follow("cluster.md", "Start a cluster")
    operator.expect_nodes(3)
    operator.follow("scaling.md", "Add a node")
    operator.expect_nodes(4)
    operator.follow("scaling.md", "Change the replication factor")
    operator.follow("scaling.md", "Remove a node")
    operator.expect_nodes(3)
    operator.run("redis-cli -c -h 10.0.0.3 GET greeting # hello")


def test_replicated_mode_starts_and_scales_as_the_manual_says(operator: Operator) -> None:
    operator.follow("replicated.md", "Start three nodes")
    operator.expect_nodes(3)
    operator.follow("scaling.md", "Add a node", omit="--cluster-enabled yes")
    operator.run("redis-cli -h 10.0.0.4 GET greeting # hello")
    assert "role:master" in operator.run("redis-cli -h 10.0.0.4 INFO replication")
    operator.follow("scaling.md", "Remove a node")
    operator.expect_nodes(3)


def test_a_standalone_server_becomes_replicated_as_the_manual_says(operator: Operator) -> None:
    create_secrets = commands_in("replicated.md", "Start three nodes")[0]
    operator.run(create_secrets)
    operator.follow("scaling.md", "From standalone to replicated")
    operator.expect_nodes(3)
    operator.follow("scaling.md", "From replicated to cluster mode")
    status = json.loads(operator.run("respkv cluster status --json --host 10.0.0.1"))
    assert len(status["partitions"]) == 8
