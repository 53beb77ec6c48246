"""HTTP errors as problem details (RFC 9457)."""

import json
from typing import Any, Final

from redis.exceptions import NoPermissionError, OutOfMemoryError, ResponseError
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

TITLES: Final = {
    400: "Bad request",
    401: "Authentication required",
    403: "Forbidden",
    404: "Not found",
    405: "Method not allowed",
    409: "Already exists",
    412: "Precondition failed",
    413: "Request too large",
    415: "Unsupported media type",
    429: "Too many requests",
    503: "Service unavailable",
    504: "Outcome unknown",
}

_RETRYABLE_CODES: Final = ("MISCONF ", "BUSY ", "NOREPLICAS ", "MASTERDOWN ")


class Problem(Exception):
    """An HTTP error response; `detail` gives the cause and the next step."""

    def __init__(
        self, status: int, detail: str, headers: dict[str, str] | None = None, **more: Any
    ) -> None:
        super().__init__(detail)
        self.status = status
        self.detail = detail
        self.headers = headers or {}
        self.more = more

    def response(self) -> Response:
        """Return the `application/problem+json` response."""
        body = {
            "type": "about:blank",
            "title": TITLES.get(self.status, "Error"),
            "status": self.status,
            "detail": self.detail,
            **self.more,
        }
        return Response(
            json.dumps(body), self.status, self.headers, media_type="application/problem+json"
        )


async def refuse(problem: Problem, scope: Scope, receive: Receive, send: Send) -> None:
    """Send an error response from middleware; Upstash clients read the `error` member."""
    if scope["path"].startswith("/upstash"):
        problem.more["error"] = problem.detail
    await problem.response()(scope, receive, send)


def unavailable(reason: str) -> Problem:
    """Return a 503: the request had no effect and is safe to retry."""
    return Problem(503, f"{reason}. Nothing was changed; try again", {"Retry-After": "1"})


def unknown_outcome() -> Problem:
    """Return a 504: the write may or may not have been applied."""
    return Problem(
        504,
        "The connection to the node was lost after the command was sent. It may or may not have "
        "been applied: read the key before you retry a write that is not idempotent",
    )


def refused(error: ResponseError) -> Problem:
    """Map a node's error reply to a 400, 403 or 503."""
    message = error_message(error)
    if isinstance(error, OutOfMemoryError) or message.startswith(_RETRYABLE_CODES):
        return Problem(
            503, f"{message}. Nothing was changed; try again later", {"Retry-After": "5"}
        )
    if isinstance(error, NoPermissionError):
        return Problem(403, message)
    return Problem(400, message)


def error_message(error: Exception) -> str:
    """Return a node's full error message, restoring the error code that redis-py strips."""
    code = getattr(error, "status_code", None)
    message = str(error)
    if code is None and type(error) is ResponseError and not message.partition(" ")[0].isupper():
        code = "ERR"
    return message if code is None or message.startswith(f"{code} ") else f"{code} {message}"
