"""A raw asyncio RESP connection for test clients, which never retries."""

import asyncio
from typing import Any

import hiredis

from respkv.data.wire.run import encode_command


class Connection:
    """A connection to one node."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._replies = hiredis.Reader()

    @staticmethod
    async def open(port: int) -> Connection:
        """Connect to a node on localhost."""
        return Connection(*await asyncio.open_connection("127.0.0.1", port))

    @property
    def is_closed(self) -> bool:
        """Whether the server has closed the connection, so that a request would not be read."""
        return self._reader.at_eof() or self._reader.exception() is not None

    async def call(self, *commands: list[bytes]) -> list[Any]:
        """Send commands in one write, and return their replies.

        Raises:
            OSError: the connection broke before all replies arrived.
        """
        self._writer.write(b"".join(map(encode_command, commands)))
        replies: list[Any] = []
        while len(replies) < len(commands):
            reply = self._replies.gets()
            if reply is not False:
                replies.append(reply)
                continue
            data = await self._reader.read(65536)
            if not data:
                raise ConnectionResetError("the server closed the connection")
            self._replies.feed(data)
        return replies

    def close(self) -> None:
        """Abort the connection."""
        self._writer.transport.abort()
