"""The Idempotency-Key header. The nodes keep all state, so a repeat may go to any HTTP process."""

import hashlib
import json
import os
from collections.abc import Awaitable
from contextlib import suppress
from typing import Any, Final

from redis.exceptions import ResponseError
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Match
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.backend.tickets import Tickets, ticket
from respkv.tools.http.middleware.limits import STREAM_PATHS
from respkv.tools.http.problems import Problem, refused

KEY_BYTES_MAX: Final = 255
RESPONSE_BYTES_MAX: Final = 64 << 10  # a larger one is computed again from the stored replies
NONCE_BYTES: Final = 16
_REQUEST, _RESPONSE = 0, 1  # the steps of a key's notes
_COMPARED_HEADERS: Final = ("content-type", "if-match", "if-none-match", "upstash-encoding")
_RESPONSES: Final = {
    "410": {"description": "The outcome for this Idempotency-Key is no longer known"},
    "422": {"description": "The Idempotency-Key was used for another request"},
}
_PARAMETER: Final = {
    "name": "Idempotency-Key",
    "in": "header",
    "description": "Up to 255 unique bytes, such as a UUID. A repeat gets the first response",
    "schema": {"type": "string", "minLength": 1},
}


class Idempotency:
    """ASGI middleware that applies the writes of a request once, however often it is sent."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Pass the request on, or send its stored response.

        Raises:
            Problem: the key is invalid, has expired, or belongs to another request.
        """
        keys = [value for name, value in scope.get("headers", ()) if name == b"idempotency-key"]
        if keys and _is_writing_route(scope):
            return self._once(keys, scope, receive, send)
        return self._app(scope, receive, send)

    async def _once(self, keys: list[bytes], scope: Scope, receive: Receive, send: Send) -> None:
        key = keys[0].strip(b'" \t')
        if len(keys) > 1 or not 0 < len(key) <= KEY_BYTES_MAX:
            raise Problem(400, f"Send one Idempotency-Key of 1 to {KEY_BYTES_MAX} bytes")
        request, nodes = Request(scope, receive), scope["user"]
        marker = os.urandom(NONCE_BYTES) + await _fingerprint(request)
        first = await _note(nodes, key, _REQUEST, marker)
        if first[NONCE_BYTES:] != marker[NONCE_BYTES:]:
            raise Problem(
                422,
                "This Idempotency-Key was used for another request. Nothing was changed; use a new key",
                title="Idempotency-Key reused",
            )
        if first != marker and (stored := await _note(nodes, key, _RESPONSE)):
            await _decode(stored)(scope, receive, send)
            return
        tickets = Tickets(first[:NONCE_BYTES], await nodes.is_cluster_mode())
        response = await self._respond(request, nodes.with_tickets(tickets))
        # After an error, the next attempt runs the request again, with the same tickets.
        is_final = response.status_code < 300 and not tickets.failed_keys
        if is_final and len(response.body) <= RESPONSE_BYTES_MAX:
            with suppress(Problem):
                await _note(nodes, key, _RESPONSE, _encode(response))
        await response(scope, receive, send)

    async def _respond(self, request: Request, nodes: Nodes) -> Response:
        """Run a request whose body has been read, and return its response without sending it."""
        unread = [{"type": "http.request", "body": await request.body()}]
        sent: list[Message] = []

        async def receive() -> Message:
            return unread.pop() if unread else await request.receive()

        async def send(message: Message) -> None:
            sent.append(message)

        await self._app({**request.scope, "user": nodes}, receive, send)
        response = Response(b"".join(each.get("body", b"") for each in sent), sent[0]["status"])
        response.raw_headers = sent[0]["headers"]
        return response


def with_header(document: dict[str, Any]) -> dict[str, Any]:
    """Add the header and its errors to the writing operations of an OpenAPI document."""
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            if _may_write(method.upper(), path):
                operation["parameters"] = [*operation.get("parameters", ()), _PARAMETER]
                operation["responses"] |= _RESPONSES
    return document


def _is_writing_route(scope: Scope) -> bool:
    if "user" not in scope or not _may_write(scope["method"], scope["path"]):
        return False
    routed = {**scope, "method": scope["method"].replace("HEAD", "GET")}
    return any(route.matches(routed)[0] is Match.FULL for route in scope["app"].router.routes)


def _may_write(method: str, path: str) -> bool:
    if path.lower().startswith((*STREAM_PATHS, "/session", "/browse")):
        return False
    return method in ("POST", "PUT", "PATCH", "DELETE") or path.startswith("/upstash/")


async def _fingerprint(request: Request) -> bytes:
    scope = request.scope
    query = [part for part in scope["query_string"].split(b"&") if not part.startswith(b"_token=")]
    headers = [request.headers.getlist(name) for name in _COMPARED_HEADERS]
    digest = hashlib.sha256(repr((request.method, scope["raw_path"], query, headers)).encode())
    digest.update(await request.body())
    return digest.digest()


async def _note(nodes: Nodes, key: bytes, step: int, *text: bytes) -> bytes:
    """Return the first text that was given for this step of a key; empty if there is none."""
    words = ticket(step, key)
    try:
        return await nodes.call(*words, "RESPKV.NOTE", words[1], *text) or b""
    except ResponseError as error:
        raise refused(error) from None


def _encode(response: Response) -> bytes:
    head = json.dumps([response.status_code, dict(response.headers)])
    return b"%b\n%b" % (head.encode(), bytes(response.body))


def _decode(stored: bytes) -> Response:
    head, _, body = stored.partition(b"\n")
    return Response(body, *json.loads(head))
