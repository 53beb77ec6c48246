"""Child processes, ports and directories that are released even if this process is killed."""

import contextlib
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import IO, Final

HOST: Final = "127.0.0.1"
# Below the ephemeral range, so that no outgoing connection takes a port while its node is down.
PORTS: Final = range(12_000, 32_000)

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


def kill_child(child: "subprocess.Popen[bytes]") -> None:
    """Kill a child if it is still running, and close its pipes."""
    _children.discard(child)
    with contextlib.suppress(OSError), child:
        child.kill()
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

    def __init__(self) -> None:
        self.owner = os.getpid()
        self.directory = Path(tempfile.gettempdir(), f"respkv-{os.urandom(8).hex()}")
        sweeper = [sys.executable, "-IS", str(Path(__file__).with_name("sweeper.py"))]
        self._sweeper = start_child([*sweeper, str(self.directory)], subprocess.DEVNULL)
        self._claims: list[socket.socket] = []
        self.directory.mkdir(0o700)

    def free_port(self) -> int:
        """Return a free TCP port, reserved against other callers in any process.

        The reservation is a bound UDP socket with the same number, so it holds while a node is
        down.
        """
        claim = socket.socket(type=socket.SOCK_DGRAM)
        self._claims.append(claim)
        rng = random.SystemRandom()  # tests may seed the global rng identically in all workers
        for _ in PORTS:
            port = rng.choice(PORTS)
            with socket.socket() as probe, contextlib.suppress(OSError):
                probe.bind((HOST, port))
                claim.bind((HOST, port))
                return port
        raise OSError(f"no free port from {PORTS[0]} to {PORTS[-1]}; choose one with port=")

    def close(self) -> None:
        """Delete the directory and release the ports."""
        shutil.rmtree(self.directory, ignore_errors=True)
        kill_child(self._sweeper)
        for claim in self._claims:
            claim.close()
