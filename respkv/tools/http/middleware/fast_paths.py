"""Fast paths for the routes to data: FastAPI's router costs more than the data access."""

from collections.abc import Awaitable, Callable
from typing import Final

from fastapi.routing import APIRoute
from redis.exceptions import ResponseError
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from respkv.tools.http.problems import Problem, refused, response_to
from respkv.tools.http.routes import command, kv, kv_bulk, upstash

_Handler = Callable[[Request], Awaitable[Response]]

_BY_METHOD: Final[dict[str, _Handler]] = {
    "GET": kv.read_key,
    "HEAD": kv.read_key,
    "PUT": kv.put_key,
    "POST": kv.create_key,
    "PATCH": kv.patch_key,
    "DELETE": kv.delete_key,
}
_BY_ROUTE: Final[dict[tuple[str, str], _Handler]] = {
    (method, route.path): route.get_route_handler()
    for part in (command, kv_bulk, upstash)
    for route in part.router.routes
    if isinstance(route, APIRoute)
    for method in route.methods or ()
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


class CommandFastPath:
    """ASGI middleware that calls the handlers of commands, listings and batches directly."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle a request for such a route, and pass any other on to the router."""
        method, path = scope.get("method", ""), scope.get("path", "")
        handler = _BY_ROUTE.get((method, path))
        if handler is None and path.startswith("/upstash/"):
            handler = _BY_ROUTE.get((method, upstash.router.prefix + upstash.COMMAND_IN_PATH))
        if handler is None:
            await self._app(scope, receive, send)
            return
        try:
            response = await handler(Request(scope, receive, send))
        except Problem as problem:
            response = response_to(problem, scope)
        except ResponseError as error:
            response = response_to(refused(error), scope)
        await response(scope, receive, send)
