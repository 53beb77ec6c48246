"""A TCP proxy that lists the round trips of all connections in the order of their execution."""

import asyncio
import contextlib

import hiredis

from bench.applications.workloads import Unit
from respkv.data.wire.run import Argv, encode_command

# Their last argument is the timeout.
BLOCKING = {b"BLPOP", b"BRPOP", b"BLMOVE", b"BRPOPLPUSH", b"BZPOPMIN", b"BZPOPMAX"}
_SUBSCRIBE = {b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE"}
_CHUNK_BYTES = 1 << 20


class RecordingProxy:
    """Forwards connections to a local server. `serve` is a callback for `asyncio.start_server`.

    Only one round trip is at the server at a time, so their order is known. The exception is a
    blocking command, which is listed when it returns: after the write that it waited for.
    """

    def __init__(self, server_port: int) -> None:
        self.round_trips: list[Unit] = []
        self._server_port = server_port
        self._lock = asyncio.Lock()

    async def serve(self, client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        """Forward one connection until it is closed."""
        server, to_server = await asyncio.open_connection("127.0.0.1", self._server_port)
        requests, replies = hiredis.Reader(), hiredis.Reader()

        async def forward(unit: Unit) -> Unit:
            """Return the commands that succeeded."""
            to_server.write(b"".join(map(encode_command, unit)))
            succeeded = []
            for argv in unit:
                while (reply := replies.gets()) is False:
                    data = await _read(server)
                    replies.feed(data)
                    to_client.write(data)
                if not isinstance(reply, hiredis.ReplyError):
                    succeeded.append(argv)
            return succeeded

        with (
            contextlib.closing(to_client),
            contextlib.closing(to_server),
            contextlib.suppress(ConnectionError, asyncio.CancelledError),
        ):
            while True:
                unit = await _next_unit(client, requests)
                names = {argv[0].upper() for argv in unit}
                if names & _SUBSCRIBE:  # the connection is no longer recorded
                    to_server.write(b"".join(map(encode_command, unit)))
                    await asyncio.gather(_copy(client, to_server), _copy(server, to_client))
                elif names & BLOCKING:
                    succeeded = await forward(unit)
                    async with self._lock:
                        self.round_trips.append(succeeded)
                else:
                    async with self._lock:
                        self.round_trips.append(await forward(unit))


async def _next_unit(client: asyncio.StreamReader, requests: hiredis.Reader) -> Unit:
    """Return the commands that have arrived together; a transaction is never split."""
    unit: list[Argv] = []
    in_transaction = False
    while not unit or in_transaction or requests.has_data():
        requests.feed(await _read(client))
        while argv := requests.gets():
            unit.append(argv)
            if argv[0].upper() in (b"MULTI", b"EXEC", b"DISCARD"):
                in_transaction = argv[0].upper() == b"MULTI"
    return unit


async def _read(source: asyncio.StreamReader) -> bytes:
    if data := await source.read(_CHUNK_BYTES):
        return data
    raise ConnectionResetError


async def _copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    while True:
        target.write(await _read(source))
