"""Starts servers as forks of a process that has done their imports, which take most of a start.

The server is forked twice and adopted, so it is an ordinary child of the test. That needs Linux.
"""

import ctypes
import json
import os
import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path

from respkv.server.node.host import preloading

# These import `respkv.cli.server` before they do anything else.
PROGRAMS = (
    "respkv",
    *[f"tests.processes.injection.{name}_server" for name in ("faulty", "poison")],
)
# Each has its own hash seed, which must differ among three replicas, and after a restart.
FORK_SERVERS = 4
HTTP_MODULES = (
    "respkv.cli.http",
    "uvicorn",
    "respkv.tools.http.app",
)  # `respkv http` has one of its own
_PR_SET_CHILD_SUBREAPER = 36

_FORK_SERVER = """
import gc
gc.disable()
import json, os, runpy, sys
for module in sys.argv[1:]:
    __import__(module)

while request := sys.stdin.readline():
    if os.fork():
        os.wait()
        os.write(1, b"adopted\\n")
    elif os.fork():
        os._exit(0)
    else:
        log, *sys.argv = json.loads(request)
        os.setsid()
        os.write(1, b"%d\\n" % os.getpid())
        with open(os.devnull, "rb") as nothing, open(log, "ab") as output:
            for number, file in enumerate((nothing, output, output)):
                os.dup2(file.fileno(), number)
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
        break
"""


class _Adopted(subprocess.Popen[bytes]):
    """A child process that is already running."""

    def __init__(self, command: Sequence[str], pid: int) -> None:
        super().__init__(command)
        self.pid, self._child_created = pid, True

    def _execute_child(self, *_: object) -> None:
        """Start nothing."""


def _inherited() -> object:
    """Return what a new process would inherit, and tests may change."""
    environment = {**os.environ, "PYTEST_CURRENT_TEST": "", "PATH": ""}  # no server reads these
    return os.getpid(), Path.cwd(), environment, Path("/proc/self/limits").read_text()


class ForkServers:
    """The fork servers of one test process. They start on first use, and exit when it does."""

    def __init__(self) -> None:
        self._inherited = _inherited()
        self._running: dict[int, subprocess.Popen[bytes]] = {}
        self._lock = threading.Lock()

    def can_run(self, module: str) -> bool:
        """Return whether a fork would behave like `python -m module`."""
        return module in PROGRAMS and _inherited() == self._inherited

    def run(self, number: int, arguments: Sequence[str], log: Path) -> subprocess.Popen[bytes]:
        """Start `python -m ARGUMENTS` in a new session; `number` selects the hash seed."""
        prctl = ctypes.CDLL(None).prctl
        is_http = list(arguments[:2]) == ["respkv", "http"]
        number = FORK_SERVERS if is_http else number % FORK_SERVERS
        modules = HTTP_MODULES if is_http else ["respkv.cli.server", *preloading.MODULES]
        log.touch()
        with self._lock:
            server = self._running.pop(number, None) or subprocess.Popen(
                [sys.executable, "-c", _FORK_SERVER, *modules],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                env={**os.environ, "PYTHONPATH": str(Path.cwd())},
                start_new_session=True,
            )
            assert server.stdin is not None
            assert server.stdout is not None
            prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1))  # briefly: it adopts any orphan
            try:
                server.stdin.write(json.dumps([log, *arguments], default=str).encode() + b"\n")
                server.stdin.flush()
                pid, adopted = sorted([server.stdout.readline(), server.stdout.readline()])
            finally:
                prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(0))
            assert adopted, "the fork server has exited: see its error output"
            self._running[number] = server
        return _Adopted(arguments, int(pid))

    def close(self) -> None:
        """Stop the fork servers; their forks are not affected."""
        for server in self._running.values():
            with server:
                server.kill()
