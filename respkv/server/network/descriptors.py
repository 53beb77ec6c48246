"""One budget for the sockets of all client ports, so that clients leave descriptors for the WAL.

A socket counts from its accept to its close: also during its TLS handshake, and while its last
replies drain.
"""

import contextlib
import socket
import sys
from collections.abc import Callable, Sized
from typing import Final

TOO_MANY_CLIENTS: Final = b"ERR max number of clients reached"
SPARE_SOCKETS: Final = 4  # so that a refused TLS client, such as a probe, can learn the reason


class DescriptorBudget:
    """Counts the sockets that clients have caused."""

    def __init__(self, on_refusal: Callable[[], None]) -> None:
        self.clients_max = sys.maxsize
        self.sessions: list[Sized] = []  # the accepted clients of each kind of port
        self.outgoing = 0  # sockets that commands have opened
        self.make_room: Callable[[int], None] = lambda _: None  # for so many sockets in all
        self._on_refusal = on_refusal
        self._sockets: dict[int, socket.socket] = {}  # by descriptor; some may be closed

    def has_room_for_session(self) -> bool:
        """Return whether an accepted client may stay."""
        return sum(map(len, self.sessions)) < self.clients_max

    def count_open(self) -> int:
        """Return the number of open sockets."""
        self._sockets = {fd: each for fd, each in self._sockets.items() if each.fileno() >= 0}
        return len(self._sockets) + self.outgoing

    def room(self, wanted: int) -> int:
        """Return how many of so many further sockets fit."""
        most = self.clients_max + SPARE_SOCKETS
        if len(self._sockets) + self.outgoing + wanted <= most:
            return wanted
        return max(min(most - self.count_open(), wanted), 0)

    def add(self, connected: socket.socket) -> None:
        """Count a socket until it is closed."""
        if connected.fileno() not in self._sockets:
            self._grow()
        self._sockets[connected.fileno()] = connected

    def add_outgoing(self) -> None:
        """Count a socket that a command is about to open."""
        self._grow()
        self.outgoing += 1

    def _grow(self) -> None:
        self.make_room(len(self._sockets) + self.outgoing + 1)

    def refuse(self, connected: socket.socket) -> None:
        """Close a socket that does not fit. A TLS client sees a failed handshake."""
        self._on_refusal()
        with connected, contextlib.suppress(OSError):
            connected.send(b"-%b\r\n" % TOO_MANY_CLIENTS)
