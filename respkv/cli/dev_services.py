"""The dashboard and the proxy of `respkv dev-cluster`. The nodes run on if either fails."""

import contextlib
import os
import socket
import subprocess
from abc import ABC, abstractmethod
from typing import ClassVar

from respkv.base.own_modules import run_module
from respkv.base.system import system
from respkv.tools.admin.dev_state import HOST
from respkv.tools.remote.client import ErrorReply, RespClient, Unreachable

STOP_SECONDS = 10.0


class DevService(ABC):
    """A command of respkv that listens on one port, and connects to the nodes."""

    name: ClassVar[str]
    command: ClassVar[str]  # also names the log, and the option for the port

    def __init__(self, port: int, options: list[str], directory: str, ca_file: str) -> None:
        self.address = ""  # while it serves
        self._port = port
        self._failure = ""  # until it is reported
        self._log = os.path.join(directory, f"{self.command}.log")
        self._process: subprocess.Popen[bytes] | None = None
        self._arguments = [self.command, "--port", str(port), *options]
        if ca_file:
            self._arguments += ["--tls", "--cacert", ca_file]

    def start(self) -> None:
        """Start the process, unless its port is in use."""
        if reason := bind_failure(self._port):
            self._failure = (
                f"cannot listen on port {self._port}: {reason}; "
                f"choose another with --{self.command}-port"
            )
            return
        with open(self._log, "ab") as log:
            self._process = system.start_child(
                [*run_module("respkv"), *self._arguments],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    @property
    def is_starting(self) -> bool:
        """Whether the process runs, but has not served yet."""
        return self._process is not None and not self.address

    def report(self) -> None:
        """Print the address once the process serves, and the reason once it has failed."""
        if self._process is not None and self._process.poll() is not None:
            code, self._process, self.address = self._process.returncode, None, ""
            with open(self._log, errors="replace") as log:
                last_line = log.read().strip().rpartition("\n")[2]
            self._failure = last_line if last_line and code > 0 else "the process has ended"
        if self._failure:
            print(f"no {self.name}: {self._failure}", flush=True)
            self._failure = ""
        elif self.is_starting and (address := self._served_address()):
            self.address = address
            print(f"{self.name}: {address}", flush=True)

    def stop(self) -> None:
        """Stop the process, and kill it if it does not exit in time."""
        if self._process is not None:
            self._process.terminate()
            try:
                self._process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()

    @abstractmethod
    def _served_address(self) -> str:
        """Return the URL for clients; empty if the process does not serve yet."""


class DevDashboard(DevService):
    """`respkv http`."""

    name, command = "dashboard", "http"

    def __init__(self, port: int, node: str, control: str, directory: str, ca_file: str) -> None:
        options = ["--node", node, "--dev-control", control, "--ends-with-input"]
        super().__init__(port, options, directory, ca_file)

    def _served_address(self) -> str:
        with contextlib.suppress(OSError), socket.create_connection((HOST, self._port), 1):
            return f"http://{HOST}:{self._port}"
        return ""


class DevProxy(DevService):
    """`respkv proxy`."""

    name = command = "proxy"

    def __init__(self, port: int, nodes: str, directory: str, ca_file: str) -> None:
        super().__init__(port, ["--nodes", nodes], directory, ca_file)

    def _served_address(self) -> str:
        # An open port proves nothing: the proxy exits once it has found the nodes unsuitable.
        with (
            contextlib.suppress(ErrorReply, Unreachable),
            RespClient(HOST, self._port, "", 1) as client,
        ):
            client.call("RESPKV.PROBE")
            return f"redis://{HOST}:{self._port}"
        return ""


def bind_failure(port: int) -> str:
    """Return why a loopback port cannot be bound; empty if it is free."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
        except OSError as error:
            return error.strerror or str(error)
    return ""
