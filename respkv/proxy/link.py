"""A connection to a node."""

from collections import deque
from collections.abc import Callable
from ssl import SSLError
from typing import Final

from respkv.base.buffers import concatenate
from respkv.data.wire.run import Argv, encode_command
from respkv.proxy.frames import Frames
from respkv.proxy.host import Address, Host, Transport
from respkv.server.network.socket_writer import SocketWriter
from respkv.server.network.tls.client import failure_of
from respkv.server.network.tls.transport import TlsTransport

CLOSED: Final = "it closed the connection"
PIECE_BYTES: Final = 256 << 10  # a longer argument is not copied, but written piece by piece


class LinkOwner:
    """What serves a client, or a probe. It may ignore any event."""

    def link_received(self, link: Link, data: bytes) -> None:
        """Take replies."""

    def link_drained(self) -> None:
        """Note that the link takes output again."""

    def link_lost(self, cause: str) -> None:
        """Note that the link has ended, or could not be made."""


class Link:
    """Connects at once, and holds its output until then. After `close`, its owner hears nothing."""

    def __init__(self, host: Host, address: Address, owner: LinkOwner) -> None:
        self.address = address
        self.frames = Frames()
        self.transport: Transport | None = None
        self.is_full = True  # the transport takes no more output
        self.has_sent_eof = False
        self._is_reading = True
        self._writer: SocketWriter | None = None
        self._output: deque[bytes | memoryview] = deque()
        self.owner: LinkOwner | None = owner
        self._cancel: Callable[[], object] | None = None
        self._cancel = host.connect(address, self)

    def send(self, requests: list[Argv]) -> int:
        """Send commands; return the size of their long arguments."""
        parts: list[bytes] = []
        long_bytes = 0
        for argv in requests:
            size = 0
            for argument in argv:
                size += len(argument)
            if size <= PIECE_BYTES:
                parts.append(encode_command(argv))
            else:
                long_bytes += size
                self._add_long(parts, argv)
        if self._writer is None or self.is_full or long_bytes:
            self._output.append(b"".join(parts))
            self._flush()
        else:
            self._writer.send(concatenate(parts))
        return long_bytes

    def end_output(self) -> None:
        """Pass on a client's half-close, if all output is written."""
        transport = self.transport
        if transport is None or self.is_full or transport.is_closing():
            return
        self.has_sent_eof = True
        if isinstance(transport, TlsTransport):
            transport.send_close_notify()
        else:
            transport.write_eof()

    def set_reading(self, is_reading: bool) -> None:
        """Pause or resume the node's replies."""
        if self.transport is not None and is_reading != self._is_reading:
            self._is_reading = is_reading
            if is_reading:
                self.transport.resume_reading()
            else:
                self.transport.pause_reading()

    def close(self, is_orderly: bool = False) -> None:
        """End the connection. Unless that `is_orderly`, unsent output is dropped."""
        transport, self.owner, self.transport, self._writer = self.transport, None, None, None
        cancel, self._cancel = self._cancel, None
        self._output.clear()
        if transport is None:
            if cancel is not None:
                cancel()
        elif is_orderly:
            transport.close()
        else:
            transport.abort()

    def _add_long(self, parts: list[bytes], argv: Argv) -> None:
        parts.append(b"*%d\r\n" % len(argv))
        for argument in argv:
            parts.append(b"$%d\r\n" % len(argument))
            if len(argument) <= PIECE_BYTES:
                parts.append(argument)
            else:
                self._output.append(b"".join(parts))
                parts.clear()
                view = memoryview(argument)
                for at in range(0, len(view), PIECE_BYTES):
                    self._output.append(view[at : at + PIECE_BYTES])
            parts.append(b"\r\n")

    def _flush(self) -> None:
        while self._output and self._writer is not None and not self.is_full:
            self._writer.send(bytes(self._output.popleft()))

    def connection_made(self, transport: Transport) -> None:
        """Send what has waited."""
        if self.owner is None:
            transport.abort()
        else:
            self.transport, self.is_full, self._cancel = transport, False, None
            self._writer = SocketWriter(transport, is_only_writer=True)
            self._flush()

    def data_received(self, data: bytes) -> None:
        """Pass replies to the owner."""
        if self.owner is not None:
            self.owner.link_received(self, data)

    def eof_received(self) -> bool:
        """Report the end at once: a transport with unsent output would not."""
        self.connection_lost(None)
        return False

    def connection_lost(self, error: Exception | None) -> None:
        """Report the end, or the failure to connect."""
        owner = self.owner
        self.close()
        if owner is not None and isinstance(error, SSLError):
            owner.link_lost(failure_of(error))
        elif owner is not None:
            owner.link_lost(CLOSED if error is None else str(error))

    def pause_writing(self) -> None:
        """Hold further output."""
        self.is_full = True

    def resume_writing(self) -> None:
        """Go on with the output."""
        self.is_full = False
        self._flush()
        if self.owner is not None and not self.is_full:
            self.owner.link_drained()
