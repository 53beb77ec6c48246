"""A client's connection, and the interface of what serves it."""

from typing import Final

from respkv.proxy.host import Transport
from respkv.proxy.inbox import Inbox
from respkv.proxy.link import LinkOwner
from respkv.server.network.addresses import is_loopback_client, remote_address
from respkv.server.network.socket_writer import SocketWriter

QUEUED_BYTES_MAX: Final = 1 << 20
HELD_BYTES_MAX: Final = 1 << 30


class Handler(LinkOwner):
    """Serves one client: a `Session`, or what has taken its client over. It may ignore any event."""

    def client_connected(self, client: ClientSocket, is_remote: bool) -> None:
        """Begin."""

    def client_sent(self, data: bytes) -> None:
        """Take requests."""

    def client_ended(self) -> None:
        """Note that no more requests will come. The client may still read."""

    def client_drained(self) -> None:
        """Note that the client is no longer slow."""

    def attach(self) -> None:
        """Connect to the current node, after `LinkQueue.add`."""

    def resume(self) -> None:
        """Send a batch, after `LinkQueue.add_yielding`."""

    def move(self, failed_at: float) -> None:
        """Leave a node that is no longer the current one."""

    def check(self, now: float) -> None:
        """Do what is due."""

    def finish(self) -> None:
        """Answer the commands that have arrived, and close."""

    def end(self, cause: bytes) -> None:
        """Close now."""


class ClientSocket:
    """An asyncio protocol that passes its events to a handler, until it is closed."""

    def __init__(self, handler: Handler) -> None:
        self.handler: Handler | None = handler
        self.accepted_from: object = None  # set by `SocketAcceptor`
        self.has_eof = False
        self.is_reading = True
        self.is_slow = False  # it takes no more output
        self.transport: Transport | None = None
        self._writer: SocketWriter | None = None

    def write(self, data: bytes) -> None:
        """Send replies, unless the client has left."""
        if self._writer is not None:
            self._writer.send(data)

    def set_reading(self, is_reading: bool) -> None:
        """Pause or resume the requests."""
        if self.transport is not None and is_reading != self.is_reading and not self.has_eof:
            self.is_reading = is_reading
            if is_reading:
                self.transport.resume_reading()
            else:
                self.transport.pause_reading()

    def limit_input(self, inbox: Inbox) -> bool:
        """Read only while few requests wait. Return False if the client has sent too much.

        A slow client is read anyway: some libraries write a whole pipeline before they read.
        """
        self.set_reading(self.is_slow or inbox.queued_bytes < QUEUED_BYTES_MAX)
        return inbox.held_bytes <= HELD_BYTES_MAX

    def close(self) -> None:
        """Close after the output that is waiting."""
        transport, self.transport, self.handler = self.transport, None, None
        self._writer = None
        if transport is not None:
            transport.close()

    def connection_made(self, transport: Transport) -> None:
        """Begin."""
        self.transport, self._writer = transport, SocketWriter(transport, is_only_writer=True)
        if self.handler is not None:
            is_local = is_loopback_client(remote_address(transport, self.accepted_from)[0])
            self.handler.client_connected(self, not is_local)

    def data_received(self, data: bytes) -> None:
        """Pass on requests."""
        if self.handler is not None and not self.has_eof:
            self.handler.client_sent(data)

    def eof_received(self) -> bool:
        """Stay open for the replies."""
        self.has_eof = True
        if self.handler is not None:
            self.handler.client_ended()
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """Treat a reset like the end of the requests."""
        self.is_slow = False
        self.eof_received()

    def pause_writing(self) -> None:
        """Become slow. The handler sees that after its write."""
        self.is_slow = True

    def resume_writing(self) -> None:
        """Take output again."""
        self.is_slow = False
        if self.handler is not None:
            self.handler.client_drained()
