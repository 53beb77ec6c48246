"""A connection's remote and local address."""

import socket
from typing import Any, Final

UNKNOWN: Final = ("?", 0)


def remote_address(transport: Any, accepted_from: object = None) -> tuple[str, int]:
    """Return the remote host and port.

    If the connection was already reset, that is the address that `accept` returned, or else
    `UNKNOWN`. Data received before the reset can still be read.
    """
    return _host_and_port(transport.get_extra_info("peername") or accepted_from)


def local_address(transport: Any) -> tuple[str, int]:
    """Return the local host and port of a connection."""
    return _host_and_port(transport.get_extra_info("sockname"))


def source_towards(address: str, port: int) -> str:
    """Return the local IP address from which another is reached, or "". It sends nothing."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((address, port))
            return str(probe.getsockname()[0])
    except OSError:
        return ""


def is_loopback_client(host: str) -> bool:
    """Return whether protected mode allows a host. As in Redis, 127.0.0.2 is not allowed."""
    return host in ("127.0.0.1", "::1")


def _host_and_port(address: Any) -> tuple[str, int]:
    return (address[0], address[1]) if isinstance(address, tuple) else UNKNOWN
