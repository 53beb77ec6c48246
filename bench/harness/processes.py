"""Server processes under test: started on a free port, measured from /proc, always stopped."""

import contextlib
import ctypes
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from bench.harness.client import Client
from tests.harness.ports import listening_port

START_SECONDS = 300  # recovery of a large log included
STOP_SECONDS = 30
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
_CPU_CLOCK = 2  # utime and stime of a process, in nanoseconds where /proc has ticks of 10 ms
_PR_SET_PDEATHSIG = 1
_libc = ctypes.CDLL(None)


def die_with_parent() -> None:
    """Runs in the child: no benchmark that is killed leaves a server behind."""
    _libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


def _environment() -> dict[str, str]:
    """Return this process' environment, without what would put this source before a build's."""
    return {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}


class Build:
    """One column of the tables: how to start a server for a port and a directory."""

    def __init__(self, name: str, program: str, is_redis: bool) -> None:
        self.name = name
        self.program = program
        self.is_redis = is_redis

    def command(self, port: str, directory: str, policy: str, *more: str) -> list[str]:
        """Return the command line; `policy` is what both call appendfsync."""
        common = ["--port", port, "--dir", directory, "--appendfsync", policy]
        if self.is_redis:
            return [self.program, *common, "--appendonly", "yes", "--save", "", *more]
        return [self.program, "server", *common, *more]

    def shown(self, policy: str, *more: str) -> str:
        """Return the command line as printed in reports: without paths of this machine."""
        words = self.command("PORT", "DIR", policy, *more)
        words[0] = Path(words[0]).name
        return " ".join(word or "''" for word in words)


class Process:
    """One server process: launched, signalled, measured from /proc."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.log = directory.parent / f"{directory.name}.log"
        self.process: subprocess.Popen[bytes]

    def launch(self, command: list[str]) -> None:
        """Start it; it may not be listening yet."""
        self.directory.mkdir(parents=True, exist_ok=True)
        with self.log.open("ab") as output:
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd=self.directory.parent,
                env=_environment(),
                preexec_fn=die_with_parent,
            )

    def log_end(self) -> str:
        """Return the last lines that it has logged."""
        return self.log.read_text(errors="replace")[-2000:]

    def kill(self) -> None:
        """kill -9."""
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        """End it politely, or else not."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGCONT)
            self.process.terminate()
            try:
                self.process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self.kill()

    def cpu_seconds(self) -> float:
        """CPU used by the server and its child processes, ended ones included."""
        return sum(map(_cpu_seconds, self._processes()))

    def memory_bytes(self) -> int:
        """Memory held by the server and its children; what they share counts once (Pss)."""
        total = 0
        for pid in self._processes():
            for line in _told(pid, "smaps_rollup").splitlines():
                if line.startswith("Pss:"):
                    total += int(line.split()[1]) * 1024
        return total

    def _processes(self) -> list[int]:
        found = [self.process.pid]
        for pid in found:
            with contextlib.suppress(OSError):
                for task in os.listdir(f"/proc/{pid}/task"):
                    found += map(int, _told(pid, f"task/{task}/children").split())
        return found


class Server(Process):
    """One running server of a build; `running` makes them."""

    def __init__(self, build: Build, directory: Path, policy: str, *more: str) -> None:
        super().__init__(directory)
        self.build = build
        self.policy = policy
        self.more = more
        self.port = 0
        self.start_seconds = 0.0

    def start(self) -> float:
        """Start it and return the seconds until it serves."""
        self.port = listening_port()
        command = self.build.command(str(self.port), str(self.directory), self.policy, *self.more)
        started = time.perf_counter()
        self.launch(command)
        while not self._serves():
            if self.process.poll() is not None or time.perf_counter() - started > START_SECONDS:
                raise RuntimeError(f"{self.build.name} did not start:\n{self.log_end()}")
            time.sleep(0.002)
        self.start_seconds = time.perf_counter() - started
        return self.start_seconds

    def snapshot(self) -> None:
        """Have it write what it holds, so that its next start has little log to read."""
        with Client(self.port, START_SECONDS) as client:
            if not self.build.is_redis:
                client.call(b"SAVE")
                return
            client.call(b"BGREWRITEAOF")
            while client.info("aof_rewrite_in_progress") != "0":
                time.sleep(0.01)

    def _serves(self) -> bool:
        with contextlib.suppress(OSError, RuntimeError), Client(self.port) as client:
            return client.call(b"SET", b"started", b"1") == b"OK"
        return False


def _told(pid: int, name: str) -> str:
    """Return what /proc says of a process; nothing once it has ended."""
    try:
        return Path(f"/proc/{pid}/{name}").read_text()
    except OSError:
        return ""


def _cpu_seconds(pid: int) -> float:
    try:
        own = time.clock_gettime(~pid << 3 | _CPU_CLOCK)  # as clock_getcpuclockid names it
        text = Path(f"/proc/{pid}/stat").read_text()
    except OSError:  # ended meanwhile: its parent's child time has it
        return 0.0
    fields = text[text.rindex(")") + 2 :].split()
    return own + sum(map(int, fields[13:15])) / _TICKS_PER_SECOND  # cutime, cstime


@contextlib.contextmanager
def running(build: Build, scratch: Path, policy: str, *more: str) -> Iterator[Server]:
    """Run a server on an empty directory of its own; both are gone afterwards."""
    home = Path(tempfile.mkdtemp(prefix="server-", dir=scratch))
    server = Server(build, home / "data", policy, *more)
    try:
        server.start()
        yield server
    finally:
        if hasattr(server, "process"):
            server.stop()
        shutil.rmtree(home, ignore_errors=True)
