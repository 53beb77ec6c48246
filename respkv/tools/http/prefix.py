"""The path prefix that a reverse proxy has removed, and that links in responses need."""

import re
from collections.abc import Awaitable
from typing import Final

from starlette.datastructures import MutableHeaders
from starlette.types import ASGIApp, Message, Receive, Scope, Send

_PREFIX: Final = re.compile(rb"(/[\w.~%:@+,=-]+)+")  # never another host, and safe in HTML
_ORIGIN: Final = re.compile(r"^https?://[^/]*/+")


def prefix_of(scope: Scope) -> str:
    """Return X-Forwarded-Prefix without a final slash; "" if it is missing or not a plain path."""
    for name, value in scope["headers"]:
        if name == b"x-forwarded-prefix" and (found := _PREFIX.fullmatch(value.rstrip(b"/"))):
            return found[0].decode()
    return ""


class PrefixedLocation:
    """ASGI middleware that makes `Location` a path under the prefix, without scheme and host."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Pass the request on, and rewrite the response's header."""

        def send_rewritten(message: Message) -> Awaitable[None]:
            if message.get("status", 200) != 200:
                headers = MutableHeaders(scope=message)
                if location := headers.get("location"):
                    headers["location"] = prefix_of(scope) + _ORIGIN.sub("/", location)
            return send(message)

        return self._app(scope, receive, send_rewritten)
