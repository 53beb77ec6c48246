"""Causes each accident of `docs/backup.md`, and runs the commands of its runbook as printed.

Only addresses are rewritten, and the ID of a write becomes the first that `backup log` printed.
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

pytestmark = [pytest.mark.system, pytest.mark.usefixtures("redis_programs")]

EXAMPLE_ID = "0-5812-1"


def blocks_by_heading() -> dict[str, list[str]]:
    """Return the commands of each section that has any."""
    sections = re.split(r"\n#{2,3} (.*)\n", (DOCS / "backup.md").read_text())[1:]
    return {
        heading: "".join(blocks).splitlines()
        for heading, text in zip(sections[::2], sections[1::2], strict=True)
        if (blocks := re.findall(r"```sh\n(.*?)```", text, re.DOTALL))
    }


class Terminal:
    """Runs the sections of the page; `unread` has those that have not run."""

    def __init__(self, directory: Path, ports: dict[str, int], resources: ExitStack) -> None:
        self.unread = blocks_by_heading()
        self.background: list[subprocess.Popen[bytes]] = []
        self._directory = directory
        self._ports = ports
        self._resources = resources
        self._write_id = ""

    def follow(self, heading: str) -> None:
        for command in self.unread.pop(heading):
            words = self._words(command)
            if words[-1] == "&":
                self._start(words[:-1])
                continue
            done = subprocess.run(
                words, capture_output=True, text=True, timeout=WAIT_TIMEOUT_SECONDS, **self._place()
            )
            assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
            assert command.partition(" # ")[2] in ("", done.stdout.strip()), command
            if command.startswith("respkv backup log"):
                self._write_id = done.stdout.splitlines()[1].split()[0]

    def _words(self, command: str) -> list[str]:
        for host, port in self._ports.items():
            command = command.replace(f"--host {host}", f"--port {port}")
            command = command.replace(f"-h {host}", f"-p {port}")
        assert "10.0.0." not in command
        words = shlex.split(command.replace(EXAMPLE_ID, self._write_id), comments=True)
        return [sys.executable, "-m", *words] if words[0] == "respkv" else words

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


def test_each_runbook_brings_the_data_back(tmp_path: Path, resources: ExitStack) -> None:
    cluster = resources.enter_context(LocalReplicated(tmp_path))
    new = resources.enter_context(ServerProcess(tmp_path / "new"))
    first = cluster.nodes[0]
    production = resources.enter_context(redis.Redis(port=first.port))
    terminal = Terminal(tmp_path, {"10.0.0.1": first.port, "10.0.0.9": new.port}, resources)

    def follow_into_new(heading: str) -> None:
        terminal.follow(heading)
        assert new.ask(b"FLUSHALL") == b"+OK\r\n"

    def wait_until_stored() -> None:
        stored_after = production.info("server")["server_time_usec"] / 1e6

        def is_stored() -> bool:
            info = production.info()
            age = info["respkv_backup_follow_age_seconds"]
            return age >= 0 and info["server_time_usec"] / 1e6 - age > stored_after + 0.1

        wait_until(is_stored)

    production.set("user:1", "alice")
    terminal.follow("Make a backup")
    terminal.follow("Retention")
    follow_into_new("Restore a backup")
    follow_into_new("Copy production to staging")
    follow_into_new("Change the mode or the number of partitions")

    production.delete("user:1")
    wait_until_stored()
    terminal.follow("Bring back some keys")

    production.flushall()
    production.set("user:2", "written since")
    wait_until_stored()
    terminal.follow("Undo a FLUSHALL")
    assert production.get("user:2") == b"written since"

    (follower,) = terminal.background
    follower.send_signal(signal.SIGTERM)
    assert follower.wait(WAIT_TIMEOUT_SECONDS) == 0
    terminal.follow("Gaps")
    assert production.info()["respkv_backup_follow_age_seconds"] == -1

    assert production.get("user:1") == b"alice"  # so this node has applied everything
    for node in cluster.nodes:
        node.kill_group()
    for name in ("survivor", "data", "copy"):
        shutil.copytree(first.directory, tmp_path / name)
    (tmp_path / "copy" / "identity").write_text("damaged")
    follow_into_new("Lost quorum")
    follow_into_new("Without a backup")
    follow_into_new("Damaged or copied directory")
    assert terminal.unread == {}
