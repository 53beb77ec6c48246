"""Makes the client of a request known to the code that sends its writes."""

from collections.abc import Awaitable

from starlette.types import ASGIApp, Receive, Scope, Send

from respkv.tools.http.backend.caller import Caller, current_caller
from respkv.tools.http.middleware.limits import DATA_PATHS
from respkv.tools.http.middleware.protocol import CLOSED


class LateWrites:
    """ASGI middleware that sets `current_caller`."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Pass the request on."""
        is_guarded = CLOSED in scope and scope["path"].startswith(DATA_PATHS)
        current_caller.set(Caller(scope[CLOSED]) if is_guarded else None)
        return self._app(scope, receive, send)
