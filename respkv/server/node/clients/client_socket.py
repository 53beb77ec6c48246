"""A client's socket: its addresses, whether it is read, and how far it has closed.

The state only moves forward, and may skip steps:

- OPEN.
- PEER_CLOSED: the client has sent EOF or a reset. Its requests in the inbox still run.
- CLOSING: no further request runs, but replies may still be sent.
- CLOSED: the node has forgotten the client. Its commands in flight may still commit.

In any state but OPEN, the socket may also be lost, so that no output is possible.
"""

from typing import Any, Final

from respkv.base.system import system
from respkv.server.network.addresses import (
    is_loopback_client,
    local_address,
    remote_address,
)
from respkv.server.network.socket_state import socket_state

OPEN: Final = 0
PEER_CLOSED: Final = 1
CLOSING: Final = 2
CLOSED: Final = 3

SOCKET_BYTES_MAX: Final = 16 << 20  # input that may wait in the socket buffers of both ends


class ClientSocket:
    """Wraps the event loop's transport."""

    def __init__(self) -> None:
        self.state = OPEN
        self.is_lost = False
        self.transport: Any = None
        self.is_unix = self.is_tls = self.is_local = False
        self.peer = self.local = ""
        self.is_reading = True
        self.unread_ms = 0  # since when input may have waited in the kernel; 0: none has
        self.may_hide_close = False  # it may have filled up during a long stall
        self._unread_bytes = 0  # the most that `unread_ms` applies to

    def open(self, transport: Any, accepted_from: object) -> None:
        """Take over a new connection."""
        self.transport = transport
        path = transport.get_extra_info("sockname")
        is_unix = self.is_unix = isinstance(path, (str, bytes))
        peer, local = remote_address(transport, accepted_from), local_address(transport)
        self.peer = f"{path}:0" if is_unix else f"{peer[0]}:{peer[1]}"
        self.local = f"{path}:0" if is_unix else f"{local[0]}:{local[1]}"
        self.is_tls = transport.get_extra_info("ssl_object") is not None
        self.is_local = is_unix or is_loopback_client(peer[0])

    def advance(self, state: int) -> None:
        """Enter a state, unless the socket is beyond it."""
        self.state = max(self.state, state)

    def mark_lost(self) -> None:
        """Record that no further input or output is possible."""
        self.is_lost = True
        self.advance(PEER_CLOSED)

    def reset(self) -> None:
        """End the connection as if the client had reset it, so the requests in the inbox still run."""
        self.mark_lost()
        self.transport.abort()

    def fd(self) -> int:
        """Return the file descriptor, or -1 if it is closed."""
        connected = None if self.is_lost else self.transport.get_extra_info("socket")
        return -1 if connected is None else int(connected.fileno())

    def waited_before_close(self) -> bool | None:
        """Ask the kernel whether the client has closed some time after its last bytes."""
        connected = self.transport.get_extra_info("socket")
        return connected is not None and system.waited_before_close(connected)

    def poll(self) -> tuple[bool, bool]:
        """Ask the kernel whether there is unread input, and whether the client has closed."""
        return (False, True) if self.is_lost else socket_state(self.transport)

    def set_reading(self, is_reading: bool, now_ms: int) -> None:
        """Pause or resume reading."""
        if is_reading == self.is_reading or self.is_lost or self.transport.is_closing():
            return
        self.is_reading = is_reading
        if is_reading:
            self.transport.resume_reading()
            self.check_unread()
        else:
            self.transport.pause_reading()
            self.note_unread(now_ms, False)

    # --- the age of input; see "Late writes" in replica/FORWARDING.md ------------------------

    def note_unread(self, since_ms: int, may_hide_close: bool) -> None:
        """Record that input may have waited in the kernel since this time."""
        self.may_hide_close |= may_hide_close
        if not self.unread_ms:
            self.unread_ms, self._unread_bytes = since_ms, SOCKET_BYTES_MAX

    def note_stall(self, began_ms: int, is_long: bool) -> None:
        """Date any unread input to the start of a stall. A long one can make its writes late."""
        if self.poll()[0]:
            self.note_unread(began_ms, is_long)

    def count_unread(self, size: int) -> None:
        """Count input of `unread_ms` that has been read."""
        assert self.unread_ms
        self._unread_bytes -= size
        self.may_hide_close = False

    def check_unread(self) -> None:
        """Once the socket is empty, further input is new."""
        if self.unread_ms and (self._unread_bytes <= 0 or not self.poll()[0]):
            self.unread_ms = 0
