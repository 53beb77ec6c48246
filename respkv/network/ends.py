"""The addresses at the two ends of a connection."""

from typing import Any, Final

UNKNOWN: Final = ("?", 0)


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


def _host_and_port(address: Any) -> tuple[str, int]:
    return (address[0], address[1]) if isinstance(address, tuple) else UNKNOWN
