"""Starts, logs and stops the processes of the tests and benchmarks."""

import contextlib
import itertools
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from tests.harness.ports import listening_port
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

_NO_LOG = Path(os.devnull)
_server_numbers = itertools.count()


class Process:
    """A child process that can be restarted; a context manager that always stops it.

    `with Process(log).spawn(command):` runs a program. A subclass defines `start` instead, which
    `with` calls. The output of all runs is appended to `log`; without one, it is inherited.
    """

    process: subprocess.Popen[Any]

    def __init__(self, log: Path = _NO_LOG) -> None:
        self.log = log

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def start(self) -> object:
        """In a subclass: call `spawn`, and wait until the program is ready."""
        return None

    def spawn(self, command: Sequence[str | Path], **options: Any) -> Self:
        """Start a program without waiting for it; `options` are those of `subprocess.Popen`."""
        with self.log.open("ab") as log:
            if self.log != _NO_LOG:
                options = {"stdout": log, "stderr": log, **options}
            self.process = subprocess.Popen(command, **options)
        return self

    @property
    def is_running(self) -> bool:
        """Whether the process exists; a paused one does."""
        return hasattr(self, "process") and self.process.poll() is None

    def log_text(self) -> str:
        """Return the output so far."""
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def wait(self, condition: Callable[[], object]) -> None:
        """Wait for a condition; the process must keep running."""
        wait_until(lambda: not self.is_running or condition(), self.log_text)
        assert self.is_running, self.log_text()

    def kill(self) -> None:
        """Send SIGKILL, and wait for the exit."""
        if self.is_running:
            self.process.kill()
            self.process.wait()

    def kill_group(self) -> None:
        """Kill a process that was spawned with `start_new_session`, and all that it has started."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def stop(self) -> int:
        """Send SIGTERM, and return the exit status."""
        self.process.terminate()
        return self.process.wait(WAIT_TIMEOUT_SECONDS)

    def close(self) -> None:
        """End the process in any state: with SIGTERM, and with SIGKILL if that takes too long."""
        if self.is_running:
            self.process.send_signal(signal.SIGCONT)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.stop()
            self.kill()
        if hasattr(self, "process") and self.process.stdout is not None:
            self.process.stdout.close()


class ServerProcess(Process):
    """A `respkv server` process, or another `program`, on a free port."""

    is_interpreted = False  # True: it runs the source even in a checkout that has been compiled
    source: Path | None = None  # the directory that holds `respkv`; None: this checkout
    executable: str | None = None  # an installed `respkv`, which runs instead of any source
    variables: Mapping[str, str] = {}  # added to the environment
    fork_servers: Any = None  # if set, the `ForkServers` of tests/harness/fork_server.py

    def __init__(
        self, directory: Path, *options: str, program: tuple[str, ...] = ("respkv", "server")
    ) -> None:
        super().__init__(directory.parent / f"{directory.name}.log")
        self.port = listening_port(10_000)  # the cluster bus port must be free too
        self.directory = directory
        self.options = options
        self.program = program
        self._fork_numbers = itertools.count(next(_server_numbers))

    def start(self) -> None:
        """Start the server, and wait until it answers commands."""
        self.launch()
        self.wait_ready()

    def launch(self) -> None:
        """Start the process; it may still be loading, or not even listening."""
        source = self.source or Path.cwd()
        variables = {**self.variables, **({"RESPKV_COMPILED": "no"} if self.is_interpreted else {})}
        self._log_from = self.log.stat().st_size if self.log.exists() else 0
        place = "--port", str(self.port), "--dir", str(self.directory)
        arguments, forks = [*self.program, *place, *self.options], self.fork_servers
        if self.executable is not None:
            environment = {**os.environ, **variables, "PYTHONPATH": ""}
            self.spawn([self.executable, *arguments[1:]], env=environment, start_new_session=True)
            return
        is_ordinary = source == Path.cwd() and not variables
        if forks is not None and is_ordinary and forks.can_run(self.program[0]):
            self.process = forks.run(next(self._fork_numbers), arguments, self.log)
            return
        self.spawn(
            [sys.executable, "-m", *arguments],
            env={**os.environ, **variables, "PYTHONPATH": str(source)},
            cwd=source,
            start_new_session=True,
        )

    def wait_for_record(self, value: bytes) -> None:
        """Write other data until an evicted value has reached a record file."""

        def is_written() -> bool:
            self.ask(b"SET filler " + b"x" * 30_000)
            return any(value in at.read_bytes() for at in self.directory.glob("records-*"))

        self.wait(is_written)

    def overwrite_record(self, old: bytes, new: bytes) -> Path:
        """Damage the record file that holds `old`, and return its path."""
        path = next(at for at in self.directory.glob("records-*") if old in at.read_bytes())
        with path.open("r+b") as file:
            file.seek(file.read().index(old))
            file.write(new)
        return path

    def wait_ready(self) -> None:
        """Wait until the server answers commands."""
        wait_until(lambda: self.process.poll() is not None or self._answers(), self.log.read_text)
        if self.process.poll() is not None:
            raise RuntimeError(f"the server did not start:\n{self.log.read_text()}")

    def _answers(self) -> bool:
        reply = self.ask(b"PING", seconds=2)
        if reply.startswith(b"-NOAUTH"):  # also sent while loading, so check the log
            logged = self.log.read_bytes()[self._log_from :]
            is_silent = not {"--logfile", "--loglevel"}.isdisjoint(self.options)
            return b"ready on" in logged or b"in no cluster yet" in logged or is_silent
        return reply == b"+PONG\r\n"

    def ask(self, line: bytes, seconds: float = WAIT_TIMEOUT_SECONDS) -> bytes:
        """Send one inline command; return the reply, or nothing if the server is unreachable."""
        try:
            with socket.create_connection(("127.0.0.1", self.port), seconds) as connection:
                connection.sendall(line + b"\r\n")
                return connection.recv(65536)
        except OSError:
            return b""
