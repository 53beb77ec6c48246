"""Runs the manual's shell examples for starting, scaling and maintenance, beside live data.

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
import redis

from tests.deploy.writer import Writer, assert_stored
from tests.harness.ports import listening_port
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.pages import DOCS

pytestmark = pytest.mark.system

HOST: Final = r"10\.0\.0\.\d"
HOSTS: Final = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
SHORT_ID: Final = r"\b[0-9a-f]{8}\b"
PEER_PORT_OFFSET: Final = 10_000
ELECTION_TIMEOUT_MS: Final = 5_000  # so that a busy machine causes no elections


class Host(NamedTuple):
    """The loopback address and port that replace one host of the manual."""

    address: str
    port: int


def examples_in(page: str, heading: str) -> list[str]:
    """Return the commands of a section, each followed by the lines of output that the page shows."""
    section = (DOCS / page).read_text().split(f"# {heading}\n")[1].split("\n##")[0]
    examples = []
    for language, block in re.findall(r"```(sh|console)\n(.*?)```", section, re.DOTALL):
        text = block.replace("\\\n", "")
        examples += text.splitlines() if language == "sh" else f"\n{text}".split("\n$ ")[1:]
    assert examples, f"{page} has no example under {heading!r}"
    return examples


def join_option_in(page: str) -> str:
    """Return the option that a page gives to a node that returns without its data."""
    return re.findall(rf"`(--cluster-join {HOST}:6379)`", (DOCS / page).read_text())[0]


def pattern_of(shown: str) -> str:
    """Match a line of output whose addresses, node IDs and long numbers may differ from the page's."""
    words = [
        f"(?P<_{word}>[0-9a-f]{{40}})" if re.fullmatch(SHORT_ID, word)
        else r"\S+" if re.search(r"\d{3}", word)
        else re.escape(word)
        for word in shown.split()
    ]  # fmt: skip
    return f"(?m)^ *{' +'.join(words)} *$"


class Operator:
    """Follows sections of the manual, with one terminal for tools and one for each server."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._terminal = directory / "terminal"
        self._terminal.mkdir()
        self._exports: list[str] = []
        self._hosts: dict[str, Host] = {}
        self._ids: dict[str, str] = {}  # the real node ID for each one in the manual
        self._commands: dict[str, str] = {}
        self._servers: dict[str, subprocess.Popen[bytes]] = {}
        program = directory / "respkv"
        program.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m respkv "$@"\n')
        program.chmod(0o755)
        self._environment = {
            "PATH": f"{directory}{os.pathsep}{os.environ['PATH']}",
            "PYTHONPATH": str(DOCS.parent),
            "RESPKV_CLUSTER_ELECTION_TIMEOUT_MS": str(ELECTION_TIMEOUT_MS),
        }

    def follow(self, page: str, heading: str, options: str = "") -> None:
        """Run the examples of a section, with the server `options` that its text says to add."""
        for example in examples_in(page, heading):
            if example.startswith("respkv server "):
                self.install(f"{example} {options}")
            else:
                self.run(example)

    def run(self, example: str, on: str = "terminal") -> str:
        """Repeat a command until it prints the lines below it, as a reader does while nodes start."""
        command, *shown = example.splitlines()
        if command.startswith("export "):
            self._exports.append(command)
            return ""
        patterns = [pattern_of(line) for line in shown if line != "..."]
        status = 1 if re.search("is unreachable|Nothing was changed", example) else 0
        command = re.sub(SHORT_ID, lambda short: self._ids[f"_{short[0]}"], command)
        command = command.replace("respkv cli", "respkv cli --no-raw")  # as at a terminal
        script = "\n".join([*self._exports, self._localize(command)])
        attempts: list[subprocess.CompletedProcess[str]] = []

        def succeeds() -> bool:
            with self._spawn(script, self._directory / on, subprocess.PIPE) as process:
                try:
                    output = process.communicate(timeout=WAIT_TIMEOUT_SECONDS)[0].decode()
                except subprocess.TimeoutExpired:
                    os.killpg(process.pid, signal.SIGKILL)
                    output = process.communicate()[0].decode()
            attempts.append(subprocess.CompletedProcess(script, process.returncode, output))
            matches = [re.search(pattern, output) for pattern in patterns]
            for match in filter(None, matches):
                self._ids.update(match.groupdict())
            return process.returncode == status and all(matches)

        wait_until(succeeds, lambda: f"{script}\n{attempts[-1].stdout}\n{self._logs()}")
        return attempts[-1].stdout

    def expect_nodes(self, count: int) -> None:
        """Wait until the first host reports exactly `count` members, all of them up."""

        def are_up() -> bool:
            status = json.loads(self.run("respkv cluster status --json --host 10.0.0.1"))
            return bool(status["nodes"] == status["nodes_up"] == count)

        wait_until(are_up, self._logs)

    def client(self, name: str = HOSTS[0], is_cluster: bool = False) -> redis.Redis:
        """Return an application's client of a host."""
        password = (self._terminal / "password").read_text().strip()
        if is_cluster:
            return redis.RedisCluster(*self._hosts[name], password=password, reinitialize_steps=1)
        return redis.Redis(*self._hosts[name], password=password)

    def data(self, name: str) -> Path:
        """Return the data directory of a host."""
        return self._directory / name / "respkv-data"

    def start(self, *names: str) -> None:
        """Start the servers of these hosts with their options, once the previous ones have exited."""
        for name in names:
            if name in self._servers:
                self._servers[name].wait(WAIT_TIMEOUT_SECONDS)
            home, script = self._directory / name, self._localize(self._commands[name])
            with (home / "log").open("ab") as log:
                self._servers[name] = self._spawn(f"exec {script}", home, log.fileno())

    def stop(self, *names: str) -> None:
        """Stop servers cleanly."""
        for name in names:
            self._servers[name].terminate()
        for name in names:
            assert self._servers.pop(name).wait(WAIT_TIMEOUT_SECONDS) == 0

    def kill(self, *names: str) -> None:
        """Kill servers together with their helper processes."""
        for server in map(self._servers.pop, names):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            server.wait()

    def add_option(self, name: str, option: str) -> None:
        """Give a host's server another option from its next start on."""
        self._commands[name] += f" {option}"

    def log_of(self, name: str) -> str:
        """Return what a host's servers have logged."""
        return (self._directory / name / "log").read_text()

    def last_words(self, name: str) -> str:
        """Wait until a host's server has exited with 0, and return its last log line."""
        assert self._servers[name].wait(WAIT_TIMEOUT_SECONDS) == 0, self._logs()
        return self.log_of(name).splitlines()[-1]

    def lose_data(self, *names: str) -> None:
        """Kill servers, and start them with empty directories."""
        self.kill(*names)
        for name in names:
            shutil.rmtree(self.data(name))
        self.start(*names)

    def close(self) -> None:
        self.kill(*self._servers)

    def install(self, command: str) -> None:
        """Start the command on its host, or on each idle host in its `--cluster-peers`."""
        bind = re.search(f"--bind ({HOST})", command)
        assert bind, f"other hosts cannot reach a server without --bind: {command}"
        peers = re.search(r'--cluster-peers "(.*?)"', command)
        names = re.findall(HOST, peers[1]) if peers else [bind[1]]
        names = [name for name in names if name not in self._servers]
        for name in names:
            self._hosts[name] = Host(f"127.0.0.1{name[-1]}", listening_port(PEER_PORT_OFFSET))
            self._commands[name] = command.replace(bind[0], f"--bind {name}")
            shutil.copytree(self._terminal, self._directory / name, dirs_exist_ok=True)  # secrets
        self.start(*names)

    def _localize(self, command: str) -> str:
        for name, (address, port) in self._hosts.items():
            command = command.replace(f"{name}:6379", f"{address}:{port}")
            for option, port_option in (("--bind", "--port"), ("--host", "--port"), ("-h", "-p")):
                local = f" {option} {address} {port_option} {port}"
                command = command.replace(f" {option} {name}", local)
            command = command.replace(name, address)
        assert not re.search(HOST, command), f"no server was started on this host: {command}"
        if re.match("respkv (?!wal)", command):
            assert re.search(" (--port|-p) ", command), f"the command names no host: {command}"
        return command

    def _spawn(self, script: str, directory: Path, output: int) -> subprocess.Popen[bytes]:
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
        operator.run(examples_in("replicated.md", "Start three nodes")[0])  # creates the secrets
        yield operator


@contextlib.contextmanager
def writing(client: redis.Redis) -> Iterator[list[str]]:
    """Write before, during and after the block, and check that no acknowledged write is lost."""
    with client:
        with Writer(client) as writer:
            wait_until(lambda: writer.keys)
            yield writer.keys
            count = len(writer.keys)
            wait_until(lambda: len(writer.keys) > count + 1, lambda: str(writer.errors[-3:]))
        assert_stored(client, writer.keys)


def restart_in_turn(operator: Operator) -> None:
    stop, *checks = examples_in("maintenance.md", "Rolling restarts")
    for name in HOSTS:
        operator.run(stop.replace(HOSTS[2], name))
        operator.start(name)
        for check in checks:
            operator.run(check.replace(HOSTS[2], name))


def test_a_cluster_starts_and_scales_as_the_manual_says(operator: Operator) -> None:
    operator.follow("cluster.md", "Start a cluster")
    operator.expect_nodes(3)
    operator.follow("scaling.md", "Find a hot or large partition")
    with writing(operator.client(is_cluster=True)):
        operator.follow("scaling.md", "Add a node", options="--cluster-enabled yes")
        operator.expect_nodes(4)
        operator.run("respkv cluster replication-factor 4 --host 10.0.0.1")
        operator.follow("scaling.md", "Change the replication factor")
        operator.follow("scaling.md", "Remove a node")
        operator.expect_nodes(3)
        operator.follow("scaling.md", "Split partitions")
        restart_in_turn(operator)
    operator.run('respkv cli -h 10.0.0.3 GET greeting\n"hello"')


def test_replicated_mode_starts_and_scales_as_the_manual_says(operator: Operator) -> None:
    operator.follow("replicated.md", "Start three nodes")
    operator.expect_nodes(3)
    with writing(operator.client()):
        operator.follow("scaling.md", "Add a node")
        operator.run('respkv cli -h 10.0.0.4 GET greeting\n"hello"')
        assert "role:master" in operator.run("respkv cli -h 10.0.0.4 INFO replication")
        operator.follow("scaling.md", "Remove a node")
        operator.expect_nodes(3)


def test_a_standalone_server_becomes_replicated_as_the_manual_says(operator: Operator) -> None:
    server, export, *convert, add = examples_in("scaling.md", "From standalone to replicated")
    operator.install(server)
    operator.run(export)
    with writing(operator.client()) as keys:
        for example in convert:
            operator.run(example)
        for name in HOSTS[1:]:
            operator.install(examples_in("scaling.md", "Add a node")[0].replace("10.0.0.4", name))
        wait_until(lambda: operator.run("respkv cluster nodes --host 10.0.0.1").count("waits") == 2)
        operator.run(add)
    operator.expect_nodes(3)
    operator.run("respkv cli -h 10.0.0.1 CONFIG SET report-cluster slots report-role actual")
    with writing(operator.client(is_cluster=True)) as all_keys:
        all_keys += keys
        operator.follow("scaling.md", "From replicated to cluster mode")
    status = json.loads(operator.run("respkv cluster status --json --host 10.0.0.1"))
    assert len(status["partitions"]) == 8


def test_restarts_and_lost_nodes_lose_no_write(operator: Operator) -> None:
    operator.follow("replicated.md", "Start three nodes")
    with writing(operator.client()) as keys:
        operator.follow("replicated.md", "Planned failovers")
        restart_in_turn(operator)
        operator.follow("maintenance.md", "What waits for `cluster upgrade`")
        operator.add_option(HOSTS[2], join_option_in("maintenance.md"))
        operator.lose_data(HOSTS[2])
        operator.follow("maintenance.md", "A node that has lost its data")
        operator.expect_nodes(3)
    with operator.client(HOSTS[2]) as client:
        assert_stored(client, keys)

    operator.lose_data(*HOSTS[:2])  # only the replacement survives
    operator.run(examples_in("maintenance.md", "Loss of quorum")[0])
    operator.kill(*HOSTS)
    operator.install("respkv server --bind 10.0.0.9 --dir respkv-data --requirepass-file password")
    operator.run("respkv wait-ready --host 10.0.0.9")
    operator.run("respkv restore --from-dir respkv-data --host 10.0.0.9", on=HOSTS[2])
    with operator.client("10.0.0.9") as client:
        assert_stored(client, keys)


def test_all_nodes_are_restored_and_moved_together(operator: Operator) -> None:
    operator.follow("replicated.md", "Start three nodes")
    with writing(operator.client()) as keys:
        operator.stop(*HOSTS)
        copied_keys = keys.copy()
        for name in HOSTS:
            shutil.copytree(operator.data(name), operator.data(name).with_name("copy"))
        operator.start(*HOSTS)
        operator.expect_nodes(3)
    operator.stop(*HOSTS)
    for name in HOSTS:
        operator.run("rm -r respkv-data && mv copy respkv-data", on=name)
        operator.run(*examples_in("maintenance.md", "Restoring a whole cluster"), on=name)
    operator.start(*HOSTS)
    with writing(operator.client()) as later_keys:
        operator.expect_nodes(3)

    operator.stop(*HOSTS)
    server = examples_in("replicated.md", "Start three nodes")[1]
    for old, new in zip(HOSTS, ("10.0.0.5", "10.0.0.6", "10.0.0.7"), strict=True):
        os.renames(operator.data(old), operator.data(new))
        server = server.replace(old, new)
    operator.install(server)
    operator.follow("maintenance.md", "Move all nodes")
    with operator.client("10.0.0.6") as client:
        assert_stored(client, copied_keys + later_keys)
        assert not client.exists(keys[-1])

    with writing(operator.client("10.0.0.5")):  # "Changing addresses"
        operator.stop("10.0.0.7")
        os.renames(operator.data("10.0.0.7"), operator.data("10.0.0.8"))
        operator.install(server.replace("10.0.0.7", "10.0.0.8"))
        operator.run("respkv wait-ready --host 10.0.0.8")
        operator.run("respkv cluster check --host 10.0.0.5")


def test_salvage_keeps_the_writes_before_the_damage(operator: Operator) -> None:
    server, export, *_ = examples_in("scaling.md", "From standalone to replicated")
    operator.install(server)
    operator.run(export)
    operator.run("respkv wait-ready --host 10.0.0.1")
    with operator.client() as client:
        for key in ("before", "damaged", "after"):
            client.set(key, key)
    operator.kill(HOSTS[0])
    (segment,) = operator.data(HOSTS[0]).glob("wal-*")
    segment.write_bytes(segment.read_bytes().replace(b"damaged", b"DAMAGED"))
    for example in examples_in("operations.md", "A damaged log"):
        operator.run(example, on=HOSTS[0])
    operator.start(HOSTS[0])
    operator.run('respkv cli -h 10.0.0.1 KEYS "*"\n1) "before"')
