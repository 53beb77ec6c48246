"""A TLS layer between a socket transport and a plaintext protocol, built on memory BIOs.

The event loops' own TLS has three drawbacks. It closes a failed handshake without sending an alert.
It cannot reply to a client that has half-closed the connection. And it writes only after the turn,
which would make followers wait for the leader's disk.

A memory BIO never shrinks, so data passes through it one record at a time.
"""

import asyncio
import contextlib
import io
import ssl
from collections.abc import Callable
from typing import Any, Final

from respkv.server.network.addresses import remote_address
from respkv.server.network.tls.handshake_queue import HandshakeQueue

HANDSHAKE_SECONDS: Final = 10.0  # for the peer's first message, and again for the rest
READ_BYTES: Final = 16 << 10  # the maximum TLS record size, so no read splits a record
HANDSHAKE_RECORD: Final = 22  # the type of an unencrypted handshake message


class TlsTransport:
    """Acts as a protocol to the socket transport, and as a transport to `protocol`.

    `protocol.connection_made` is called once the handshake is done. If the handshake fails,
    `on_failure` is called once with the remote host and the error.
    """

    def __init__(
        self,
        protocol: Any,
        context: ssl.SSLContext,
        on_failure: Callable[[str, OSError], None],
        is_server: bool = True,
        seconds: float = HANDSHAKE_SECONDS,
        handshakes: HandshakeQueue | None = None,
    ) -> None:
        self.protocol = protocol
        self.socket_transport: Any = None
        self._on_failure: Callable[[str, OSError], None] | None = on_failure
        self._seconds = seconds  # handshake timeout
        self._handshakes = handshakes  # None: run handshake steps immediately
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._ssl = context.wrap_bio(self._incoming, self._outgoing, server_side=is_server)
        self._early_input = b""  # that the handshake has not taken yet
        self._has_replied = False  # to the peer's first message, which is the expensive step
        self._is_open = False
        self._has_eof = False  # EOF was received
        self._has_sent_eof = False
        self._discards_input = False
        self._error: OSError | None = None  # that has ended the connection
        self._deadline: asyncio.TimerHandle | None = None

    # --- protocol interface, called by the socket transport ----------------------------------

    def connection_made(self, transport: Any) -> None:
        """Begin the handshake."""
        self.socket_transport = transport
        self._start_deadline()
        self._do_handshake()

    def data_received(self, data: bytes) -> None:
        """Advance the handshake, or decrypt and deliver the data."""
        if self._discards_input:
            return
        if self._is_open:
            self._read(data)
            return
        self._early_input += data
        # Requests and a close may follow a client's last message at once, and must not be passed.
        if self._handshakes is None or (self._has_replied and data[0] != HANDSHAKE_RECORD):
            self._do_handshake()
        else:
            self._handshakes.add(self._do_handshake)

    def eof_received(self) -> bool:
        """Forward EOF; the connection stays half-open if the protocol asks for that."""
        if not self._is_open:
            return False
        if not self._has_eof:
            self._has_eof = True
            return bool(self.protocol.eof_received())
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """Notify the protocol, or report a failed handshake."""
        self._cancel_deadline()
        if self._is_open:
            self.protocol.connection_lost(error or self._error)
        else:
            self._report(ConnectionResetError("connection closed by the other side"))
        self.protocol = self._on_failure = self._error = None  # they refer to this object

    def pause_writing(self) -> None:
        """Forward backpressure to the protocol."""
        if self._is_open:
            self.protocol.pause_writing()

    def resume_writing(self) -> None:
        """Forward the end of backpressure to the protocol."""
        if self._is_open:
            self.protocol.resume_writing()

    # --- transport interface, called by the protocol -----------------------------------------

    def write(self, data: bytes) -> None:
        """Encrypt and send."""
        if data and not self.socket_transport.is_closing():
            self.socket_transport.write(self.encrypt(data))

    def encrypt(self, data: bytes) -> bytes:
        """Return the TLS records for `data`, for callers that write to the socket directly."""
        try:
            sent = self._ssl.write(data if len(data) <= READ_BYTES else data[:READ_BYTES])
            if sent < len(data):
                records, rest = io.BytesIO(), memoryview(data)[sent:]
                records.write(self._outgoing.read())
                while rest:
                    rest = rest[self._ssl.write(rest[:READ_BYTES]) :]
                    records.write(self._outgoing.read())
                return records.getvalue()  # unlike a join, this makes no copy
        except ssl.SSLError:  # fatal TLS error: nothing more may be sent
            self.abort()
        return self._outgoing.read()

    def close(self) -> None:
        """Send close_notify and close after buffered data, without waiting for a response."""
        if not self.socket_transport.is_closing():
            self._discards_input = True
            self.send_close_notify()
            self.socket_transport.close()

    def write_eof(self) -> None:
        """Send close_notify and EOF after buffered data. Further input is discarded."""
        self._discards_input = True
        self.send_close_notify()
        self.socket_transport.write_eof()

    def send_close_notify(self) -> None:
        """End the output. Input is still delivered."""
        if not self._has_sent_eof:
            self._has_sent_eof = True
            with contextlib.suppress(ssl.SSLError):
                self._ssl.unwrap()
            self._flush()

    def abort(self) -> None:
        """Close at once."""
        self.socket_transport.abort()

    def is_closing(self) -> bool:
        """Return whether the transport is closing or closed."""
        return bool(self.socket_transport.is_closing())

    def pause_reading(self) -> None:
        """Stop reading until `resume_reading`."""
        self.socket_transport.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading."""
        self.socket_transport.resume_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the watermarks for `pause_writing` and `resume_writing`."""
        self.socket_transport.set_write_buffer_limits(high, low)

    def get_write_buffer_size(self) -> int:
        """Return how many encrypted bytes are buffered."""
        return int(self.socket_transport.get_write_buffer_size())

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return the socket transport's extra info, or `ssl_object`."""
        if name == "ssl_object":
            return self._ssl
        return self.socket_transport.get_extra_info(name, default)

    # --- internals ---------------------------------------------------------------------------

    def _do_handshake(self) -> None:
        if self._is_open or self.socket_transport.is_closing():
            return  # the handshake finished or was aborted while this step was queued
        data, self._early_input = self._early_input, b""
        while True:
            data = data[self._incoming.write(data[:READ_BYTES]) :]
            try:
                self._ssl.do_handshake()
                break
            except ssl.SSLWantReadError:
                if self._outgoing.pending and not self._has_replied:
                    self._has_replied = True
                    self._start_deadline()
                self._flush()
            except OSError as error:
                self._fail(error)
                return
            if not data:
                return
        self._cancel_deadline()
        self._flush()
        self._is_open = True
        self.protocol.connection_made(self)
        self._read(data)

    def _read(self, records: bytes) -> None:
        parts: list[bytes] = []
        is_eof = False
        at = 0
        while not is_eof and (at < len(records) or self._incoming.pending):
            if at < len(records) and (not at or not self._incoming.pending):
                at += self._incoming.write(records[at : at + READ_BYTES])
            try:
                part = self._ssl.read(READ_BYTES)
                parts.append(part)
                is_eof = not part
            except ssl.SSLWantReadError:  # incomplete record
                if at == len(records):
                    break
            except ssl.SSLZeroReturnError:  # EOF, once this side has sent close_notify too
                is_eof = True
            except ssl.SSLError as error:
                self._fail(error)
                return
        self._flush()
        data = parts[0] if len(parts) == 1 else b"".join(parts)
        if data:
            self.protocol.data_received(data)
        if is_eof and not self._has_eof and not self.is_closing():
            self._has_eof = True
            if not self.protocol.eof_received():
                self.close()

    def _flush(self) -> None:
        """Send pending handshake records and alerts."""
        if self._outgoing.pending:
            self.socket_transport.write(self._outgoing.read())

    def _fail(self, error: OSError) -> None:
        """Send the alert and close the connection."""
        self._error = error
        self._cancel_deadline()
        self._flush()
        self.socket_transport.close()
        if not self._is_open:
            self._report(error)

    def _report(self, error: OSError) -> None:
        on_failure, self._on_failure = self._on_failure, None
        if on_failure is not None:
            on_failure(remote_address(self.socket_transport)[0], error)

    def _handshake_timed_out(self) -> None:
        if self._early_input:  # it waits in our queue; otherwise a crowd would never shrink
            self._start_deadline()
        else:
            self._fail(TimeoutError(f"not finished in {self._seconds:g} s"))

    def _start_deadline(self) -> None:
        self._cancel_deadline()
        loop = asyncio.get_running_loop()
        self._deadline = loop.call_later(self._seconds, self._handshake_timed_out)

    def _cancel_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
