"""The blocking RESP client of the tests and benchmarks, over a real or a simulated socket.

`Client` decodes replies. Its subclasses change only the form of commands and replies.
"""

import contextlib
import select
import socket
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

import hiredis

from respkv.data.wire.run import encode_command
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

Word = bytes | str
Command = Sequence[Word] | str

NOT_RUN = ("MOVED ", "CLUSTERDOWN ", "MASTERDOWN ", "TRYAGAIN ", "LOADING ")


class Client:
    """One connection that never retries. Replies and pushes are read in the order of arrival.

    An error reply is returned as a `hiredis.ReplyError`, and the end of the connection as "closed".
    """

    def __init__(self, target: Any, seconds: float = WAIT_TIMEOUT_SECONDS) -> None:
        """Connect to a local port or a Unix socket with this timeout, or use a connected socket."""
        if isinstance(target, int):
            self.socket = socket.create_connection(("127.0.0.1", target), seconds)
        elif isinstance(target, Path):
            self.socket = socket.socket(socket.AF_UNIX)
            self.socket.connect(str(target))
            self.socket.settimeout(seconds)
        else:
            self.socket = target
        self._reader = hiredis.Reader()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection."""
        self.socket.close()

    def send(self, *argv: Any) -> None:
        """Send one command, given as words or as one list of words, without reading its reply."""
        self.send_all(argv if isinstance(argv[0], Word) else argv[0])

    def send_all(self, *commands: Command) -> None:
        """Send commands in one write; a command given as one string is split at spaces."""
        self.send_bytes(b"".join(map(self._encode, commands)))

    def send_bytes(self, data: bytes) -> None:
        """Send bytes as they are."""
        self.socket.sendall(data)

    def reply(self) -> Any:
        """Return the next reply or push."""
        while (reply := self._reader.gets()) is False:
            data = self.socket.recv(65536)
            if not data:
                return "closed"
            self._reader.feed(data)
        return reply

    def replies(self, count: int) -> list[Any]:
        """Return the next `count` replies, or fewer if the last one is "closed"."""
        replies: list[Any] = []
        while len(replies) < count and replies[-1:] != ["closed"]:
            replies.append(self.reply())
        return replies

    def call(self, *argv: Any) -> Any:
        """Send one command and return the next reply."""
        self.send(*argv)
        return self.reply()

    def pipeline(self, *commands: Command) -> list[Any]:
        """Send commands in one write and return their replies."""
        self.send_all(*commands)
        return self.replies(len(commands))

    def _encode(self, command: Command) -> bytes:
        words = command.split() if isinstance(command, str) else command
        return encode_command([word.encode() if isinstance(word, str) else word for word in words])


class BytesClient(Client):
    """Returns each reply as the bytes that were sent; empty once the server has disconnected."""

    def __init__(self, target: int | Path) -> None:
        super().__init__(target)
        self._file = self.socket.makefile("rb")

    def close(self) -> None:
        """Close the connection."""
        self._file.close()
        super().close()

    def send_bytes(self, data: bytes) -> None:
        """Send bytes, unless the server has disconnected."""
        with contextlib.suppress(BrokenPipeError):
            super().send_bytes(data)

    def reply(self) -> bytes:
        """Return the bytes of the next reply."""
        try:
            line = self._file.readline()
        except ConnectionResetError:
            return b""
        kind, count = line[:1], line[1:-2]
        if kind in b"$=" and count and count != b"-1":
            return line + self._file.read(int(count) + 2)
        if kind in b"*~>" and count and count != b"-1":
            return line + b"".join([self.reply() for _ in range(int(count))])
        if kind == b"%":
            return line + b"".join([self.reply() for _ in range(2 * int(count))])
        return line

    def has_reply(self) -> bool:
        """Return whether a reply has arrived; call this only after reading all earlier replies."""
        return bool(select.select([self.socket], [], [], 0)[0])


class InlineClient(Client):
    """Sends inline commands, which the server splits, and returns errors as strings."""

    def __init__(self, server: Any, login: str = "") -> None:
        """Connect to a cluster's node, which may be simulated, or to anything with a `port`."""
        super().__init__(server.connect() if hasattr(server, "raw_client") else server.port)
        if login:
            assert self(f"AUTH {login}") == b"OK"

    def __call__(self, line: str) -> Any:
        return self.pipeline(line)[0]

    def pipeline(self, *commands: Command) -> list[Any]:
        """Return a reply or "closed" for each line; only "closed" if the connection was reset."""
        try:
            self.send_all(*commands)
            return [self.reply() for _ in commands]
        except ConnectionError:
            return ["closed"]

    def reply(self) -> Any:
        """Return the next reply."""
        reply = super().reply()
        return str(reply) if isinstance(reply, hiredis.ReplyError) else reply

    def until_run(self, line: str) -> Any:
        """Send a command, and retry while the server is loading or has no leader."""
        replies: list[Any] = []

        def has_run() -> bool:
            replies.append(self(line))
            return not str(replies[-1]).startswith(NOT_RUN)

        wait_until(has_run, lambda: str(replies[-1:]))
        return replies[-1]

    def _encode(self, command: Command) -> bytes:
        return f"{command}\r\n".encode() if isinstance(command, str) else super()._encode(command)


def call_with_retries(server: Any, line: str, login: str = "default sesame") -> Any:
    """Return the reply to an idempotent command; reconnect if a leader or ACL change closes it."""
    replies: list[Any] = []

    def is_answered() -> bool:
        with InlineClient(server) as client:
            logged_in = client(f"AUTH {login}") if login else b"OK"
            assert logged_in in (b"OK", "closed"), logged_in
            replies.append(client.until_run(line))
        return bool(replies[-1] != "closed")

    wait_until(is_answered)
    return replies[-1]
