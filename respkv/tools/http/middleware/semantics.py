"""HEAD and preconditions (RFC 9110) for all routes but `/kv/KEY`, which has its own."""

from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.routing import Match
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from respkv.tools.http.preconditions import ALWAYS, Conditions, conditions_of
from respkv.tools.http.problems import Problem


class HeadAndPreconditions:
    """ASGI middleware that routes HEAD as GET, and honours or refuses each precondition."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass the request on.

        Raises:
            Problem: a precondition fails, or cannot be evaluated.
        """
        if scope["type"] == "http":
            has_conditions = any(name.startswith(b"if-") for name, _ in scope["headers"])
            is_checked = has_conditions and has_route(scope, scope["method"])  # 404 and 405 first
            conditions = conditions_of(scope) if is_checked else ALWAYS
            if scope["method"] == "HEAD":  # on a copy, so that the server still omits the body
                scope = {**scope, "method": "GET", "is_head": True}
            if conditions is not ALWAYS:
                if scope["method"] != "GET" or scope["path"].startswith("/upstash"):
                    raise Problem(
                        412,
                        "This route has no ETag: If-Match and If-None-Match can guard a write to "
                        "/kv/KEY, and if_match one in /kv:batch. Nothing was changed",
                    )
                send = _conditional(conditions, scope, receive, send)
        await self._app(scope, receive, send)


def has_route(scope: Scope, method: str) -> bool:
    """Return whether the request's path allows a method."""
    asked = {**scope, "method": "GET" if method == "HEAD" else method}
    return any(route.matches(asked)[0] is Match.FULL for route in scope["app"].router.routes)


def _conditional(conditions: Conditions, scope: Scope, receive: Receive, send: Send) -> Send:
    """Return a `send` that replaces a successful response whose ETag fails the conditions."""
    replacement: Response | None = None

    async def send_checked(message: Message) -> None:
        nonlocal replacement
        if message.get("status") in (200, 304):
            headers = Headers(raw=message["headers"])
            kept = {name: value for name, value in headers.items() if name[:8] != "content-"}
            replacement = conditions.failed_read(headers.get("etag", "").strip('"'), kept)
            if replacement is not None:
                await replacement(scope, receive, send)
        if replacement is None:
            await send(message)

    return send_checked
