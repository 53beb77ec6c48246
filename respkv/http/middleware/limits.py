"""Admission control: 413 for an oversized body, 429 for too many requests or bytes in flight."""

from typing import Final

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from respkv.http.problems import Problem, refuse

BODY_BYTES_MAX: Final = 32 << 20
BODIES_BYTES_MAX: Final = 256 << 20  # total over all requests in flight
REQUESTS_MAX: Final = 2_000
NOT_COUNTED: Final = ("/health/", "/events")  # probes must get through; the stream stays open


class Limits:
    """ASGI middleware that limits the number and body size of requests in flight."""

    def __init__(
        self,
        app: ASGIApp,
        requests_max: int = REQUESTS_MAX,
        bodies_bytes_max: int = BODIES_BYTES_MAX,
    ) -> None:
        self._app = app
        self._requests_max = requests_max
        self._bodies_bytes_max = bodies_bytes_max
        self._requests = 0
        self._bytes = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass the request on, or refuse it with 413 or 429."""
        if scope["type"] != "http" or scope["path"].startswith(NOT_COUNTED):
            await self._app(scope, receive, send)
            return
        if self._requests >= self._requests_max:
            await refuse(_full(), scope, receive, send)
            return
        if _length_of(scope) > BODY_BYTES_MAX:
            await refuse(_too_large(), scope, receive, send)
            return
        held = 0

        async def counted() -> Message:
            nonlocal held
            message = await receive()
            size = len(message.get("body", b""))
            held += size
            self._bytes += size
            if held > BODY_BYTES_MAX:
                raise _too_large()
            if self._bytes > self._bodies_bytes_max:
                raise _full()
            return message

        self._requests += 1
        try:
            await self._app(scope, counted, send)
        finally:
            self._requests -= 1
            self._bytes -= held


def _length_of(scope: Scope) -> int:
    for name, value in scope["headers"]:
        if name == b"content-length":
            return int(value)
    return 0


def _too_large() -> Problem:
    return Problem(
        413,
        f"The request body exceeds {BODY_BYTES_MAX >> 20} MiB. Split it up, or use a Redis client",
    )


def _full() -> Problem:
    return Problem(429, "Too many requests in flight. Try again shortly", {"Retry-After": "1"})
