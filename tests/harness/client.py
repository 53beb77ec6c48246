"""A raw RESP client for tests, over a real or a simulated socket."""

from collections.abc import Sequence
from typing import Any, Self

import hiredis

from respkv.wire.run import encode_command

Word = bytes | str


class RawClient:
    """One connection that never retries. Replies and pushes are read in the order of arrival.

    An error reply is returned as a `hiredis.ReplyError`, and the end of the connection as "closed".
    """

    def __init__(self, connection: Any) -> None:
        self.socket = connection
        self._reader = hiredis.Reader()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection."""
        self.socket.close()

    def send(self, *argv: Word) -> None:
        """Send one command without waiting for its reply."""
        self.send_all(argv)

    def send_all(self, *commands: Sequence[Word] | str) -> None:
        """Send commands in one write; a command given as one string is split at spaces."""
        self.socket.sendall(b"".join(map(_encode, commands)))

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

    def call(self, *argv: Word) -> Any:
        """Send one command and return the next reply."""
        self.send(*argv)
        return self.reply()

    def pipeline(self, *commands: Sequence[Word] | str) -> list[Any]:
        """Send commands in one write and return their replies."""
        self.send_all(*commands)
        return self.replies(len(commands))


def _encode(command: Sequence[Word] | str) -> bytes:
    words = command.split() if isinstance(command, str) else command
    return encode_command([word.encode() if isinstance(word, str) else word for word in words])
