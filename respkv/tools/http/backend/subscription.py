"""A pub/sub subscription, on a connection of its own."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any, Final

from respkv.data.commands.table import Argv
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.backend.connection import REPLY_TIMEOUT_SECONDS, Connection, checked
from respkv.tools.http.problems import unavailable

QUIET_SECONDS: Final = REPLY_TIMEOUT_SECONDS / 2  # after which the node must answer a PING


class Subscription:
    """A confirmed subscription, which its owner must close."""

    def __init__(self, connection: Connection, received: list[Any]) -> None:
        self._connection = connection
        self._received = received

    @classmethod
    async def open(cls, nodes: Nodes, argv: Argv) -> Subscription:
        """Run SUBSCRIBE or PSUBSCRIBE; raises as `Nodes.call` does."""
        address = nodes.topology.default_node
        try:
            with contextlib.ExitStack() as on_failure:
                connection = await nodes.pool.connect(address)
                on_failure.callback(connection.close)
                await connection.send([argv])
                received = await connection.receive()
                checked(received[0])
                on_failure.pop_all()
        except OSError:
            await nodes.topology.avoid(address)
            raise unavailable("The node is unreachable") from None
        return cls(connection, received)

    async def messages(self) -> AsyncIterator[list[Any]]:
        """Yield the confirmations and the messages, until the connection is lost."""
        with contextlib.suppress(OSError):
            while True:
                for reply in self._received:
                    if isinstance(reply, list) and reply[0] != b"pong":
                        yield reply
                try:
                    async with asyncio.timeout(QUIET_SECONDS):
                        self._received = await self._connection.receive()
                except TimeoutError:
                    await self._connection.send([["PING"]])
                    self._received = await self._connection.receive()

    def close(self) -> None:
        """End the subscription."""
        self._connection.close()
