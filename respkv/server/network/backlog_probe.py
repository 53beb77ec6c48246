"""Tells a local probe that a server is alive, while new connections wait in its listen queue.

The probe's own connection would wait there too. So on Linux each client listener has a companion in
the abstract namespace of Unix sockets, which reads nothing, sends one byte and closes.
"""

import socket
import sys
from contextlib import suppress
from typing import Final

BACKLOGGED: Final = b"1"


def _name_of(address: str, port: int) -> str:
    return f"\0respkv-backlog:{address}:{port}"


def listen_beside(listener: socket.socket) -> socket.socket | None:
    """Return the companion of a TCP listener, or None if it cannot have one."""
    if sys.platform == "linux":
        with suppress(OSError), socket.socket(socket.AF_UNIX) as companion:
            companion.bind(_name_of(*listener.getsockname()[:2]))
            companion.listen()
            companion.setblocking(False)
            return companion.dup()
    return None


def is_backlogged(host: str, port: int, timeout: float) -> bool:
    """Return whether a server on this machine says that connections wait to be accepted."""
    if sys.platform == "linux":
        for address in _local_addresses(host):
            with suppress(OSError), socket.socket(socket.AF_UNIX) as probe:
                probe.settimeout(timeout)
                probe.connect(_name_of(address, port))
                return probe.recv(1) == BACKLOGGED
    return False


def _local_addresses(host: str) -> list[str]:
    """Return the addresses on which a server of this machine may listen for `host`."""
    addresses: list[str] = []
    with suppress(OSError):
        for family, *_, address in socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM):
            with suppress(OSError), socket.socket(family) as trial:
                trial.bind(address)  # which fails for the address of another machine
                addresses += str(address[0]), "::" if family == socket.AF_INET6 else "0.0.0.0"
    return addresses
