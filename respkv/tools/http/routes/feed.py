"""`GET /feed`: the change feed as server-sent events."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator
from typing import Final

from fastapi import APIRouter
from redis.exceptions import ResponseError
from starlette.requests import Request
from starlette.responses import Response

from respkv.tools.admin.feed import (
    BATCH_EVENTS,
    FEED,
    GAP,
    IS_OFF,
    NOW,
    OLDEST,
    SPLIT,
    Cursor,
    Event,
    StreamStatus,
    parse_events,
    parse_status,
)
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.codec.values import dumps, text_or_base64
from respkv.tools.http.problems import Problem
from respkv.tools.http.routes.common import PlainRoute, nodes_of, option, options_of, problems
from respkv.tools.http.routes.event_stream import EventStream, event

BLOCK_MS: Final = 5_000  # below the reply timeout of a connection
LIST_ATTEMPTS: Final = 100
LIST_PAUSE_SECONDS: Final = 0.05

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
    names, streams = await _list_streams(nodes)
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


async def _list_streams(nodes: Nodes) -> tuple[list[bytes], list[StreamStatus]]:
    nodes = nodes.linearizable()
    for _ in range(LIST_ATTEMPTS):
        names = await nodes.call(FEED, "STREAMS")
        try:
            replies = [await nodes.call(FEED, "STATUS", name) for name in names]
        except ResponseError as error:
            if not str(error).startswith(SPLIT):
                raise
            await asyncio.sleep(LIST_PAUSE_SECONDS)
            continue
        if not all(replies):
            raise Problem(404, IS_OFF.capitalize())
        return names, list(map(parse_status, replies))
    raise Problem(503, "Partitions are splitting. Try again")


class Subscriber:
    """Reads each stream on connections of its own, one batch ahead of the client at most."""

    def __init__(self, nodes: Nodes, names: list[bytes], cursor: Cursor) -> None:
        self._names = names
        self._cursor = cursor
        self._nodes = Nodes(nodes.topology, nodes.login)
        self._clients = defaultdict[int, Nodes](lambda: Nodes(nodes.topology, nodes.login))
        self._reads: dict[int, asyncio.Task[list[Event]]] = {}

    async def events(self) -> AsyncIterator[bytes]:
        """Yield encoded events until a read fails; the client's next request learns the cause."""
        yield self._id_line() + b"\n"  # so that it can resume even before its first event
        try:
            while True:
                if len(self._reads) < len(self._names):
                    for each in self._cursor.readable():
                        self._reads[each] = self._reads.get(each) or self._start(each)
                await asyncio.wait(self._reads.values(), return_when=asyncio.FIRST_COMPLETED)
                for partition in [each for each, read in self._reads.items() if read.done()]:
                    if changes := self._reads[partition].result():
                        yield b"".join(map(self._encode, changes))
                    else:
                        self._names, streams = await _list_streams(self._nodes)
                        self._cursor.follow_splits(streams)
                    self._reads[partition] = self._start(partition)
        except (ResponseError, Problem) as error:
            if str(error).startswith(GAP):
                yield b"event: gap\n" + event(dumps({"error": str(error)}))

    def close(self) -> None:
        """Stop reading, and close the connections."""
        for read in self._reads.values():
            read.cancel()
        for client in [self._nodes, *self._clients.values()]:
            client.pool.close()

    def _start(self, partition: int) -> asyncio.Task[list[Event]]:
        return asyncio.create_task(self._read(partition))

    async def _read(self, partition: int) -> list[Event]:
        """Wait for a stream's next events, also through an outage; return none if it has split."""
        where = "STREAMS", self._names[partition], self._cursor.ids[partition]
        block: tuple[str | int, ...] = ()  # not at first: a blocking read is a log entry
        while True:
            try:
                client = self._clients[partition]
                if reply := await client.call("XREAD", "COUNT", BATCH_EVENTS, *block, *where):
                    return parse_events(partition, reply)
            except ResponseError as error:
                if not str(error).startswith(SPLIT):
                    raise
                return []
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
