"""A TCP proxy between nodes that simulates network partitions: bytes stop, connections stay open.

It can also delay all links and flip bits, and it records the start of each connection. It runs in
its own thread.

Each node dials every peer and sends only on that connection, whose first bytes hold its id. The
proxy can therefore cut a single direction between two nodes.
"""

import asyncio
import contextlib
import random
import threading
from collections import deque
from collections.abc import Coroutine
from typing import Any, Final

READ_BYTES: Final = 65536
RECORDED_BYTES: Final = 4096


def _write_first(delayed: deque[bytes], writer: asyncio.StreamWriter) -> None:
    data = delayed.popleft()
    if not writer.is_closing():
        writer.write(data)


class FaultProxy:
    """The proxy for the nodes of one cluster, which are numbered from 0."""

    def __init__(self, count: int) -> None:
        self.ports: list[int] = []  # the proxy's port for each node
        self.targets: list[int] = [0] * count  # each node's real bus port
        self.node_ids: list[bytes] = []  # known once the cluster has bootstrapped
        self.conversations: list[bytes] = []  # the first bytes that each dialer sent, newest last
        self.delay_seconds = 0.0  # of each direction, between any two nodes; it works with TLS
        self.flips = 0
        self._flip_probability = 0.0  # of one flipped bit per read
        self._rng = random.Random(0)
        self._cut: set[tuple[int, int]] = set()
        self._changed = asyncio.Event()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[None]] = set()
        self._run(self._listen(count))

    def cut(self, *directions: tuple[int, int]) -> None:
        """Block traffic for each (sender, recipient) pair; without arguments, heal all cuts."""

        async def change() -> None:
            self._cut = set(directions)
            self._changed.set()
            self._changed = asyncio.Event()

        self._run(change())

    def flip_bits(self, probability: float) -> None:
        """From now on, flip one bit in each read with this probability."""
        self._flip_probability = probability

    def drop_connections(self) -> None:
        """Close all connections, so that the nodes reconnect."""
        self._run(self._drop_connections())

    def close(self) -> None:
        """Close all connections, and stop the thread."""
        self._run(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result(10)

    async def _listen(self, count: int) -> None:
        for number in range(count):

            async def accepted(
                reader: asyncio.StreamReader, writer: asyncio.StreamWriter, to: int = number
            ) -> None:
                task = asyncio.current_task()
                assert task is not None
                self._tasks.add(task)
                try:
                    await self._connect(reader, writer, to)
                finally:
                    self._tasks.discard(task)

            server = await asyncio.start_server(accepted, "127.0.0.1", 0)
            self._servers.append(server)
            self.ports.append(server.sockets[0].getsockname()[1])

    async def _connect(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, to: int
    ) -> None:
        others: list[asyncio.StreamWriter] = [writer]
        with contextlib.suppress(OSError, asyncio.CancelledError):
            first = await reader.read(READ_BYTES)
            # The sender's id precedes the recipient's in the handshake.
            offsets = [(first.find(name), n) for n, name in enumerate(self.node_ids)]
            sender = min([offset for offset in offsets if offset[0] >= 0], default=(0, -1))[1]
            upstream_reader, upstream_writer = await asyncio.open_connection(
                "127.0.0.1", self.targets[to]
            )
            others.append(upstream_writer)
            await asyncio.gather(
                self._forward(reader, upstream_writer, sender, to, first),
                self._forward(upstream_reader, writer, to, sender, b""),
            )
        for other in others:
            other.transport.abort()

    async def _forward(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        sender: int,
        to: int,
        data: bytes,
    ) -> None:
        is_dialer = bool(data)
        recorded = b""
        delayed: deque[bytes] = deque()
        while True:
            while (sender, to) in self._cut:
                await self._changed.wait()
            if is_dialer and len(recorded) < RECORDED_BYTES:
                recorded += data
                if len(recorded) >= RECORDED_BYTES:
                    self.conversations.append(recorded[:RECORDED_BYTES])
            if data and self._rng.random() < self._flip_probability:
                damaged = bytearray(data)
                damaged[self._rng.randrange(len(data))] ^= 1 << self._rng.randrange(8)
                data = bytes(damaged)
                self.flips += 1
            if data and (self.delay_seconds or delayed):
                delayed.append(data)
                self._loop.call_later(self.delay_seconds, _write_first, delayed, writer)
            elif data:
                writer.write(data)
            await writer.drain()
            data = await reader.read(READ_BYTES)
            if not data:
                await asyncio.sleep(self.delay_seconds)  # the close follows the data
                raise ConnectionResetError("closed")

    async def _close(self) -> None:
        for server in self._servers:
            server.close()
        await self._drop_connections()

    async def _drop_connections(self) -> None:
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
