"""Causes each accident of `docs/backup.md`, and runs the commands of its runbook as printed.

Clients keep writing after each accident, and the whole keyspace is compared after each runbook.
Only addresses and the IDs and times of writes are rewritten. The output must be as the page shows it.
"""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis

from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.pages import DOCS

pytestmark = pytest.mark.system

VARYING = re.compile(r"\d+-\d+-[\dT:.Z]+|[\d.]+:\d+|\d+\.\d+")  # IDs, times, addresses, sizes
LOGGED_WRITE = re.compile(r"^(\d+-\d+-\d+) +(\S+) .* (?:default|canary) +(.*)", re.MULTILINE)


def examples_by_heading() -> dict[str, list[tuple[str, str]]]:
    """Return the commands of each section that has any, each with its output."""
    page = (DOCS / "backup.md").read_text().replace("\\\n", "")
    assert set(re.findall(r"```(\w+)", page)) == {"console", "mermaid"}
    sections = re.split(r"\n#{2,3} (.*)\n", page)[1:]
    return {
        heading: examples
        for heading, text in zip(sections[::2], sections[1::2], strict=True)
        if (examples := re.findall(r"^\$ (.*)\n([^$`]*)", text, re.MULTILINE))
    }


def is_as_shown(output: str, shown: str) -> bool:
    """Compare output with the page, in which `...` stands for any text."""
    output, shown = (" ".join(VARYING.sub("N", text).split()) for text in (output, shown))
    return bool(re.fullmatch(".*".join(map(re.escape, shown.split("..."))), output))


def contents(client: redis.Redis) -> dict[str, str | list[str]]:
    return {
        key: client.lrange(key, 0, -1) if client.type(key) == "list" else client.get(key)
        for key in client.scan_iter()
    }


class Terminal:
    """Runs the sections of the page; `unread` has those that have not run."""

    def __init__(self, directory: Path, ports: dict[str, int], resources: ExitStack) -> None:
        self.unread = examples_by_heading()
        self.background: list[subprocess.Popen[bytes]] = []
        self._directory = directory
        self._ports = ports
        self._resources = resources
        self._write_ids: dict[str, str] = {}  # from those of the page to the real ones

    def follow(self, heading: str) -> None:
        for command, shown in self.unread.pop(heading):
            words = self._words(command)
            if words[-1] == "&":
                self._start(words[:-1])
                continue
            done = subprocess.run(
                words, capture_output=True, text=True, timeout=WAIT_TIMEOUT_SECONDS, **self._place()
            )
            assert done.returncode == (3 if "1 key alone" in shown else 0), (
                f"{command}\n{done.stdout}{done.stderr}"
            )
            assert is_as_shown(done.stdout, shown), f"{command}\n{done.stdout}"
            real = {write: names for *names, write in LOGGED_WRITE.findall(done.stdout)}
            for *names, write in LOGGED_WRITE.findall(shown):
                self._write_ids.update(zip(names, real[write], strict=True))

    def _words(self, command: str) -> list[str]:
        for host, port in self._ports.items():
            command = command.replace(f"--host {host}", f"--port {port}")
            command = command.replace(f"-h {host}", f"-p {port}")
        assert "10.0.0." not in command
        words = shlex.split(
            command.replace("respkv cli", "respkv cli --no-raw")
        )  # as on a terminal
        return [sys.executable, "-m", *(self._write_ids.get(word, word) for word in words)]

    def _place(self) -> dict:
        return {"cwd": self._directory, "env": {**os.environ, "PYTHONPATH": str(DOCS.parent)}}

    def _start(self, words: list[str]) -> None:
        process = subprocess.Popen(words, stdout=subprocess.PIPE, **self._place())
        self._resources.enter_context(process)
        self._resources.callback(process.kill)
        assert process.stdout.readline(), "it ended without output"
        self.background.append(process)


@pytest.fixture
def resources() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def test_each_runbook_restores_lost_data_and_keeps_live_data(
    tmp_path: Path, resources: ExitStack
) -> None:
    cluster = resources.enter_context(LocalReplicated(tmp_path))
    new = resources.enter_context(ServerProcess(tmp_path / "new"))
    first = cluster.nodes[0]
    production = resources.enter_context(redis.Redis(port=first.port, decode_responses=True))
    target = resources.enter_context(redis.Redis(port=new.port, decode_responses=True))
    terminal = Terminal(tmp_path, {"10.0.0.1": first.port, "10.0.0.9": new.port}, resources)

    def follow_into_new(heading: str) -> dict[str, str | list[str]]:
        terminal.follow(heading)
        restored = contents(target)
        target.flushall()
        return restored

    def wait_until_stored() -> None:
        stored_after = production.info("server")["server_time_usec"] / 1e6

        def is_stored() -> bool:
            info = production.info()
            age = info["respkv_backup_follow_age_seconds"]
            return age >= 0 and info["server_time_usec"] / 1e6 - age > stored_after + 0.1

        wait_until(is_stored)

    production.set("user:1", "alice")
    production.set("user:10", "bob")
    production.lpush("jobs", "1", "2", "3")
    original = contents(production)
    terminal.follow("Make a backup")
    terminal.follow("Retention")
    terminal.follow("Copies")
    assert follow_into_new("Restore a backup") == original
    assert follow_into_new("Copy production to staging") == original

    production.unlink("user:1")
    production.set("user:10", "changed since")
    wait_until_stored()
    terminal.follow("Bring back some keys")
    before_flush = original | {"user:10": "changed since"}
    assert contents(production) == before_flush

    production.execute_command("ACL SETUSER canary on >secret ~* +@all")
    with redis.Redis(port=first.port, username="canary", password="secret") as canary:
        for key in ["user:1", "user:10"] + ["user:11"] * 100:  # more than the log shows by default
            canary.set(key, "wrong")
    production.set("user:10", "changed since")
    wait_until_stored()
    terminal.follow("Undo a bad deploy")
    production.set("wallet:1", 100)
    with redis.Redis(port=first.port, username="canary", password="secret") as canary:
        canary.set("wallet:1", 999)
    production.incrby("wallet:1", 5)
    terminal.follow("Busy counters")
    assert production.getdel("wallet:1") == "1004"
    production.acl_deluser("canary")
    assert production.getdel("old:user:10") == "changed since"
    assert contents(production) == before_flush

    production.flushall()
    production.set("user:2", "created since")
    production.lpush("jobs", "4")
    wait_until_stored()
    terminal.follow("Undo a FLUSHALL")
    terminal.follow("Recover a queue that was skipped")
    latest = before_flush | {"user:2": "created since", "jobs": ["4", "3", "2", "1"]}
    assert contents(production) == latest

    (follower,) = terminal.background
    follower.send_signal(signal.SIGTERM)
    assert follower.wait(WAIT_TIMEOUT_SECONDS) == 0
    terminal.follow("Gaps")
    assert production.info()["respkv_backup_follow_age_seconds"] == -1

    assert contents(production) == latest  # so this node has applied everything
    for node in cluster.nodes:
        node.kill_group()
    for name in ("survivor", "data", "copy"):
        shutil.copytree(first.directory, tmp_path / name)
    (tmp_path / "copy" / "identity").write_text("damaged")
    assert follow_into_new("Lost quorum") == latest
    assert follow_into_new("Without a backup") == before_flush
    assert follow_into_new("Damaged or copied directory") == latest
    assert terminal.unread == {}
