"""What the kernel knows about a connection before the event loop has read it."""

import socket
from typing import Any

from respkv.base.system import system


def socket_state(transport: Any) -> tuple[bool, bool]:
    """Return whether there is unread input, and whether the peer has closed its end."""
    connected = transport.get_extra_info("socket")
    if connected is None:  # a transport without a socket may report the state itself
        return transport.get_extra_info("socket_state") or (False, transport.is_closing())
    if transport.is_closing():  # the descriptor may have been reused
        return False, True
    return system.poll_socket(connected.fileno())


def unacknowledged_bytes(transport: Any) -> int:
    """Return how much of the output that the kernel has taken the peer's host has yet to confirm."""
    connected = transport.get_extra_info("socket")
    if connected is None:
        return int(transport.get_extra_info("unacknowledged_bytes") or 0)
    return system.unsent_bytes(connected.fileno(), True)


def is_broken(transport: Any) -> bool:
    """Return whether a connection was reset or has timed out. After EOF, no read would tell."""
    connected = transport.get_extra_info("socket")
    if connected is None or transport.is_closing():
        return bool(transport.is_closing() or transport.get_extra_info("is_broken"))
    uncached = socket.socket(fileno=connected.fileno())  # uvloop remembers the peer's address
    try:
        uncached.getpeername()  # SO_ERROR would tell only the first caller
    except OSError:
        return True
    finally:
        uncached.detach()
    return False
