"""Helpers for routes: parsing of paths, queries, headers and bodies, and OpenAPI descriptions."""

import re
from collections.abc import Callable, Coroutine
from typing import Any, Final
from urllib.parse import parse_qsl, quote_from_bytes, unquote_to_bytes

from fastapi.routing import APIRoute
from starlette.convertors import Convertor, register_url_convertor
from starlette.requests import Request
from starlette.responses import Response

from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.problems import TITLES, Problem

JSON: Final = "application/json"
_DATABASE: Final = re.compile("[0-9]{1,5}")


class RestOfPath(Convertor[str]):
    """A path convertor that matches anything, including slashes and newlines."""

    regex = r"[\s\S]*"

    def convert(self, value: str) -> str:
        """Return the value unchanged; handlers get the raw bytes from `rest_of_path`."""
        return value

    def to_string(self, value: str) -> str:
        """Return the value unchanged."""
        return value


register_url_convertor("rest", RestOfPath())


class PlainRoute(APIRoute):
    """A route that FastAPI documents but does not wrap: the handler parses the request itself.

    For `/kv`, model validation and dependency injection would cost more than the data access.
    """

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        """Return the handler unwrapped."""
        return self.endpoint


def nodes_of(request: Request) -> Nodes:
    """Return the Redis client of the request's user."""
    nodes: Nodes = request.scope["user"]
    return nodes


def database_of(request: Request) -> Nodes:
    """Return that client for the database in `?db=`, or for database 0.

    Raises:
        Problem: the parameter is not a number, or is repeated.
    """
    if not request.scope["query_string"]:
        return nodes_of(request)
    given = request.query_params.getlist("db") or ["0"]
    if len(given) > 1 or not _DATABASE.fullmatch(given[0]):
        raise Problem(400, "db: expected the number of one database, such as 1")
    return nodes_of(request).in_database(int(given[0]))


async def require_info(request: Request) -> None:
    """A dependency of the routes that show what the monitor has collected for all users."""
    nodes = nodes_of(request)
    await request.app.state.users.require_overview(nodes)
    nodes.topology.monitor.borrow(nodes.pool)


async def require_admin(request: Request) -> None:
    """A dependency of the routes that act on nodes without sending them a command."""
    await request.app.state.users.require(nodes_of(request), "+cluster|meet", "RESPKV.SEMANTICS")


def rest_of_path(request: Request, prefix: str) -> bytes:
    """Return the path after `prefix`, percent-decoded to bytes, which need not be UTF-8."""
    path = unquote_to_bytes(request.scope["raw_path"])
    return path[len(prefix) :]


def segments_of(request: Request) -> list[bytes]:
    """Return the path segments after the first one, each percent-decoded separately."""
    return [unquote_to_bytes(each) for each in request.scope["raw_path"].split(b"/")[2:]]


def path_of(key: bytes, db: int) -> str:
    """Return the URL of a key, without the host."""
    return "/kv/" + quote_from_bytes(key) + (f"?db={db}" if db else "")


def options_of(request: Request, *known: str) -> dict[str, bytes]:
    """Return the query parameters.

    Raises:
        Problem: a parameter is not in `known`, or is repeated.
    """
    query = request.scope["query_string"]
    if not query:
        return {}
    options: dict[str, bytes] = {}
    for name, value in parse_qsl(query.decode("latin-1"), True, encoding="latin-1"):
        if name not in known:
            raise Problem(400, f"Unknown parameter {name!r}; allowed: {', '.join(known) or 'none'}")
        if name in options:
            raise Problem(400, f"The parameter {name} is given more than once")
        options[name] = value.encode("latin-1")
    return options


def content_type(request: Request) -> str:
    """Return the media type of the body, or "" if none is given.

    Raises:
        Problem: the body has a Content-Encoding, or is only a part of the value.
    """
    if "content-range" in request.headers:
        raise Problem(400, "Send the whole value, without Content-Range")
    if request.headers.get("content-encoding", "identity").lower() != "identity":
        raise Problem(415, "Send the body without Content-Encoding")
    return request.headers.get("content-type", "").partition(";")[0].strip().lower()


async def json_body(request: Request, *also: str) -> bytes:
    """Return the body, for `offload` to parse; `also` lists further accepted media types.

    Raises:
        Problem: the Content-Type is wrong.
    """
    if content_type(request) not in (JSON, *also):
        raise Problem(415, f"Send JSON, with the header Content-Type: {JSON}")
    return await request.body()


def problems(*statuses: int) -> dict[int | str, dict[str, Any]]:
    """Return the OpenAPI description of error responses."""
    return {
        status: {
            "description": TITLES[status],
            "content": {"application/problem+json": {"schema": _PROBLEM}},
        }
        for status in statuses
    }


def json_response(description: str, example: Any, **headers: str) -> dict[str, Any]:
    """Return the OpenAPI description of a JSON response."""
    return {
        "description": description,
        "content": {JSON: {"schema": {}, "example": example}},
        "headers": _headers(headers),
    }


def empty_response(description: str, **headers: str) -> dict[str, Any]:
    """Return the OpenAPI description of a response without a body."""
    return {"description": description, "headers": _headers(headers)}


def body(schema: dict[str, Any], examples: dict[str, Any], *raw: str) -> dict[str, Any]:
    """Return the OpenAPI description of a request body; `raw` lists binary media types."""
    shown = {name: {"value": example} for name, example in examples.items()}
    content: dict[str, Any] = {JSON: {"schema": schema, "examples": shown}}
    for media_type in raw:
        content[media_type] = {"schema": {"type": "string", "format": "binary"}}
    return {"required": True, "content": content}


def option(
    name: str, description: str, schema: dict[str, Any], where: str = "query", **more: Any
) -> dict[str, Any]:
    """Return the OpenAPI description of a parameter."""
    return {"name": name, "in": where, "description": description, "schema": schema, **more}


def _headers(headers: dict[str, str]) -> dict[str, Any]:
    return {
        name: {"description": text, "schema": {"type": "string"}} for name, text in headers.items()
    }


DB_OPTION: Final = option(
    "db",
    "The database. Cluster mode has only database 0",
    {"type": "integer", "minimum": 0, "default": 0},
)
_PROBLEM: Final = {
    "type": "object",
    "required": ["type", "title", "status", "detail"],
    "properties": {
        "type": {"type": "string"},
        "title": {"type": "string"},
        "status": {"type": "integer"},
        "detail": {"type": "string", "description": "The cause, and what to do next"},
    },
}
