"""HTTP errors as problem details (RFC 9457)."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from redis.exceptions import ResponseError

from respkv.tools.remote.refusals import (
    is_brief,
    is_node_state,
    is_outcome_unknown,
)

if TYPE_CHECKING:  # `respkv top` uses the backend without the extra `http`
    from starlette.responses import Response
    from starlette.types import Receive, Scope, Send

TITLES: Final = {
    400: "Bad request",
    401: "Authentication required",
    403: "Forbidden",
    404: "Not found",
    405: "Method not allowed",
    408: "Request timeout",
    409: "Already exists",
    410: "Gone",
    412: "Precondition failed",
    413: "Request too large",
    415: "Unsupported media type",
    429: "Too many requests",
    431: "Headers too large",
    500: "Damaged data",
    503: "Service unavailable",
    504: "Outcome unknown",
    507: "Out of memory",
}

BEARER_CHALLENGE: Final = 'Bearer realm="respkv"'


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
        from starlette.responses import Response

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


class Unauthorized(Problem):
    """The request has no login that the nodes accept."""

    def __init__(self) -> None:
        super().__init__(
            401,
            "The user name or the password is missing or wrong, or the user is disabled. Use Basic "
            "authentication, or the Bearer token PASSWORD or USER:PASSWORD",
        )


class ScriptError(ResponseError):
    """An error that reads like a node's refusal, but may come from a script that has written."""


def response_to(problem: Problem, scope: Scope) -> Response:
    """Return the response for a problem, in the form that the request's client understands."""
    if scope["path"].startswith("/upstash"):
        problem.more["error"] = problem.detail
    if problem.status == 401:
        headers = dict(scope["headers"])
        # Basic would open the browser's own password dialog over the dashboard.
        is_script = b"x-requested-with" in headers or headers.get(b"accept") == b"text/event-stream"
        problem.headers["WWW-Authenticate"] = (
            BEARER_CHALLENGE if is_script else 'Basic realm="respkv", charset="UTF-8"'
        )
    if problem.status == 503 and _is_feed_subscriber(scope):
        from starlette.responses import Response

        # An EventSource gives up after any status but 200, and reconnects if the stream ends.
        body = f": {json.dumps(problem.detail)}\nretry: 1000\n\n"
        return Response(body, headers={"Cache-Control": "no-store"}, media_type="text/event-stream")
    return problem.response()


def _is_feed_subscriber(scope: Scope) -> bool:
    path = scope["path"].removeprefix(scope.get("root_path", ""))
    return path == "/feed" and b"text/event-stream" in dict(scope["headers"]).get(b"accept", b"")


async def refuse(problem: Problem, scope: Scope, receive: Receive, send: Send) -> None:
    """Send an error response from middleware."""
    await response_to(problem, scope)(scope, receive, send)


def unavailable(reason: str) -> Problem:
    """Return a 503: the request had no effect and is safe to retry."""
    return Problem(503, f"{reason}. Nothing was changed; try again", {"Retry-After": "1"})


def unknown_outcome(
    cause: str = "The connection to the node was lost after the command was sent",
) -> Problem:
    """Return a 504: the write may or may not have been applied."""
    return Problem(
        504,
        f"{cause}. It may or may not have been applied: if the request had an Idempotency-Key, "
        "send it again; otherwise read the key first",
    )


def refused(error: ResponseError) -> Problem:
    """Map an error reply to a 400, 403, 410, 500, 503 or 504."""
    message = str(error)
    if is_denial(error):
        return Problem(403, message)
    if message.startswith(("ONCEEXPIRED ", "ONCEREPLY ", "ONCEMISMATCH ")):
        return Problem(
            410,
            "The outcome of an earlier attempt is no longer known, so the request was not run "
            "again. Read the data, and use a new Idempotency-Key for any further write",
            title="Idempotency-Key expired",
        )
    if message.startswith("DAMAGED ") and not isinstance(error, ScriptError):
        return Problem(500, message)
    if isinstance(error, ScriptError) or not is_node_state(error):
        return Problem(400, message)
    if not is_outcome_unknown(error):
        return Problem(
            503, f"{message}. Nothing was changed; try again later", {"Retry-After": "5"}
        )
    return Problem(504, message)


def is_denial(error: ResponseError) -> bool:
    """Return whether the ACL has denied a command, or a call of a script."""
    before_0_9 = "ERR The user executing the script can't "  # the leader may not be upgraded yet
    return str(error).startswith(("NOPERM ", "ERR ACL failure in script: ", before_0_9))


def may_resend(error: ResponseError, may_write: bool) -> bool:
    """Return whether a node's refusal will soon pass, and the command is safe to send again."""
    return is_brief(error) and not (may_write and is_outcome_unknown(error))
