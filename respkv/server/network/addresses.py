"""Socket helpers: a connection's remote and local address, and TCP keepalive."""

import socket
from typing import Any, Final

UNKNOWN: Final = ("?", 0)
KEEPALIVE_SECONDS_MAX: Final = 32_767  # Linux rejects larger values, which Redis then ignores


def remote_address(transport: Any, accepted_from: object = None) -> tuple[str, int]:
    """Return the remote host and port.

    If the connection was already reset, that is the address that `accept` returned, or else
    `UNKNOWN`. Data received before the reset can still be read.
    """
    return _host_and_port(transport.get_extra_info("peername") or accepted_from)


def local_address(transport: Any) -> tuple[str, int]:
    """Return the local host and port of a connection."""
    return _host_and_port(transport.get_extra_info("sockname"))


def is_loopback_client(host: str) -> bool:
    """Return whether protected mode allows a host. As in Redis, 127.0.0.2 is not allowed."""
    return host in ("127.0.0.1", "::1")


def keep_alive(transport: Any, idle_seconds: int) -> None:
    """Enable TCP keepalive after `idle_seconds` without traffic; 0 leaves it off."""
    connected = transport.get_extra_info("socket")
    if connected is None or not idle_seconds:
        return
    # uvloop's own `setsockopt` would make a slower wrapper for each option.
    plain = socket.SocketType(connected.family, socket.SOCK_STREAM, 0, connected.fileno())
    try:
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        idle = min(idle_seconds, KEEPALIVE_SECONDS_MAX)
        if hasattr(socket, "TCP_KEEPIDLE"):  # not on macOS, where the system default applies
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle)
    finally:
        plain.detach()


def _host_and_port(address: Any) -> tuple[str, int]:
    return (address[0], address[1]) if isinstance(address, tuple) else UNKNOWN
