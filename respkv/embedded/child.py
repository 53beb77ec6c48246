"""The process of an embedded node, as its parent sees it; `inside.py` is the other end."""

import contextlib
import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from respkv.embedded.resources import HOST, kill_child, start_child
from respkv.keywords import directives
from respkv.own_modules import run_module

LOG_BYTES_SHOWN: Final = 1 << 20
_EVERYWHERE: Final = {"*": HOST, "0.0.0.0": HOST, "::*": "::1", "::": "::1"}


class Child:
    """One node over all its lives, and the faults that it is to have."""

    def __init__(self, options: Mapping[str, Any], log: Path) -> None:
        self.port = int(options["port"])
        self.directory = Path(options["dir"])
        texts = directives(options)
        bound = (texts.get("bind") or HOST).split()[0].removeprefix("-")
        self.host = _EVERYWHERE.get(bound, bound)
        self.password = ""
        self.process: subprocess.Popen[bytes] | None = None  # None: ended on purpose
        self.is_paused = False
        self.forget_faults()
        self._arguments = [f"--{name}={text}" for name, text in texts.items()]
        self._log = log
        self._orders = 0

    def forget_faults(self) -> None:
        """It is to have none; others are named by their ports."""
        self.cut: set[int] = set()
        self.delays_ms: dict[int, float] = {}
        self.clock_seconds = 0.0
        self.disk_is_full = False

    def faults(self) -> dict[str, Any]:
        """Return them as the process takes them."""
        return {
            "cut": list(self.cut),
            "delays_ms": list(self.delays_ms.items()),
            "clock_seconds": self.clock_seconds,
            "disk_is_full": self.disk_is_full,
        }

    @property
    def is_alive(self) -> bool:
        """Whether it has a process."""
        return self.process is not None and self.process.poll() is None

    @property
    def answers(self) -> bool:
        """Whether it has a process that is not paused."""
        return self.is_alive and not self.is_paused

    @property
    def is_sound(self) -> bool:
        """Whether nothing is wrong with it."""
        return self.answers and not any(self.faults().values())

    def launch(self) -> None:
        """Start its process; it is not ready yet."""
        self.end()
        with self._log.open("ab") as log:
            self.process = start_child(run_module("respkv.embedded.inside"), log)
        self._write([self._arguments, self.faults()])

    def end(self, seconds: float = 0) -> None:
        """Kill its process, unless that ends by itself within this time."""
        if self.process is not None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.process.wait(seconds)
        if self.is_alive:
            with contextlib.suppress(OSError), self._log.open("a") as log:
                print("killed on purpose", file=log)
        process, self.process, self.is_paused = self.process, None, False
        if process is not None:
            kill_child(process)

    def send(self, *order: object) -> None:
        """Give an order, which ends a pause."""
        self._orders += 1
        self.is_paused = order[0] == "pause"
        self._write([self._orders, *order])

    def answer(self) -> Any:
        """Return the answer to the last order; None if the process has ended."""
        if self.process is not None and self.process.stdout is not None:
            for line in self.process.stdout:
                # Ctrl-C may have left an older one, and Python's own start may print anything.
                if line.startswith(b"[%d," % self._orders):
                    return json.loads(line)[1]
        return None

    def _write(self, message: object) -> None:
        if self.process is not None and self.process.stdin is not None:
            with contextlib.suppress(OSError):  # it has ended, and its log says why
                self.process.stdin.write(json.dumps(message).encode() + b"\n")
                self.process.stdin.flush()

    def log(self, lines: int) -> str:
        """Return the last lines of its log."""
        with contextlib.suppress(FileNotFoundError), self._log.open("rb") as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - LOG_BYTES_SHOWN))
            found = log.read().decode(errors="replace").splitlines()
            return "\n".join(found[max(0, len(found) - lines) :])
        return ""
