"""Shared pytest setup, and real server processes that use free ports and are always stopped."""

import contextlib
import gc
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from tests.harness.ports import listening_port
from tests.harness.reference_programs import prefer_unpacked, reference_server
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytest_plugins = ["pytester", "tests.tiers.plugin"]
pytest.register_assert_rewrite("tests.commands.comparison")
prefer_unpacked()
# Every run tries the same examples. `--hypothesis-profile search` draws new ones.
settings.register_profile(
    "search", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=False
)
settings.register_profile("fixed", settings.get_profile("search"), derandomize=True, database=None)
settings.load_profile("fixed")
# Without bytecode a server takes four times as long to start, and tests start hundreds.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
gc.set_threshold(50_000)  # the default collects constantly while thousands of tests are imported


def pytest_collection_finish() -> None:
    """Exempt the modules and the collected tests from garbage collection."""
    gc.freeze()


def pytest_xdist_auto_num_workers() -> int:
    """Have `-n auto` start one worker for each core that this process may use."""
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


class ServerProcess:
    """A `respkv server` process, or another `program`; use it as a context manager."""

    # The variable may name an interpreter that has another build installed.
    python = os.environ.get("RESPKV_SERVER_PYTHON", sys.executable)
    source: Path | None = None  # the directory that holds `respkv`; None: this checkout

    def __init__(
        self, directory: Path, *options: str, program: tuple[str, ...] = ("respkv", "server")
    ) -> None:
        self.port = listening_port(10_000)  # the cluster bus port must be free too
        self.directory = directory
        self.options = options
        self.program = program
        self.log = directory.parent / f"{directory.name}.log"
        self.process: subprocess.Popen[bytes]

    def start(self) -> None:
        self.launch()
        self.wait_ready()

    def launch(self) -> None:
        """Start the process; it may still be loading, or not even listening."""
        source = self.source or Path.cwd()
        if self.python != sys.executable:  # that interpreter has respkv, but not the test programs
            source = self.directory.parent
            with contextlib.suppress(FileExistsError):
                (source / "tests").symlink_to(Path.cwd() / "tests")
        with self.log.open("ab") as log:
            self._log_from = log.tell()
            self.process = subprocess.Popen(
                [
                    self.python, "-m", *self.program,
                    "--port", str(self.port), "--dir", str(self.directory), *self.options,
                ],
                stdout=log,
                stderr=log,
                env={**os.environ, "PYTHONPATH": str(source)},
                cwd=source,
                start_new_session=True,  # so that `lose_power` also kills its children
            )  # fmt: skip

    def wait_ready(self) -> None:
        """Wait until the server answers commands."""
        wait_until(lambda: self.process.poll() is not None or self._answers(), self.log.read_text)
        if self.process.poll() is not None:
            raise RuntimeError(f"the server did not start:\n{self.log.read_text()}")

    def _answers(self) -> bool:
        reply = self.ask(b"PING", seconds=2)
        if reply.startswith(b"-NOAUTH"):  # also sent while loading, so check the log
            logged = self.log.read_bytes()[self._log_from :]
            return b"ready on" in logged or not {"--logfile", "--loglevel"}.isdisjoint(self.options)
        return reply == b"+PONG\r\n"

    def ask(self, line: bytes, seconds: float = WAIT_TIMEOUT_SECONDS) -> bytes:
        """Send one inline command; return the reply, or nothing if the server is unreachable."""
        try:
            with socket.create_connection(("127.0.0.1", self.port), seconds) as connection:
                connection.sendall(line + b"\r\n")
                return connection.recv(65536)
        except OSError:
            return b""

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def lose_power(self) -> None:
        """Kill the server and every process it has started."""
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def stop(self) -> int:
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(WAIT_TIMEOUT_SECONDS)

    def __enter__(self) -> "ServerProcess":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.stop()
        if self.process.poll() is None:
            self.kill()


@pytest.fixture(scope="session")
def redis_programs() -> None:
    """redis-server and its tools are on the PATH. Using this fixture makes a `reference` test."""
    reference_server()


@pytest.fixture(scope="session")
def shared_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    with ServerProcess(tmp_path_factory.mktemp("respkv") / "data") as server:
        yield server


@pytest.fixture
def server(shared_server: ServerProcess) -> ServerProcess:
    """A running server without keys, shared with other tests."""
    assert shared_server.ask(b"FLUSHALL") == b"+OK\r\n"
    return shared_server
