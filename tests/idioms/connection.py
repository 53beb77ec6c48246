"""A RESP3 connection that many tasks can share, as in ioredis, Lettuce and StackExchange.Redis."""

import asyncio
import hashlib
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

import hiredis

from respkv.data.wire.run import encode_command

Command = Sequence[object]
ENCODING = "latin-1"  # any bytes survive it, so all replies can be strings


class Connection(asyncio.Protocol):
    """Sends the commands of one turn of the event loop in one write, and never retries.

    An error reply is raised as `hiredis.ReplyError`. Tasks get their replies, and `on_push` its
    messages, in the order of arrival. The confirmation of a subscription counts as a reply.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._reader = hiredis.Reader(encoding=ENCODING)
        self._unsent: list[bytes] = []
        self._awaited: deque[tuple[asyncio.Future[list[Any]], int, list[Any]]] = deque()
        self._is_closed = False
        self.is_lost = False  # the server has closed the connection
        self.pushes: asyncio.Queue[list[Any] | None] = asyncio.Queue()
        self.on_push: Callable[[list[Any]], None] = self.pushes.put_nowait

    @staticmethod
    async def open(port: int) -> Connection:
        """Connect to a server on localhost."""
        loop = asyncio.get_running_loop()
        return (await loop.create_connection(Connection, "127.0.0.1", port))[1]

    async def call(self, *command: object) -> Any:
        """Return the reply to one command."""
        return (await self.pipeline(command))[0]

    async def pipeline(self, *commands: Command) -> list[Any]:
        """Return the replies to commands that are sent together, without MULTI."""
        replies = await self.send(*commands)
        for reply in replies:
            if isinstance(reply, hiredis.ReplyError):
                raise reply
        return replies

    async def transaction(self, *commands: Command) -> Any:
        """Return the reply to EXEC."""
        return (await self.pipeline(["MULTI"], *commands, ["EXEC"]))[-1]

    async def script(self, source: str, keys: Sequence[str], *arguments: object) -> Any:
        """Run a script as libraries do: by its digest, and by its source if that is unknown."""
        digest = hashlib.sha1(source.encode()).hexdigest()
        try:
            return await self.call("EVALSHA", digest, len(keys), *keys, *arguments)
        except hiredis.ReplyError as error:
            if not str(error).startswith("NOSCRIPT"):
                raise
        return await self.call("EVAL", source, len(keys), *keys, *arguments)

    async def message(self) -> Any:
        """Return the payload of the next push."""
        push = await self.pushes.get()
        if push is None:
            raise ConnectionResetError("the server closed the connection")
        return push[-1]

    def send(self, *commands: Command) -> asyncio.Future[list[Any]]:
        """Send commands without waiting. The result has their replies, errors included."""
        self.write(*commands)
        future = self._loop.create_future()
        self._awaited.append((future, len(commands), []))
        return future

    def write(self, *commands: Command) -> None:
        """Send commands whose replies will not come, or will not be read."""
        if self.is_lost:
            raise ConnectionResetError("the server closed the connection")
        if not self._unsent:
            self._loop.call_soon(self._flush)
        for command in commands:
            self._unsent.append(encode_command([str(word).encode(ENCODING) for word in command]))

    def close(self) -> None:
        """Send what has been written, and close without waiting for replies."""
        self._flush()
        self._is_closed = True
        self._transport.close()

    def _flush(self) -> None:
        if not self._transport.is_closing():
            self._transport.write(b"".join(self._unsent))
        self._unsent.clear()

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._reader.feed(data)
        while (reply := self._reader.gets()) is not False:
            if isinstance(reply, hiredis.PushNotification) and not reply[0].endswith("subscribe"):
                self._loop.call_soon(self.on_push, list(reply))
                continue
            future, count, replies = self._awaited[0]
            replies.append(reply)
            if len(replies) == count:
                self._awaited.popleft()
                if not future.done():
                    future.set_result(replies)

    def connection_lost(self, error: Exception | None) -> None:
        self.is_lost = not self._is_closed
        self._loop.call_soon(self.pushes.put_nowait, None)
        for future, _, _ in self._awaited:
            if not self.is_lost:
                future.cancel()
            elif not future.done():
                future.set_exception(ConnectionResetError(error or "closed by the server"))
                future.exception()  # or asyncio logs it, if the run ends before it is awaited
