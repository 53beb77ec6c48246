"""`POST /command`: any Redis command."""

from typing import Final

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from respkv.tools.http.backend import commands
from respkv.tools.http.codec.bodies import command_of_body
from respkv.tools.http.codec.offload import offload
from respkv.tools.http.codec.values import reply
from respkv.tools.http.routes.common import (
    DB_OPTION,
    JSON,
    PlainRoute,
    body,
    database_of,
    json_body,
    json_response,
    options_of,
    problems,
)

router = APIRouter(route_class=PlainRoute, tags=["commands"])

_ARGUMENT: Final = {
    "anyOf": [
        {"type": "string"},
        {"type": "number"},
        {
            "type": "object",
            "required": ["base64"],
            "properties": {"base64": {"type": "string", "format": "byte"}},
            "additionalProperties": False,
        },
    ]
}


@router.post(
    "/command",
    summary="Run a Redis command",
    responses={
        200: json_response("The reply", {"result": 42}),
        **problems(400, 401, 403, 413, 415, 429, 503, 504),
    },
    openapi_extra={
        "parameters": [DB_OPTION],
        "requestBody": body(
            {"type": "array", "minItems": 1, "items": _ARGUMENT},
            {
                "add a field to a hash": ["HSET", "users:7", "name", "Ada"],
                "top three scores": ["ZRANGE", "scores", 0, 2, "REV", "WITHSCORES"],
                "a binary argument": ["SET", "blob", {"base64": "/wD/"}],
            },
        ),
    },
)
async def run_command(request: Request) -> Response:
    """Run a command on the node that leads its keys, and return `{"result": ...}`.

    Binary data is written as `{"base64": "..."}` in arguments and replies. Commands that need a
    dedicated connection, such as SUBSCRIBE, MULTI and BLPOP, are refused.
    """
    options_of(request, "db")
    words = await offload(command_of_body, await json_body(request))
    commands.check_supported(words)
    result = await commands.run(database_of(request), words)
    return Response(await offload(reply, result), media_type=JSON)
