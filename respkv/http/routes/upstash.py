"""`/upstash`: an Upstash-compatible REST API, for Upstash's client libraries.

The protocol is described at https://upstash.com/docs/redis/features/restapi.
"""

import json
from collections.abc import Callable, Coroutine
from typing import Any, Final
from urllib.parse import parse_qsl

from fastapi import APIRouter
from redis.exceptions import ResponseError
from starlette.requests import Request
from starlette.responses import Response

from respkv.http.backend.commands import run, run_all, words_of
from respkv.http.json_values import dumps, upstash_answer
from respkv.http.offload import offload
from respkv.http.problems import Problem, error_message, refused
from respkv.http.routes.common import (
    JSON,
    PlainRoute,
    body,
    json_response,
    nodes_of,
    option,
    parsed,
    segments_of,
)

COMMANDS_MAX: Final = 10_000  # per pipeline


class UpstashRoute(PlainRoute):
    """A route that encodes results and errors in Upstash's format: {"error": "..."}."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        """Return the handler, wrapped with the response encoding."""

        async def handle(request: Request) -> Response:
            in_base64 = request.headers.get("upstash-encoding") == "base64"
            try:
                content = await offload(upstash_answer, await self.endpoint(request), in_base64)
                return Response(content, media_type=JSON)
            except ResponseError as error:
                return _refusal(error_message(error), refused(error).status)
            except Problem as problem:
                return _refusal(problem.detail, problem.status, problem.headers)

        return handle


router = APIRouter(prefix="/upstash", route_class=UpstashRoute, tags=["upstash"])

_ERRORS: Final[dict[int | str, dict[str, Any]]] = {
    status: {
        "description": description,
        "content": {
            JSON: {"example": {"error": "ERR wrong number of arguments for 'get' command"}}
        },
    }
    for status, description in {
        400: "The command was refused",
        401: "The token does not match the password",
        503: "Unavailable; nothing was changed, so it is safe to retry",
        504: "Outcome unknown: the command may or may not have been applied",
    }.items()
}
_COMMAND: Final = {"type": "array", "minItems": 1, "items": {}}
_COMMANDS: Final = {"type": "array", "items": _COMMAND}
_ENCODING: Final = option(
    "Upstash-Encoding",
    "`base64` to receive the strings in the reply base64-encoded",
    {"type": "string"},
    "header",
)


@router.post(
    "",
    summary="Run a command",
    responses={200: json_response("The reply", {"result": "OK"}), **_ERRORS},
    openapi_extra={
        "parameters": [_ENCODING],
        "requestBody": body(_COMMAND, {"SET": ["SET", "greeting", "hello", "EX", 60]}),
    },
)
async def run_command(request: Request) -> Any:
    """Run one command, as sent by the `@upstash/redis` and `upstash-redis` libraries."""
    words = words_of(parsed(await request.body()), _from_object)
    return await _result(request, words)


router.post("/", include_in_schema=False)(run_command)


@router.post(
    "/pipeline",
    summary="Run a pipeline",
    responses={
        200: json_response(
            "One reply per command", [{"result": "OK"}, {"error": "ERR syntax error"}]
        ),
        **_ERRORS,
    },
    openapi_extra={
        "parameters": [_ENCODING],
        "requestBody": body(_COMMANDS, {"two": [["SET", "a", 1], ["INCR", "a"]]}),
    },
)
async def run_pipeline(request: Request) -> Any:
    """Run several commands. Each succeeds or fails independently; a pipeline is not atomic."""
    nodes = nodes_of(request)

    async def run_one(words: list[bytes]) -> dict[str, Any]:
        try:
            return {"result": await run(nodes, words)}
        except ResponseError as error:
            return {"error": error_message(error)}
        except Problem as problem:
            return {"error": problem.detail}

    return await run_all(await _commands(request), run_one)


@router.post(
    "/multi-exec",
    summary="Run a transaction",
    responses={
        200: json_response("One reply per command", [{"result": "OK"}, {"result": 2}]),
        **_ERRORS,
    },
    openapi_extra={
        "parameters": [_ENCODING],
        "requestBody": body(_COMMANDS, {"two": [["SET", "a", 1], ["INCR", "a"]]}),
    },
)
async def run_transaction(request: Request) -> Any:
    """Run several commands atomically, as MULTI/EXEC does.

    In cluster mode all keys must be in one slot: use a hash tag, as in `{user:7}:name`.
    """
    commands = await _commands(request)
    replies = await nodes_of(request).transaction(commands) if commands else []
    return [
        {"error": error_message(reply)} if isinstance(reply, Exception) else {"result": reply}
        for reply in replies
    ]


async def run_path(request: Request) -> Any:
    """Run the command given in the path. The body and the query supply further arguments.

    The header `Authorization: Bearer` is required, with any token if no password is set. This
    prevents cross-site requests, because a link or an image cannot send that header.
    """
    if not request.headers.get("authorization", "").lower().startswith("bearer "):
        raise Problem(401, "Send Authorization: Bearer TOKEN; any token if there is no password")
    words: list[Any] = [_Raw(word) for word in segments_of(request)]
    data = await request.body()
    if data:
        words.append(_Raw(data))
    query = request.scope["query_string"].decode("latin-1")
    for name, value in parse_qsl(query, True, encoding="latin-1"):
        words += [_Raw(part.encode("latin-1")) for part in (name, value) if part]
    return await _result(request, words_of(words, bytes))


for method in ("GET", "POST"):
    router.add_api_route(
        "/{command:rest}",
        run_path,
        methods=[method],
        summary="Run a command given in the path",
        responses={200: json_response("The reply", {"result": "hello"}), **_ERRORS},
        operation_id=f"run_path_{method.lower()}",
        openapi_extra={
            "parameters": [
                option(
                    "command",
                    "The command and its arguments, separated by slashes",
                    {"type": "string"},
                    "path",
                    required=True,
                    example="get/greeting",
                ),
                _ENCODING,
            ]
        },
    )


class _Raw(bytes):
    """An argument that is passed through unchanged."""


def _from_object(argument: Any) -> bytes:
    """Encode a non-scalar argument as JSON, as Upstash does."""
    return dumps(argument).encode() if argument is not None else b"null"


async def _commands(request: Request) -> list[list[bytes]]:
    commands = parsed(await request.body())
    if not isinstance(commands, list):
        raise Problem(400, 'Send an array of commands, such as [["GET", "a"], ["GET", "b"]]')
    if len(commands) > COMMANDS_MAX:
        raise Problem(400, f"A request can have at most {COMMANDS_MAX:,} commands; split it up")
    return [words_of(command, _from_object) for command in commands]


async def _result(request: Request, words: list[bytes]) -> dict[str, Any]:
    return {"result": await run(nodes_of(request), words)}


def _refusal(error: str, status: int, headers: dict[str, str] | None = None) -> Response:
    return Response(json.dumps({"error": error}), status, headers, JSON)
