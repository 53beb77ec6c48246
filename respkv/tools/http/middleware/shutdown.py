"""Completes the responses of requests that are still running when the process stops."""

import asyncio
from collections.abc import Awaitable

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from respkv.tools.http.middleware.security import SAFE_METHODS
from respkv.tools.http.problems import refuse, unavailable, unknown_outcome


class Shutdown:
    """ASGI middleware for the requests that uvicorn cancels, and would answer with 500."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass the request on. If it is cancelled, end its stream, or send 503 or 504."""
        start: Message = {}

        def send_noted(message: Message) -> Awaitable[None]:
            nonlocal start
            start = start or message
            return send(message)

        try:
            await self._app(scope, receive, send_noted)
        except asyncio.CancelledError:
            if scope["type"] != "http":
                raise
            if not start:
                is_read = scope["method"] in SAFE_METHODS and not scope["path"].startswith(
                    "/upstash"
                )
                problem = unavailable if is_read else unknown_outcome
                await refuse(
                    problem("The HTTP process stopped during the request"), scope, receive, send
                )
            elif b"content-length" not in dict(start["headers"]):
                await send({"type": "http.response.body"})
