"""TLS between a socket's transport and a protocol that knows nothing of it.

The event loops have TLS of their own. When a handshake fails, they hang up without telling the other
side why, they cannot answer a client that has finished sending, and they write only after the turn,
which would have followers wait for the leader's disk.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Callable
from typing import Any, Final

from respkv.network.addresses import other_end
from respkv.network.tls.handshake_queue import Handshakes

HANDSHAKE_SECONDS: Final = 10.0
READ_BYTES: Final = 16 << 10  # the most that a record holds, so no read leaves a part of one


class TlsTransport:
    """To the socket's transport it is a protocol, and to `protocol` a transport.

    `protocol` hears of the connection once the handshake is done. If that fails, `on_failure` gets
    the address of the other side and the error, once.
    """

    def __init__(
        self,
        protocol: Any,
        context: ssl.SSLContext,
        on_failure: Callable[[str, OSError], None],
        is_server: bool = True,
        seconds: float = HANDSHAKE_SECONDS,
        handshakes: Handshakes | None = None,
    ) -> None:
        self.protocol = protocol
        self.socket_transport: Any = None
        self._on_failure = on_failure
        self._seconds = seconds  # that the handshake may take
        self._handshakes = handshakes  # those that it waits for
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._ssl = context.wrap_bio(self._incoming, self._outgoing, server_side=is_server)
        self._is_open = False
        self._has_failed = False
        self._has_ended = False  # the other side sends nothing more
        self._deadline: asyncio.TimerHandle | None = None

    # --- what the socket's transport calls ---------------------------------------------------

    def connection_made(self, transport: Any) -> None:
        """Begin the handshake."""
        self.socket_transport = transport
        loop = asyncio.get_running_loop()
        self._deadline = loop.call_later(self._seconds, self._too_late)
        self._shake_hands()

    def data_received(self, data: bytes) -> None:
        """Go on with the handshake, or pass on what was sent."""
        self._incoming.write(data)
        if self._is_open:
            self._read()
        elif self._handshakes is None:
            self._shake_hands()
        else:
            self._handshakes.add(self._shake_hands)

    def eof_received(self) -> bool:
        """Keep the connection open if the protocol has something left to say."""
        if not self._is_open:
            return False
        if not self._has_ended:
            self._has_ended = True
            return bool(self.protocol.eof_received())
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """The protocol hears of it if it heard of the connection."""
        self._cancel_deadline()
        if self._is_open:
            self.protocol.connection_lost(error)
        else:
            self._report(ConnectionResetError("it hung up"))

    def pause_writing(self) -> None:
        """The kernel takes no more."""
        if self._is_open:
            self.protocol.pause_writing()

    def resume_writing(self) -> None:
        """The kernel takes more again."""
        if self._is_open:
            self.protocol.resume_writing()

    # --- what the protocol calls -------------------------------------------------------------

    def write(self, data: bytes) -> None:
        """Encrypt and send."""
        if data and not self.socket_transport.is_closing():
            self.socket_transport.write(self.seal(data))

    def seal(self, data: bytes) -> bytes:
        """Return what has to be sent for `data`, for those that write to the socket themselves."""
        try:
            sent = self._ssl.write(data)  # at most a record
            if sent < len(data):
                rest = memoryview(data)[sent:]
                while rest:
                    rest = rest[self._ssl.write(rest) :]
        except ssl.SSLError:  # TLS has broken down: nothing may follow what was sent
            self.abort()
        return self._outgoing.read()

    def close(self) -> None:
        """Say goodbye and close, once everything has been sent; the other side need not answer."""
        if not self.socket_transport.is_closing():
            with contextlib.suppress(ssl.SSLError):
                self._ssl.unwrap()
            self._flush()
            self.socket_transport.close()

    def abort(self) -> None:
        """Close at once."""
        self.socket_transport.abort()

    def is_closing(self) -> bool:
        """Whether it is closed, or about to be."""
        return bool(self.socket_transport.is_closing())

    def pause_reading(self) -> None:
        """Bring nothing more until `resume_reading`."""
        self.socket_transport.pause_reading()

    def resume_reading(self) -> None:
        """Bring data again."""
        self.socket_transport.resume_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Say from how many bytes on `pause_writing` is called."""
        self.socket_transport.set_write_buffer_limits(high, low)

    def get_write_buffer_size(self) -> int:
        """Return how many encrypted bytes wait for the kernel."""
        return int(self.socket_transport.get_write_buffer_size())

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return what the socket's transport knows, and `ssl_object`."""
        if name == "ssl_object":
            return self._ssl
        return self.socket_transport.get_extra_info(name, default)

    # --- between the two ---------------------------------------------------------------------

    def _shake_hands(self) -> None:
        if self._is_open or self.socket_transport.is_closing():
            return  # it was done, or given up, before this step's turn
        try:
            self._ssl.do_handshake()
        except ssl.SSLWantReadError:
            self._flush()
            return
        except OSError as error:
            self._fail(error)
            return
        self._cancel_deadline()
        self._flush()
        self._is_open = True
        self.protocol.connection_made(self)
        self._read()

    def _read(self) -> None:
        parts: list[bytes] = []
        ends = False
        try:
            while not ends and self._incoming.pending:
                part = self._ssl.read(READ_BYTES)
                parts.append(part)
                ends = not part
        except ssl.SSLWantReadError:  # the rest of a record is on its way
            pass
        except ssl.SSLError as error:
            self._fail(error)
            return
        self._flush()
        data = parts[0] if len(parts) == 1 else b"".join(parts)
        if data:
            self.protocol.data_received(data)
        if ends and not self._has_ended and not self.is_closing():
            self._has_ended = True
            if not self.protocol.eof_received():
                self.close()

    def _flush(self) -> None:
        """Send what TLS itself has to say."""
        if self._outgoing.pending:
            self.socket_transport.write(self._outgoing.read())

    def _fail(self, error: OSError) -> None:
        """Tell the other side why, and hang up."""
        self._cancel_deadline()
        self._flush()
        self.socket_transport.close()
        if not self._is_open:
            self._report(error)

    def _report(self, error: OSError) -> None:
        if not self._has_failed:
            self._has_failed = True
            self._on_failure(other_end(self.socket_transport)[0], error)

    def _too_late(self) -> None:
        self._deadline = None
        self._fail(TimeoutError(f"not finished in {self._seconds:g} s"))

    def _cancel_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
