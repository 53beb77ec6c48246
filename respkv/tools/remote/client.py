"""A minimal blocking RESP2 client for the tools; it imports much faster than redis-py."""

import socket
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

import hiredis
from hiredis import ReplyError

from respkv.server.network.dialing import dial
from respkv.server.network.reply_reader import CHUNK_BYTES, UNFINISHED, ReplyReader
from respkv.tools.remote.linearizable import READWRITE, is_harmless
from respkv.tools.remote.refusals import is_cluster_disabled

if TYPE_CHECKING:  # slow to import, and needed only with TLS
    import ssl

type Reply = str | int | list[Reply] | None

REPLY_BYTES_MAX = 16 << 20
_pack: Callable[[Any], bytes] = hiredis.pack_command  # hiredis declares a tuple of one item


def pack_command(words: Iterable[object]) -> bytes:
    """Encode a command whose words are bytes, text or numbers.

    hiredis 3.5 crashes if a signal's handler raises while it formats a number, so it gets none.
    """
    return _pack(tuple([repr(word) if type(word) in (int, float) else word for word in words]))


class ErrorReply(Exception):
    """The server replied with this error. After some, such as TRYAGAIN, the outcome is unknown."""


class Unreachable(Exception):
    """The server did not respond, or did not speak RESP."""


class TlsFailure(Unreachable):
    """The server accepted the connection, but the TLS settings of the two sides do not match."""


class UntrustedServer(TlsFailure):
    """The server has answered the handshake, with a certificate that no trusted CA has signed."""


class RespClient:
    """A connection to one server, over TLS if `tls` is given. Use it as a context manager.

    With `binary`, strings are returned as bytes, and replies may have any size.

    Raises:
        Unreachable: the server does not respond within `timeout` seconds.
        ErrorReply: authentication failed.
    """

    def __init__(
        self,
        host: str,
        port: int,
        password: str = "",
        timeout: float = 2.0,
        tls: ssl.SSLContext | None = None,
        user: str = "",
        binary: bool = False,
    ) -> None:
        self.address = f"{host}:{port}"
        self._has_tls = tls is not None
        self._has_received = False
        try:
            self._socket = dial(host, port, timeout)
            if tls is not None:
                self._socket = tls.wrap_socket(self._socket, server_hostname=host)
        except OSError as error:
            raise self._unreachable(error) from None
        self._replies = ReplyReader(0) if binary else ReplyReader(REPLY_BYTES_MAX, "utf-8")
        if password or user:
            try:
                self.call("AUTH", *filter(None, [user]), password)
            except BaseException:
                self.close()
                raise

    def read_linearizably(self) -> None:
        """Have later reads see every acknowledged write, or fail; raises like `call`."""
        try:
            self.call(READWRITE)
        except ErrorReply as refusal:
            if not is_harmless(refusal):
                raise

    def call(self, *argv: str) -> Reply:
        """Send one command and return its reply, with strings decoded.

        Raises:
            ErrorReply: the reply is an error.
            Unreachable: the connection failed, or the reply is not valid RESP.
        """
        self.send(pack_command([word.encode(errors="surrogateescape") for word in argv]))
        reply = self.receive()
        if isinstance(reply, ReplyError):
            raise ErrorReply(str(reply))
        decoded: Reply = reply
        return decoded

    def pipeline(self, commands: list[Any]) -> list[Any]:
        """Send commands, each a tuple of words, and return their replies; raises like `call`."""
        self.send(b"".join(map(pack_command, commands)))
        replies = [self.receive() for _ in commands]
        for reply in replies:
            if type(reply) is ReplyError:
                raise ErrorReply(str(reply))
        return replies

    def send(self, requests: bytes) -> None:
        """Send encoded commands without waiting for their replies.

        Raises:
            Unreachable: the connection failed.
        """
        try:
            self._socket.sendall(requests)
        except OSError as error:
            raise self._unreachable(error) from None

    def receive(self) -> Any:
        """Return the next reply; an error reply is returned as a `ReplyError`.

        Raises:
            Unreachable: the connection failed, or the reply is not valid RESP.
        """
        try:
            while (reply := self._replies.next_reply()) is UNFINISHED:
                self._replies.feed(self._socket.recv(CHUNK_BYTES))
                self._has_received = True
        except (OSError, EOFError) as error:
            raise self._unreachable(error) from None
        except ValueError:
            raise Unreachable(f"the service at {self.address} is not a Redis server") from None
        return reply

    def _unreachable(self, error: OSError | EOFError) -> Unreachable:
        if self._has_tls:
            from ssl import SSLCertVerificationError, SSLError

            from respkv.server.network.tls.client import failure_of

            if isinstance(error, SSLError):
                message = f"TLS connection to {self.address} failed: {failure_of(error)}"
                is_untrusted = (
                    isinstance(error, SSLCertVerificationError) and "expired" not in message
                )
                return UntrustedServer(message) if is_untrusted else TlsFailure(message)
        message = f"no response from {self.address}: {error}"
        if isinstance(error, EOFError) and not (self._has_tls or self._has_received):
            return TlsFailure(f"{message}; if the server requires TLS, add --tls")
        return Unreachable(message)

    def call_text(self, *argv: str) -> str:
        """Send a command and return its reply, which must be a string."""
        reply = self.call(*argv)
        if not isinstance(reply, str):
            raise Unreachable(f"unexpected reply to {argv[0]} from {self.address}")
        return reply

    def cluster(self, *argv: str) -> Reply:
        """Run a CLUSTER subcommand; in replicated mode, fall back to RESPKV.CLUSTER.

        Raises:
            ErrorReply: the server is standalone.
        """
        try:
            return self.call("CLUSTER", *argv)
        except ErrorReply as refusal:
            if not is_cluster_disabled(refusal):
                raise
        return self.call("RESPKV.CLUSTER", *argv)

    def detach(self) -> socket.socket:
        """Return the socket, which the caller must close, once all replies have been read."""
        connected, self._socket = self._socket, socket.socket()
        return connected

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def __enter__(self) -> RespClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
