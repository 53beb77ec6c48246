"""The parent's handle on an embedded node's process; `inside.py` is the child's side."""

import contextlib
import json
import os
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from respkv.base.keywords import directives
from respkv.base.own_modules import run_module
from respkv.client.real_time import real_seconds
from respkv.embedded.resources import HOST, kill_child, start_child
from respkv.embedded.time_shift import TimeShift

LOG_BYTES_SHOWN: Final = 1 << 20
EXIT_POLL_SECONDS: Final = 0.004
_WILDCARD_TO_LOOPBACK: Final = {"*": HOST, "0.0.0.0": HOST, "::*": "::1", "::": "::1"}


class Address(NamedTuple):
    """Where clients connect, and the password that they need."""

    host: str
    port: int
    password: str

    @property
    def url(self) -> str:
        """`redis://host:port`, with the password if there is one."""
        # redis-cli takes a missing user name for an empty one.
        password = quote(self.password or "", safe="", errors="surrogateescape")
        login = f"default:{password}@" if password else ""
        return f"redis://{login}{self.location}"

    @property
    def location(self) -> str:
        """`host:port`, as in a URL."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class Child:
    """One node across restarts: its current process, and the faults to inject into it."""

    def __init__(self, options: Mapping[str, Any], log: Path) -> None:
        self.port = int(options["port"])
        self.directory = Path(options["dir"])
        values = directives(options)
        bound = (values.get("bind") or HOST).split()[0].removeprefix("-")
        self.host = _WILDCARD_TO_LOOPBACK.get(bound, bound)
        self.password = ""
        self.process: subprocess.Popen[bytes] | None = None  # None: stopped deliberately
        self.is_paused = False
        self.clear_faults()
        self._arguments = [f"--{name}={value}" for name, value in values.items()]
        self._log = log
        # A dying process closes its pipe first, and `is_alive` until its last thread has ended.
        self.has_closed_pipe = False
        self._request_id = 0

    def clear_faults(self) -> None:
        """Clear all faults. In `cut` and `delays_ms`, peers are identified by client port."""
        self.cut: set[int] = set()
        self.delays_ms: dict[int, float] = {}
        self.clock_seconds = 0.0
        self.disk_is_full = False

    def faults(self) -> dict[str, Any]:
        """Return the faults in the form that the child's `Faults.apply` expects."""
        return {
            "cut": list(self.cut),
            "delays_ms": list(self.delays_ms.items()),
            "clock_seconds": self.clock_seconds,
            "disk_is_full": self.disk_is_full,
        }

    @property
    def address(self) -> Address:
        """The node's own address."""
        return Address(self.host, self.port, self.password)

    @property
    def is_alive(self) -> bool:
        """Whether the process exists, paused or not."""
        return self.process is not None and self.process.poll() is None

    @property
    def has_crashed(self) -> bool:
        """Whether the process has ended other than by `end` or a graceful stop."""
        return self.process is not None and bool(self.process.poll())

    @property
    def is_responsive(self) -> bool:
        """Whether the process exists and is not paused."""
        return self.is_alive and not self.is_paused

    @property
    def is_fault_free(self) -> bool:
        """Whether the node is running without any injected fault."""
        return self.is_responsive and not any(self.faults().values())

    def launch(self, shift: TimeShift) -> None:
        """Start the process, without waiting until it is ready."""
        self.end()
        self.has_closed_pipe = False
        with self._log.open("ab") as log:
            self.process = start_child(run_module("respkv.embedded.inside"), log)
        self._write([self._arguments, self.faults(), shift])

    def end(self, seconds: float = 0) -> None:
        """Wait up to `seconds` for the process to exit, then kill it."""
        deadline = real_seconds() + seconds
        while self.is_alive and real_seconds() < deadline:
            time.sleep(EXIT_POLL_SECONDS)
        if self.is_alive:
            with contextlib.suppress(OSError), self._log.open("a") as log:
                print("killed by the parent process", file=log)
        process, self.process, self.is_paused = self.process, None, False
        if process is not None:
            kill_child(process)

    def send(self, *request: object) -> None:
        """Send a control request. All but "pause" and "shift_time" also resume the node."""
        self._request_id += 1
        if request[0] != "shift_time":
            self.is_paused = request[0] == "pause"
        self._write([self._request_id, *request])

    def read_reply(self) -> Any:
        """Return the reply to the last request; None if the process has exited."""
        if self.process is not None and self.process.stdout is not None:
            for line in self.process.stdout:
                # Skip stale replies left by Ctrl-C, and any output of Python's startup.
                if line.startswith(b"[%d," % self._request_id):
                    return json.loads(line)[1]
            self.has_closed_pipe = True
        return None

    def _write(self, message: object) -> None:
        if self.process is not None and self.process.stdin is not None:
            with contextlib.suppress(OSError):  # the process has exited; its log has the reason
                self.process.stdin.write(json.dumps(message).encode() + b"\n")
                self.process.stdin.flush()

    def log(self, lines: int) -> str:
        """Return the last lines of the node's log."""
        with contextlib.suppress(FileNotFoundError), self._log.open("rb") as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - LOG_BYTES_SHOWN))
            found = log.read().decode(errors="replace").splitlines()
            return "\n".join(found[max(0, len(found) - lines) :])
        return ""
