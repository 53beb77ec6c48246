"""The fast path for `/kv/KEY`: bypasses the router, which costs as much as the data access."""

from collections.abc import Awaitable, Callable
from typing import Final

from redis.exceptions import ResponseError
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from respkv.http.problems import refused
from respkv.http.routes import kv

_BY_METHOD: Final[dict[str, Callable[[Request], Awaitable[Response]]]] = {
    "GET": kv.read_key,
    "HEAD": kv.read_key,
    "PUT": kv.put_key,
    "POST": kv.create_key,
    "PATCH": kv.patch_key,
    "DELETE": kv.delete_key,
}


class KvFastPath:
    """ASGI middleware that calls the `/kv/KEY` handlers directly."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle `/kv/KEY`, and pass other requests on to the router. May raise a `Problem`."""
        if (
            scope["type"] != "http"
            or not scope["path"].startswith("/kv/")
            or scope["method"] not in _BY_METHOD
        ):
            await self._app(scope, receive, send)
            return
        try:
            response = await _BY_METHOD[scope["method"]](Request(scope, receive, send))
        except ResponseError as error:
            response = refused(error).response()
        await response(scope, receive, send)
