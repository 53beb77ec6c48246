"""Helpers for routes: parsing of paths, queries, headers and bodies, and OpenAPI descriptions."""

import re
from collections.abc import Callable, Coroutine
from typing import Any, Final
from urllib.parse import parse_qsl, quote_from_bytes, unquote_to_bytes

from fastapi.routing import APIRoute
from starlette.convertors import Convertor, register_url_convertor
from starlette.requests import Request
from starlette.responses import Response

from respkv.http.backend.client import Nodes
from respkv.http.json_values import parse_body
from respkv.http.problems import TITLES, Problem

_TTL: Final = re.compile(r"[0-9]{1,12}(\.[0-9]{1,3})?")
_TAG: Final = re.compile(r"[0-9a-f]{40}")
TTL_SECONDS_MAX: Final = 1_000_000_000
JSON: Final = "application/json"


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
    """Return the application's Redis client."""
    nodes: Nodes = request.app.state.nodes
    return nodes


def rest_of_path(request: Request, prefix: str) -> bytes:
    """Return the path after `prefix`, percent-decoded to bytes, which need not be UTF-8."""
    path = unquote_to_bytes(request.scope["raw_path"])
    return path[len(request.scope.get("root_path", "") + prefix) :]


def segments_of(request: Request) -> list[bytes]:
    """Return the path segments after the first one, each percent-decoded separately."""
    first = 2 + request.scope.get("root_path", "").count("/")
    return [unquote_to_bytes(each) for each in request.scope["raw_path"].split(b"/")[first:]]


def path_of(key: bytes) -> str:
    """Return the URL path of a key."""
    return "/kv/" + quote_from_bytes(key)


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


def ttl_ms_of(ttl: bytes | str | None) -> int:
    """Convert a TTL in seconds to milliseconds; 0 if none is given.

    Raises:
        Problem: the TTL is not a positive number within range.
    """
    if ttl is None:
        return 0
    shown = ttl.decode("latin-1") if isinstance(ttl, bytes) else ttl
    if _TTL.fullmatch(shown):
        ttl_ms = round(float(shown) * 1000)
        if 0 < ttl_ms <= TTL_SECONDS_MAX * 1000:
            return ttl_ms
    raise Problem(
        400, "ttl: expected a positive number of seconds up to a billion, such as 60 or 0.5"
    )


def tags_of(request: Request, header: str) -> str:
    """Return the ETags of If-Match or If-None-Match, space-separated; "" without the header.

    Quotes are optional, as JSON responses omit them. A tag that can never match becomes "-".
    """
    text = request.headers.get(header)
    if text is None:
        return ""
    if text.strip() == "*":
        return "*"
    tags = []
    for tag in map(str.strip, text.split(",")):
        bare = tag.removeprefix("W/").strip('"')
        # A weak tag never allows a write (RFC 9110, 13.1.1).
        is_useless = not _TAG.fullmatch(bare) or (header == "If-Match" and tag.startswith("W/"))
        tags.append("-" if is_useless else bare)
    return " ".join(tags)


def content_type(request: Request) -> str:
    """Return the media type of the body, or "" if none is given.

    Raises:
        Problem: the body has a Content-Encoding.
    """
    if request.headers.get("content-encoding", "identity").lower() != "identity":
        raise Problem(415, "Send the body without Content-Encoding")
    return request.headers.get("content-type", "").partition(";")[0].strip().lower()


async def json_of(request: Request, *also: str) -> Any:
    """Return the parsed JSON body; `also` lists further accepted media types.

    Raises:
        Problem: the Content-Type is wrong, or the body is not JSON.
    """
    if content_type(request) not in (JSON, *also):
        raise Problem(415, f"Send JSON, with the header Content-Type: {JSON}")
    return parsed(await request.body())


def parsed(body: bytes) -> Any:
    """Parse a request body as JSON.

    Raises:
        Problem: the body is not JSON.
    """
    try:
        return parse_body(body)
    except ValueError as error:
        raise Problem(400, str(error)) from None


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
