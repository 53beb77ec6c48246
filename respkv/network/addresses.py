"""The two ends of a connection: their addresses, and TCP keepalive."""

import socket
from typing import Any, Final

UNKNOWN: Final = ("?", 0)
KEEPALIVE_SECONDS_MAX: Final = 32_767  # Linux refuses more, and Redis then leaves it as it is


def other_end(transport: Any) -> tuple[str, int]:
    """Return the other side's host and port.

    They are `UNKNOWN` if it has reset the connection already. What it sent before can still be read.
    """
    return _host_and_port(transport.get_extra_info("peername"))


def own_end(transport: Any) -> tuple[str, int]:
    """Return the host and port that the other side has connected to."""
    return _host_and_port(transport.get_extra_info("sockname"))


def is_from_this_machine(host: str) -> bool:
    """Return whether protected mode lets a client in; of 127.0.0.0/8 Redis takes one address."""
    return host in ("127.0.0.1", "::1")


def keep_alive(transport: Any, idle_seconds: int) -> None:
    """Have the kernel probe the other side after so long without traffic; 0: never."""
    connected = transport.get_extra_info("socket")
    if connected is not None and idle_seconds:
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        idle = min(idle_seconds, KEEPALIVE_SECONDS_MAX)
        if hasattr(socket, "TCP_KEEPIDLE"):  # not on macOS, where the system's time counts
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle)


def _host_and_port(address: Any) -> tuple[str, int]:
    return (address[0], address[1]) if isinstance(address, tuple) else UNKNOWN
