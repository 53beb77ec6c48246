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

from respkv.data.commands.table import Argv
from respkv.tools.http.authentication import query_token
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.backend.commands import check_supported, run, run_all
from respkv.tools.http.backend.subscription import Subscription
from respkv.tools.http.backend.upstash_scripts import UpstashScripts, original_reply
from respkv.tools.http.codec.bodies import upstash_command_of_body, upstash_commands_of_body
from respkv.tools.http.codec.offload import offload
from respkv.tools.http.codec.values import upstash_answer
from respkv.tools.http.problems import BEARER_CHALLENGE, Problem, refused
from respkv.tools.http.routes.common import (
    DB_OPTION,
    JSON,
    PlainRoute,
    body,
    content_type,
    database_of,
    json_response,
    nodes_of,
    option,
    segments_of,
)
from respkv.tools.http.routes.event_stream import EventStream, event


class UpstashRoute(PlainRoute):
    """A route that encodes results and errors in Upstash's format: {"error": "..."}."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        """Return the handler, wrapped with the response encoding."""

        async def handle(request: Request) -> Response:
            in_base64 = request.headers.get("upstash-encoding", "").lower() == "base64"
            try:
                if request.headers.get("upstash-response-format", "json").lower() != "json":
                    raise Problem(400, "Upstash-Response-Format: only json is supported")
                result = await self.endpoint(request)
                if isinstance(result, Response):
                    return result
                content = await offload(upstash_answer, result, in_base64)
                return Response(content, headers={"Cache-Control": "no-store"}, media_type=JSON)
            except ResponseError as error:
                return _refusal(str(error), refused(error))
            except Problem as problem:
                return _refusal(problem.detail, problem)

        return handle


router = APIRouter(prefix="/upstash", route_class=UpstashRoute, tags=["upstash"])

COMMAND_IN_PATH: Final = "/{command:rest}"
_ERRORS: Final[dict[int | str, dict[str, Any]]] = {
    status: {
        "description": description,
        "content": {
            JSON: {"example": {"error": "ERR wrong number of arguments for 'get' command"}},
            "application/problem+json": {},  # from middleware; it has the member `error` too
        },
    }
    for status, description in {
        400: "The command was refused",
        401: "The token is missing or wrong",
        403: "The user lacks a permission",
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
        "parameters": [_ENCODING, DB_OPTION],
        "requestBody": body(_COMMAND, {"SET": ["SET", "greeting", "hello", "EX", 60]}),
    },
)
async def run_command(request: Request) -> Any:
    """Run one command, as sent by the `@upstash/redis` and `upstash-redis` libraries."""
    argv = await offload(upstash_command_of_body, await request.body())
    return await _run(request, database_of(request), argv)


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
        "parameters": [_ENCODING, DB_OPTION],
        "requestBody": body(_COMMANDS, {"two": [["SET", "a", 1], ["INCR", "a"]]}),
    },
)
async def run_pipeline(request: Request) -> Any:
    """Run commands in order. Each succeeds or fails independently; a pipeline is not atomic."""
    commands = await offload(upstash_commands_of_body, await request.body())
    replies = await run_all(database_of(request), [_prepared(request, argv) for argv in commands])
    return list(map(_result, commands, replies))


@router.post(
    "/multi-exec",
    summary="Run a transaction",
    responses={
        200: json_response("One reply per command", [{"result": "OK"}, {"result": 2}]),
        **_ERRORS,
    },
    openapi_extra={
        "parameters": [_ENCODING, DB_OPTION],
        "requestBody": body(_COMMANDS, {"two": [["SET", "a", 1], ["INCR", "a"]]}),
    },
)
async def run_transaction(request: Request) -> Any:
    """Run several commands atomically, as MULTI/EXEC does.

    In cluster mode all keys must be in one slot: use a hash tag, as in `{user:7}:name`.
    """
    commands = await offload(upstash_commands_of_body, await request.body())
    prepared = [_prepared(request, argv) for argv in commands]
    replies = await database_of(request).transaction(prepared) if commands else []
    return list(map(_result, commands, replies))


async def run_path(request: Request) -> Any:
    """Run the command given in the path. The body and the query supply further arguments.

    `subscribe/CHANNEL` and `psubscribe/PATTERN` respond with server-sent events.

    `Authorization: Bearer` or `_token` is required, with any token if no password is set. A browser
    would add Basic credentials or a cookie to any link or image.
    """
    is_bearer = request.headers.get("authorization", "").lower().startswith("bearer ")
    if not is_bearer and query_token(request) is None:
        raise Problem(401, "Send Authorization: Bearer TOKEN; any token if there is no password")
    argv = segments_of(request) or [b""]
    if argv[0].upper() in (b"SUBSCRIBE", b"PSUBSCRIBE"):
        subscription = await Subscription.open(nodes_of(request), argv)
        events = (_event_of(message) async for message in subscription.messages())
        return EventStream(events, close=subscription.close)
    content_type(request)  # refuses a compressed value
    if data := await request.body():
        argv.append(data)
    query = request.scope["query_string"].decode("latin-1")
    for name, value in parse_qsl(query, True, encoding="latin-1"):
        if name != "_token":
            argv += [part.encode("latin-1") for part in (name, value) if part]
    return await _run(request, nodes_of(request), argv)


for method in ("GET", "POST", "PUT"):
    router.add_api_route(
        COMMAND_IN_PATH,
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


def _event_of(message: list[Any]) -> bytes:
    return event(b",".join([b"%d" % part if isinstance(part, int) else part for part in message]))


def _prepared(request: Request, argv: Argv) -> Argv:
    check_supported(argv)
    scripts: UpstashScripts = request.app.state.upstash_scripts
    return scripts.translate(argv)


async def _run(request: Request, nodes: Nodes, argv: Argv) -> dict[str, Any]:
    return _result(argv, await run(nodes, _prepared(request, argv)))


def _result(argv: Argv, reply: Any) -> dict[str, Any]:
    if isinstance(reply, Exception):
        return {"error": str(reply)}
    return {"result": original_reply(argv, reply)}


def _refusal(error: str, problem: Problem) -> Response:
    headers = {"WWW-Authenticate": BEARER_CHALLENGE} if problem.status == 401 else problem.headers
    return Response(json.dumps({"error": error}), problem.status, headers, JSON)
