"""A terminal in which tests type the commands of the README and the tutorial."""

import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

from respkv.cli.dev_cluster import HTTP_PORT_OFFSET, PROXY_PORT_OFFSET
from tests.harness.dev_cluster import free_ports
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.generated import ROOT


def steps_in(page: str) -> list[tuple[str, str]]:
    """Return each command in the `console` blocks of a page's text, with the output shown."""
    transcript = "".join(re.findall(r"```console\n(.*?)```", page, re.DOTALL))
    command = r'.* -c "\n[^"]*"|.*?'  # only a quoted program has several lines
    steps = re.findall(rf"^\$ ({command})(?: +#.*)?\n((?:[^$].*\n)*)", transcript, re.MULTILINE)
    assert len(steps) == transcript.count("$ ")
    return steps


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
        scripts = {
            "python": f'exec {shlex.quote(sys.executable)} "$@"',
            "respkv": '[ "$1" = cli ] || [ "$2" = log ] || [ "$1$2" = wait-ready--port ] || '
            f'set -- "$@" --port {self.port}\nexec python -m respkv "$@"',
        }
        for name, script in scripts.items():
            (programs / name).write_text(f"#!/bin/sh\n{script}\n")
            (programs / name).chmod(0o755)
        self._environment = {
            **os.environ,
            "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT),
        }

    def localize(self, text: str) -> str:
        """Replace the manual's ports with this terminal's."""
        ports = {"6379": self.port, "6380": self.port + 1, "8080": self.http_port}
        ports["8379"] = self.port + PROXY_PORT_OFFSET
        return re.sub(r"\d+", lambda number: str(ports.get(number[0], number[0])), text)

    def _shell(self, command: str) -> list[str]:
        command = self.localize(command)
        return ["bash", "-c", command.replace("respkv cli", f"respkv cli --no-raw -p {self.port}")]

    def run(self, command: str, timeout_seconds: float = WAIT_TIMEOUT_SECONDS) -> str:
        """Run a command that must succeed, and return its output."""
        done = subprocess.run(
            self._shell(command), cwd=self._directory, env=self._environment,
            capture_output=True, text=True, timeout=timeout_seconds,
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
