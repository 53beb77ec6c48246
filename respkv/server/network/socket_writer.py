"""Direct socket writes that bypass the event loop's write buffering."""

import os
from typing import Any, Final

from respkv.base.system import system
from respkv.server.network.tls.transport import TlsTransport

_write: Final = os.write  # compiled code would look it up each time


class SocketWriter:
    """Writes to the socket immediately, and passes any unsent remainder to the transport.

    The transport would write only after the turn, and so after the WAL sync, and costs more CPU.
    """

    def __init__(self, transport: Any, is_only_writer: bool = False) -> None:
        self._tls: TlsTransport | None = None
        if isinstance(transport, TlsTransport):
            self._tls, transport = transport, transport.socket_transport
        self._transport = transport
        self._is_closing = transport.is_closing
        self._waiting_bytes = transport.get_write_buffer_size
        self._is_only_writer = is_only_writer and self._tls is None
        self.has_sent_all = False  # the last `send` has left nothing in the transport's buffer
        connected = transport.get_extra_info("socket") if system.sockets_are_files else None
        self._fd: int = -1 if connected is None else connected.fileno()

    def send(self, data: bytes) -> int:
        """Send `data` unless the connection is closing or reset; return its size on the wire."""
        if self._is_closing():  # the descriptor may have been reused
            return 0
        if self._tls is not None:
            data = self._tls.encrypt(data)
        sent = 0
        is_drained = self._is_only_writer and self.has_sent_all
        if self._fd >= 0 and (is_drained or not self._waiting_bytes()):
            try:
                sent = _write(self._fd, data)
            except OSError as error:  # the transport detects and reports a broken connection
                if isinstance(error, ConnectionError):
                    self._transport.write(data)
                    return 0
        self.has_sent_all = 0 < sent == len(data)
        if sent < len(data):
            self._transport.write(memoryview(data)[sent:] if sent else data)
            if self._is_closing():  # the reset came between the two writes
                return 0
        return len(data)
