"""Server-sent events, for any route."""

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from respkv.tools.http.authentication import authenticate
from respkv.tools.http.problems import Problem

RECHECK_SECONDS: Final = 1.0  # for which a stream may outlast its login
KEEP_ALIVE_RECHECKS: Final = 15  # between two comments, which keep proxies from timing out
_LINE_BREAK: Final = re.compile(rb"\r\n|\r|\n")


def event(data: bytes) -> bytes:
    """Encode one event. The format turns every kind of line break into a line feed."""
    return b"data: %b\n\n" % _LINE_BREAK.sub(b"\ndata: ", data)


class EventStream(Response):
    """Sends encoded `events` until they end, the client leaves, or its login ends.

    `recheck` is called periodically, and ends the stream by raising a `Problem`. `close` is called
    at the end in any case, even if `events` was never started.
    """

    def __init__(
        self,
        events: AsyncIterator[bytes],
        recheck: Callable[[Request], Awaitable[None]] | None = None,
        close: Callable[[], None] = lambda: None,
    ) -> None:
        headers = {"Cache-Control": "no-store", "X-Accel-Buffering": "no"}
        super().__init__(headers=headers, media_type="text/event-stream")
        del self.headers["content-length"]
        self._events = events
        self._recheck = recheck
        self._close = close

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Stream the response."""
        try:
            await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
            if not scope.get("is_head"):
                with contextlib.suppress(Problem):
                    await self._stream(Request(scope, receive), send)
            await send({"type": "http.response.body"})
        finally:
            self._close()

    async def _stream(self, request: Request, send: Send) -> None:
        jobs = (self._forward(send), self._watch(request, send), _until_disconnected(request))
        tasks = [asyncio.create_task(job) for job in jobs]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
        await asyncio.gather(*done)

    async def _forward(self, send: Send) -> None:
        async for data in self._events:
            await _write(send, data)

    async def _watch(self, request: Request, send: Send) -> None:
        while True:
            for _ in range(KEEP_ALIVE_RECHECKS):
                await asyncio.sleep(RECHECK_SECONDS)
                user = await authenticate(request, request.headers)
                if user.login.user != request.scope["user"].login.user:
                    return  # an ended login can fall back to `default`
                request.scope["user"] = user
                if self._recheck is not None:
                    await self._recheck(request)
            await _write(send, b":\n\n")


async def _write(send: Send, data: bytes) -> None:
    await send({"type": "http.response.body", "body": data, "more_body": True})


async def _until_disconnected(request: Request) -> None:
    while (await request.receive())["type"] != "http.disconnect":
        pass
