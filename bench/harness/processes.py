"""Starts server processes on free ports, measures them through /proc, and stops them."""

import contextlib
import ctypes
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from bench.harness.client import Client
from tests.harness.ports import listening_port
from tests.harness.process import Process

START_SECONDS = 300  # allows for recovery from a large log
RUN_SECONDS_MAX = 0.3  # a longer wait for one node would make its suspended peers start elections
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
_CPU_CLOCK = 2  # clock of utime + stime in nanoseconds; /proc has only 10 ms ticks
_PR_SET_PDEATHSIG = 1
_libc = ctypes.CDLL(None)


def die_with_parent() -> None:
    """Have the calling child process killed when its parent exits, so that no server leaks."""
    _libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


def server_environment() -> dict[str, str]:
    """Return the environment without PYTHONPATH, which could shadow a build's own modules."""
    return {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}


class Build:
    """A server program to measure, which is one column of the report."""

    def __init__(self, name: str, program: str, is_redis: bool) -> None:
        self.name = name
        self.program = program
        self.is_redis = is_redis
        self.cache_sizes: set[int] = set()  # in bytes, of all servers started so far

    def command(self, port: str, directory: str, policy: str, *more: str) -> list[str]:
        """Return the command line; `policy` is the value of appendfsync."""
        common = ["--port", port, "--dir", directory, "--appendfsync", policy]
        if self.is_redis:
            return [self.program, *common, "--appendonly", "yes", "--save", "", *more]
        return [self.program, "server", *common, *more]

    def record_cache_size(self, port: int) -> None:
        """Ask a running server for the size of its cache, whose default depends on the machine."""
        if not self.is_redis:
            with Client(port) as client:
                reply = client.call(b"INFO")
            self.cache_sizes.update(map(int, re.findall(rb"\ncache_limit_bytes:(\d+)", reply)))

    def small_cache(self) -> list[str]:
        """Return the options for a cache that does not depend on the machine."""
        return [] if self.is_redis else ["--cache-memory", "128mb"]

    def command_line(self, policy: str, *more: str) -> str:
        """Return the command line as printed in reports, with placeholders for local paths."""
        argv = self.command("PORT", "DIR", policy, *more)
        argv[0] = Path(argv[0]).name
        return " ".join(word or "''" for word in argv)


class MeasuredProcess(Process):
    """A server process that is measured through /proc."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        super().__init__(directory.parent / f"{directory.name}.log")

    @staticmethod
    def of(started: Process) -> MeasuredProcess:
        """Return a way to measure a process that something else starts and stops."""
        measured = MeasuredProcess(started.log)
        measured.log, measured.process = started.log, started.process
        return measured

    def launch(self, command: list[str], **variables: str) -> None:
        """Start the process without waiting for it to listen."""
        self.directory.mkdir(parents=True, exist_ok=True)
        self.spawn(
            command,
            stdin=subprocess.DEVNULL,
            cwd=self.directory.parent,
            env=server_environment() | variables,
            preexec_fn=die_with_parent,
        )

    def log_end(self) -> str:
        """Return the last lines of the process's log."""
        return self.log_text()[-2000:]

    def pin(self, core: int) -> None:
        """Restrict all threads of the server and of its children to one core."""
        for pid in self._processes():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                for task in os.listdir(f"/proc/{pid}/task"):
                    os.sched_setaffinity(int(task), [core])

    def cpu_seconds(self) -> float:
        """Return the CPU time of the server and its children, including those that exited."""
        return sum(map(_cpu_seconds, self._processes()))

    def cpu_seconds_when_idle(self) -> float:
        """Wait until the server sleeps; return its CPU time, without that of its children.

        The clock of a running process advances only once a scheduler tick, which is too coarse for
        a single command.
        """
        pid, before = self.process.pid, -1.0
        while True:
            is_running = _is_running(pid)
            seconds = time.clock_gettime(~pid << 3 | _CPU_CLOCK)
            if not is_running and seconds == before:
                return seconds
            before = seconds
            time.sleep(0.0001)

    def run_until_idle(self) -> float:
        """Resume the server, and suspend it once all its processes sleep; return their CPU time."""
        pids, deadline = self._processes(), time.monotonic() + RUN_SECONDS_MAX
        began = seconds = sum(map(_cpu_seconds, pids))
        self.process.send_signal(signal.SIGCONT)
        while time.monotonic() < deadline:
            time.sleep(0.0002)
            if not any(map(_is_running, pids)):
                before, seconds = seconds, sum(map(_cpu_seconds, pids))
                if seconds == before:
                    break
        self.process.send_signal(signal.SIGSTOP)
        if not self.is_running:
            raise RuntimeError(f"the server has exited:\n{self.log_end()}")
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        return sum(map(_cpu_seconds, pids)) - began

    def memory_bytes(self) -> int:
        """Return the memory of the server and its children; shared pages count once (Pss)."""
        texts = [_read_proc(pid, "smaps_rollup") for pid in self._processes()]
        return 1024 * _sum_of("".join(texts), ["Pss:"])

    def resident_bytes(self, kinds: list[str], forks: bool = False) -> int:
        """Return the memory of all processes in pages of these kinds: Anon, File or Shmem.

        If the server `forks`, shared pages count once, which takes a walk of the page tables.
        """
        own, *children = self._processes()
        if forks and children:
            name, fields = "smaps_rollup", [f"Pss_{kind}:" for kind in kinds]
        else:
            name, fields = "status", [f"Rss{kind}:" for kind in kinds]
            command = _read_proc(
                own, "cmdline"
            )  # until its exec, a child shows the parent's memory
            children = [pid for pid in children if _read_proc(pid, "cmdline") != command]
        return 1024 * sum(_sum_of(_read_proc(pid, name), fields) for pid in (own, *children))

    def device_read_bytes(self) -> int:
        """Return the bytes that the server has read and not found in the page cache."""
        return _sum_of(_read_proc(self.process.pid, "io"), ["read_bytes:"])

    def device_written_bytes(self) -> int:
        """Return the bytes that the server and its children have written for the device."""
        return sum(_sum_of(_read_proc(pid, "io"), ["write_bytes:"]) for pid in self._processes())

    def _processes(self) -> list[int]:
        found = [self.process.pid]
        for pid in found:
            with contextlib.suppress(OSError):
                for task in os.listdir(f"/proc/{pid}/task"):
                    found += map(int, _read_proc(pid, f"task/{task}/children").split())
        return found


class Server(MeasuredProcess):
    """A standalone server of one build, started by `running`."""

    def __init__(self, build: Build, directory: Path, policy: str, *more: str) -> None:
        super().__init__(directory)
        self.build = build
        self.policy = policy
        self.more = more
        self.port = 0
        self.start_seconds = 0.0

    def start(self) -> float:
        """Start the server and return the seconds until its first SET succeeds."""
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
        """Take a checkpoint (Redis: rewrite the AOF), so that a restart replays little log."""
        with Client(self.port, START_SECONDS) as client:
            if not self.build.is_redis:
                client.call(b"SAVE")
                return
            _await_rewrite(client)
            client.call(b"BGREWRITEAOF")
            _await_rewrite(client)

    def _serves(self) -> bool:
        with contextlib.suppress(OSError, RuntimeError), Client(self.port) as client:
            return client.call(b"SET", b"started", b"1") == b"OK"
        return False


def _await_rewrite(client: Client) -> None:
    while client.info("aof_rewrite_in_progress") != "0":
        time.sleep(0.05)


def peak_resident_bytes(pid: int) -> int:
    """Return a running process's peak memory. Unlike `ru_maxrss`, it excludes that of its parent."""
    return 1024 * _sum_of(_read_proc(pid, "status"), ["VmHWM:"])


def _read_proc(pid: int, name: str) -> str:
    """Return the content of /proc/PID/NAME; empty if the process has exited."""
    try:
        return Path(f"/proc/{pid}/{name}").read_text()
    except OSError:
        return ""


def _is_running(pid: int) -> bool:
    return _read_proc(pid, "stat").rpartition(")")[2].startswith((" R", " D"))


def _sum_of(text: str, fields: list[str]) -> int:
    return sum(int(line.split()[1]) for line in text.splitlines() if line.startswith(tuple(fields)))


def _cpu_seconds(pid: int) -> float:
    try:
        own = time.clock_gettime(~pid << 3 | _CPU_CLOCK)  # the id that clock_getcpuclockid gives
        text = Path(f"/proc/{pid}/stat").read_text()
    except OSError:  # already exited: counted in its parent's child time
        return 0.0
    fields = text[text.rindex(")") + 2 :].split()
    return own + sum(map(int, fields[13:15])) / _TICKS_PER_SECOND  # cutime, cstime


@contextlib.contextmanager
def running(build: Build, scratch: Path, policy: str, *more: str) -> Iterator[Server]:
    """Run a server in a fresh directory; stop it and delete the directory afterwards."""
    home = Path(tempfile.mkdtemp(prefix="server-", dir=scratch))
    server = Server(build, home / "data", policy, *more)
    try:
        server.start()
        build.record_cache_size(server.port)
        yield server
    finally:
        server.close()
        shutil.rmtree(home, ignore_errors=True)
