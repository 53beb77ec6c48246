"""Child processes, ports and directories that are released even if this process is killed."""

import contextlib
import os
import random
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Sequence
from itertools import takewhile
from pathlib import Path
from typing import IO, Final

from respkv.base.own_modules import interpreter

HOST: Final = "127.0.0.1"
# Below the ephemeral range, so that no outgoing connection takes a port while its node is down.
PORTS: Final = range(12_000, 32_000)
STARTED: Final = "started"

_LAUNCHER: Final = "import os, subprocess, sys; child = subprocess.Popen(sys.argv[1:]); os._exit(0)"

_children: set["subprocess.Popen[bytes]"] = set()


def start_child(command: list[str], errors: IO[bytes] | int) -> "subprocess.Popen[bytes]":
    """Start a program that exits at the end of its input, shielded from the terminal's Ctrl-C."""
    child = subprocess.Popen(
        command,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=errors,
        start_new_session=True,
        creationflags=getattr(subprocess, "CREATE_NEW_PROCESS_GROUP", 0),
    )
    _children.add(child)
    return child


def start_detached(command: list[str]) -> str:
    """Start a program that is not our child and may outlive us; return its output up to `STARTED`.

    Its output may never close: on Windows, the launcher of a virtual environment keeps a copy.
    """
    launcher = start_child([interpreter(), "-ISc", _LAUNCHER, *command], subprocess.STDOUT)
    _children.discard(launcher)
    with launcher:
        lines = takewhile(lambda line: line.strip() != STARTED.encode(), launcher.stdout or ())
        return b"".join(lines).decode(errors="replace")


def kill_child(child: "subprocess.Popen[bytes]") -> None:
    """Kill a child if it is still running, and close its pipes."""
    _children.discard(child)
    with contextlib.suppress(OSError), child:
        child.kill()
        if os.name == "nt":  # that may have been a launcher, whose Python still has open files
            child.communicate()
    child.wait()


def _disown() -> None:
    """After a fork, close the inherited stdin pipes, which would keep the children alive."""
    with open(os.devnull, "rb") as nothing:
        for child in _children:
            if child.stdin is not None:
                os.dup2(nothing.fileno(), child.stdin.fileno(), inheritable=False)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown)


class TempResources:
    """A temporary directory and port reservations, held until `close`."""

    def __init__(self, ports: Sequence[int]) -> None:
        self.ports = list(ports)  # the results of `free_port`, in order
        self._ports_used = 0
        self.owner = os.getpid()
        self.directory = Path(tempfile.gettempdir(), f"respkv-{os.urandom(8).hex()}")
        sweeper = [interpreter(), "-IS", str(Path(__file__).with_name("sweeper.py"))]
        self._sweeper = start_child([*sweeper, str(self.directory)], subprocess.DEVNULL)
        self._reservations: list[socket.socket] = []
        self.directory.mkdir(0o700)

    def reserve(self, port: int) -> bool:
        """Reserve a TCP port against other callers in any process; return False if it is taken.

        The reservation is a bound UDP socket with the same number, so it holds while a node is
        down.
        """
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        try:
            reservation.bind((HOST, port))
            socket.create_server((HOST, port)).close()
        except OSError:
            reservation.close()
            return False
        self._reservations.append(reservation)
        return True

    def free_port(self) -> int:
        """Return a reserved port: the next of an earlier start, or else a free one."""
        if self._ports_used < len(self.ports):
            self.reserve(self.ports[self._ports_used])  # if it is taken, the node reports that
        else:
            self.ports.append(self._reserve_any())
        self._ports_used += 1
        return self.ports[self._ports_used - 1]

    def _reserve_any(self) -> int:
        rng = random.SystemRandom()  # tests may seed the global rng identically in all workers
        for _ in PORTS:
            if self.reserve(port := rng.choice(PORTS)):
                return port
        raise OSError(f"no free port from {PORTS[0]} to {PORTS[-1]}; choose one with port=")

    def close(self) -> None:
        """Delete the directory and release the ports."""
        shutil.rmtree(self.directory, ignore_errors=True)
        kill_child(self._sweeper)
        for reservation in self._reservations:
            reservation.close()
