"""The client that the small verbs share: one socket, one RESP2 call at a time, no imports to wait for."""

import os
import socket
from typing import TYPE_CHECKING, TypeAlias

from hiredis import ReplyError

from respkv.network.reply_reader import CHUNK_BYTES, UNFINISHED, ReplyReader

if TYPE_CHECKING:  # only those who use TLS wait for it
    import ssl

Answer: TypeAlias = "str | int | list[Answer] | None"

REPLY_BYTES_MAX = 16 << 20


class Refused(Exception):
    """The server answered with an error; the text is its own."""


class Unreachable(Exception):
    """Nobody answers there, or not in this protocol."""


class RespClient:
    """A connection to one server, by TLS if there is a context for it; a context manager.

    Raises:
        Unreachable: nobody answers within `timeout` seconds.
        Refused: the password is not taken.
    """

    def __init__(
        self,
        host: str,
        port: int,
        password: str = "",
        timeout: float = 2.0,
        tls: "ssl.SSLContext | None" = None,
        user: str = "",
    ) -> None:
        self.address = f"{host}:{port}"
        self._has_tls = tls is not None
        self._was_heard = False
        try:
            self._socket = socket.create_connection((host, port), timeout)
            if tls is not None:
                self._socket = tls.wrap_socket(self._socket, server_hostname=host)
        except OSError as error:
            raise self._unreachable(error) from None
        self._replies = ReplyReader(REPLY_BYTES_MAX, "utf-8")
        if password or user:
            try:
                self.ask("AUTH", *filter(None, [user]), password)
            except BaseException:
                self.close()
                raise

    def ask(self, *argv: str) -> Answer:
        """Send one command and return its reply, bytes decoded.

        Raises:
            Refused: the reply is an error.
            Unreachable: the connection broke, or what answers speaks no RESP.
        """
        request = b"*%d\r\n" % len(argv)
        for argument in argv:
            data = os.fsencode(argument)
            request += b"$%d\r\n%b\r\n" % (len(data), data)
        try:
            self._socket.sendall(request)
            while (reply := self._replies.take()) is UNFINISHED:
                self._replies.feed(self._socket.recv(CHUNK_BYTES))
                self._was_heard = True
        except (OSError, EOFError) as error:
            raise self._unreachable(error) from None
        except ValueError:
            raise Unreachable(f"what answers at {self.address} is no Redis server") from None
        if isinstance(reply, ReplyError):
            raise Refused(str(reply))
        answer: Answer = reply
        return answer

    def _unreachable(self, error: OSError | EOFError) -> Unreachable:
        if self._has_tls:
            from ssl import SSLError

            from respkv.network.tls.client import failure_of

            if isinstance(error, SSLError):
                return Unreachable(f"no TLS with {self.address}: {failure_of(error)}")
        hint = ""
        if isinstance(error, EOFError) and not (self._has_tls or self._was_heard):
            hint = "; if it wants TLS, add --tls"
        return Unreachable(f"no answer from {self.address}: {error}{hint}")

    def text(self, *argv: str) -> str:
        """Return the reply of a command that answers with text."""
        answer = self.ask(*argv)
        if not isinstance(answer, str):
            raise Unreachable(f"{self.address} answers {argv[0]} in another way than Redis does")
        return answer

    def cluster(self, *argv: str) -> Answer:
        """Return what CLUSTER says, also where the nodes look like one server to clients.

        Raises:
            Refused: the server is alone.
        """
        try:
            return self.ask("CLUSTER", *argv)
        except Refused as refusal:
            if "cluster support disabled" not in str(refusal):
                raise
        return self.ask("RESPKV.CLUSTER", *argv)

    def close(self) -> None:
        """Hang up."""
        self._socket.close()

    def __enter__(self) -> "RespClient":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
