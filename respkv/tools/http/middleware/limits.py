"""Limits on the requests in flight, and on the size and pace of bodies."""

import asyncio
import time
from collections import Counter
from typing import Final

from starlette.requests import ClientDisconnect
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from respkv.tools.http.problems import Problem, refuse

BODY_BYTES_MAX: Final = 32 << 20
LOGIN_BYTES_MAX: Final = 16 << 10  # the only body that is read without a password
CONTROL_BYTES_MAX: Final = 64 << 10  # FastAPI parses these bodies in the serving process
BODIES_BYTES_MAX: Final = 256 << 20  # total over all requests in flight
REQUESTS_MAX: Final = 2_000  # of each kind: streams, logins and others
SILENCE_SECONDS: Final = 20.0  # between two pieces of a body
UPLOAD_SECONDS: Final = 600.0  # for a whole body

DATA_PATHS: Final = ("/kv", "/command", "/upstash")
STREAM_PATHS: Final = ("/events", "/feed", "/upstash/subscribe/", "/upstash/psubscribe/")


class Limits:
    """ASGI middleware that refuses requests with 408, 413 or 429. Probes always get through."""

    def __init__(
        self,
        app: ASGIApp,
        requests_max: int = REQUESTS_MAX,
        bodies_bytes_max: int = BODIES_BYTES_MAX,
        silence_seconds: float = SILENCE_SECONDS,
    ) -> None:
        self._app = app
        self._requests_max = requests_max
        self._bodies_bytes_max = bodies_bytes_max
        self._silence_seconds = silence_seconds
        self._requests: Counter[str] = Counter()  # by kind
        self._bytes = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass the request on, or refuse it."""
        if scope["type"] != "http" or scope["path"].startswith("/health/"):
            await self._app(scope, receive, send)
            return
        kind, bytes_max = _limits_of(scope["path"])
        problem = _full() if self._requests[kind] >= self._requests_max else None
        if problem := problem or _refusal_of_body(scope, bytes_max):
            await refuse(problem, scope, receive, send)
            return
        held, is_complete, began = 0, False, time.monotonic()

        async def counted() -> Message:
            nonlocal held, is_complete
            if is_complete:  # a stream waits for its client to disconnect
                return await receive()
            message = await self._receive_in_time(receive, began)
            is_complete = not message.get("more_body")
            size = len(message.get("body", b""))
            held += size
            self._bytes += size
            if held > bytes_max:
                raise _too_large(bytes_max)
            if size and self._bytes > self._bodies_bytes_max:
                raise _full()
            return message

        self._requests[kind] += 1
        try:
            await self._app(scope, counted, send)
        except ClientDisconnect:
            pass
        finally:
            self._requests[kind] -= 1
            self._bytes -= held

    async def _receive_in_time(self, receive: Receive, began: float) -> Message:
        left = began + UPLOAD_SECONDS - time.monotonic()
        try:
            async with asyncio.timeout(min(self._silence_seconds, left)):
                return await receive()
        except TimeoutError:
            raise Problem(
                408,
                "The body did not arrive in time. Nothing was changed; send the request again",
                {"Connection": "close"},
            ) from None


def _limits_of(path: str) -> tuple[str, int]:
    """Return the kind of a request, and the size limit of its body."""
    if path == "/session":
        return "login", LOGIN_BYTES_MAX
    if path.startswith(STREAM_PATHS):
        return "stream", CONTROL_BYTES_MAX
    return "other", BODY_BYTES_MAX if path.startswith(DATA_PATHS) else CONTROL_BYTES_MAX


def _refusal_of_body(scope: Scope, bytes_max: int) -> Problem | None:
    headers = dict(scope["headers"])
    length = int(headers.get(b"content-length", b"").lstrip(b"0 ") or 0)
    if length > bytes_max:
        return _too_large(bytes_max)
    is_upgrade = b"upgrade" in headers and b"upgrade" in headers.get(b"connection", b"").lower()
    if is_upgrade and (length or b"transfer-encoding" in headers):
        # The HTTP parser skips such a body, so PUT would store an empty value.
        return Problem(
            400,
            "A request with a body cannot ask for an Upgrade. Set the client to HTTP/1.1",
            {"Connection": "close"},
        )
    return None


def _too_large(bytes_max: int) -> Problem:
    if bytes_max < BODY_BYTES_MAX:
        return Problem(413, f"The request body exceeds {bytes_max >> 10} KiB, this route's limit")
    return Problem(
        413, f"The request body exceeds {bytes_max >> 20} MiB. Split it up, or use a Redis client"
    )


def _full() -> Problem:
    return Problem(429, "Too many requests in flight. Try again shortly", {"Retry-After": "1"})
