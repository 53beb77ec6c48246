"""`GET /feed`: the change feed as server-sent events."""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from fastapi import APIRouter
from redis.exceptions import ResponseError
from starlette.requests import Request
from starlette.responses import Response

from respkv.admin.feed import (
    BATCH_EVENTS,
    FEED,
    GAP,
    IS_OFF,
    NOW,
    OLDEST,
    Cursor,
    Event,
    parse_events,
    parse_status,
)
from respkv.http.backend.client import Nodes
from respkv.http.codec.values import dumps, text_or_base64
from respkv.http.problems import Problem
from respkv.http.routes.common import PlainRoute, nodes_of, option, options_of, problems
from respkv.http.routes.event_stream import EventStream, event

BLOCK_MS: Final = 5_000  # below the reply timeout of a connection

router: Final = APIRouter(route_class=PlainRoute, tags=["feed"])


@router.get(
    "/feed",
    summary="Follow the change feed",
    response_class=Response,
    responses={
        200: {"description": "An event for each change", "content": {"text/event-stream": {}}},
        **problems(400, 403, 404, 410, 503),
    },
    openapi_extra={
        "parameters": [
            option("from", f"`{NOW}` (default), `{OLDEST}`, or an event's ID", {"type": "string"}),
            option("Last-Event-ID", "Resume after this event", {"type": "string"}, "header"),
        ]
    },
)
async def follow_feed(request: Request) -> Response:
    """Stream the changes of all partitions. A reader that has missed events gets 410."""
    start = options_of(request, "from").get("from", b"").decode("latin-1")
    nodes = nodes_of(request)
    names = await nodes.call(FEED, "STREAMS")
    replies = [await nodes.call(FEED, "STATUS", name) for name in names]
    if not all(replies):
        raise Problem(404, IS_OFF.capitalize())
    streams = list(map(parse_status, replies))
    try:
        cursor = Cursor(request.headers.get("last-event-id") or start or NOW, streams)
    except ValueError as error:
        raise Problem(400, f"Invalid Last-Event-ID or from: {error}") from None
    if not cursor.has_reached(Cursor(OLDEST, streams)):
        raise Problem(
            410,
            "The change feed no longer has all events after this ID. Connect without one, and then "
            "read the keys again",
        )
    subscriber = Subscriber(nodes, names, cursor)
    return EventStream(subscriber.events(), close=subscriber.close)


class Subscriber:
    """Reads each stream on connections of its own, one batch ahead of the client at most."""

    def __init__(self, nodes: Nodes, names: list[bytes], cursor: Cursor) -> None:
        self._names = names
        self._cursor = cursor
        self._clients = [Nodes(nodes.topology, nodes.login) for _ in names]
        self._reads: set[asyncio.Task[list[Event]]] = set()

    async def events(self) -> AsyncIterator[bytes]:
        """Yield encoded events until a read fails; the client's next request learns the cause."""
        yield self._id_line() + b"\n"  # so that it can resume even before its first event
        self._reads = {asyncio.create_task(self._read(each)) for each in range(len(self._names))}
        while True:
            done, _ = await asyncio.wait(self._reads, return_when=asyncio.FIRST_COMPLETED)
            for read in done:
                self._reads.remove(read)
                try:
                    changes = read.result()
                except ResponseError as error:
                    if str(error).startswith(GAP):
                        yield b"event: gap\n" + event(dumps({"error": str(error)}))
                    return
                yield b"".join(map(self._encode, changes))
                self._reads.add(asyncio.create_task(self._read(changes[0].partition)))

    def close(self) -> None:
        """Stop reading, and close the connections."""
        for read in self._reads:
            read.cancel()
        for client in self._clients:
            client.pool.close()

    async def _read(self, partition: int) -> list[Event]:
        """Wait for a stream's next events, also through an outage."""
        where = "STREAMS", self._names[partition], self._cursor.ids[partition]
        block: tuple[str | int, ...] = ()  # not at first: a blocking read is a log entry
        while True:
            try:
                client = self._clients[partition]
                if reply := await client.call("XREAD", "COUNT", BATCH_EVENTS, *block, *where):
                    return parse_events(partition, reply)
            except Problem as problem:
                if problem.status != 503:
                    raise
            block = "BLOCK", BLOCK_MS

    def _encode(self, change: Event) -> bytes:
        self._cursor.advance(change)
        return self._id_line() + event(
            dumps(change._asdict() | {"key": text_or_base64(change.key)})
        )

    def _id_line(self) -> bytes:
        return f"id: {self._cursor}\n".encode()
