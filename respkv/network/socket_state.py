"""What the kernel knows about a connection before the event loop has read it."""

from typing import Any

from respkv.system import system


def socket_state(transport: Any) -> tuple[bool, bool]:
    """Return whether there is unread input, and whether the peer has closed its end."""
    connected = transport.get_extra_info("socket")
    if connected is None:  # a transport without a socket may report the state itself
        return transport.get_extra_info("socket_state") or (False, transport.is_closing())
    if transport.is_closing():  # the descriptor may have been reused
        return False, True
    return system.poll_socket(connected.fileno())
