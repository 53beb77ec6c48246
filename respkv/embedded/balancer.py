"""The load balancer behind the `url` of a cluster in replicated mode: which nodes it uses."""

import contextlib
import json
import subprocess
import threading
from collections.abc import Sequence
from pathlib import Path

from respkv.base.own_modules import interpreter
from respkv.embedded.child import Child
from respkv.embedded.resources import HOST, kill_child, start_child


def usable_nodes(children: Sequence[Child], leader: Child | None) -> list[Child]:
    """Return the nodes that clients should use, best first.

    The leader comes first, so that clients which check the role accept the connection. If no node
    can serve, clients still reach one, and see what they would see in production: errors or silence.
    """
    running = [child for child in children if child.is_responsive]

    def reached_by(child: Child) -> list[Child]:
        return [other for other in running if other.port not in child.cut]

    with_majority = [child for child in running if 2 * len(reached_by(child)) > len(children)]
    serving = with_majority if leader is None else reached_by(leader)
    usable = (
        [child for child in serving if child is leader or not child.disk_is_full]
        or running
        or [child for child in children if child.is_alive]
    )
    return sorted(usable, key=lambda child: (child is not leader, len(child.cut)))


class Balancer:
    """The parent's handle on the balancer's process, which listens on loopback only."""

    def __init__(self, port: int) -> None:
        """Start the process; `start_error` waits for it."""
        self.port = port
        program = str(Path(__file__).with_name("balancer_process.py"))
        command = [interpreter(), "-IS", program, HOST, str(port)]
        self._process = start_child(command, subprocess.DEVNULL)
        self._lock = threading.Lock()
        self._routed = b""

    def start_error(self) -> str:
        """Wait until the balancer listens, and return ""; or return why it cannot."""
        line = self._read_line()
        return line.decode(errors="replace").strip() if line else "its process has exited"

    def route(self, children: Sequence[Child]) -> None:
        """Use these nodes, best first. Once this returns, the others have lost their clients."""
        line = json.dumps([[child.host, child.port] for child in children]).encode()
        with self._lock, contextlib.suppress(OSError):  # somebody has killed the process
            if line == self._routed or self._process.stdin is None:
                return
            self._routed = b""
            self._process.stdin.write(line + b"\n")
            self._process.stdin.flush()
            while self._read_line().strip() not in (line, b""):  # a stale echo, left by Ctrl-C
                pass
            self._routed = line

    def close(self) -> None:
        """Stop the process, which disconnects its clients."""
        kill_child(self._process)

    def _read_line(self) -> bytes:
        return b"" if self._process.stdout is None else self._process.stdout.readline()
