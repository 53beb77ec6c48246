"""What the routes for data share: keys out of paths, bodies, options, and how OpenAPI shows them."""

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
    """Anything, lines and slashes included."""

    regex = r"[\s\S]*"

    def convert(self, value: str) -> str:
        """Return it as it is; `rest_of_path` has the bytes."""
        return value

    def to_string(self, value: str) -> str:
        """Return it as it is."""
        return value


register_url_convertor("rest", RestOfPath())


class PlainRoute(APIRoute):
    """A route that FastAPI documents and leaves alone: its function reads the request itself.

    On the way of /kv models and dependencies would cost more than the data does.
    """

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        """Return the function as it is."""
        return self.endpoint


def nodes_of(request: Request) -> Nodes:
    """Return the way to the data."""
    nodes: Nodes = request.app.state.nodes
    return nodes


def rest_of_path(request: Request, prefix: str) -> bytes:
    """Return what stands behind `prefix`, unescaped: bytes that no text can hold as well."""
    whole = unquote_to_bytes(request.scope["raw_path"])
    return whole[len(request.scope.get("root_path", "") + prefix) :]


def segments_of(request: Request) -> list[bytes]:
    """Return what stands behind the first name in the path, unescaped piece by piece."""
    first = 2 + request.scope.get("root_path", "").count("/")
    return [unquote_to_bytes(each) for each in request.scope["raw_path"].split(b"/")[first:]]


def path_of(key: bytes) -> str:
    """Return where a key is read."""
    return "/kv/" + quote_from_bytes(key)


def options_of(request: Request, *known: str) -> dict[str, bytes]:
    """Return the query's options.

    Raises:
        Problem: there are others, or one stands there twice.
    """
    query = request.scope["query_string"]
    if not query:
        return {}
    options: dict[str, bytes] = {}
    for name, value in parse_qsl(query.decode("latin-1"), True, encoding="latin-1"):
        if name not in known:
            raise Problem(400, f"There is no option {name!r} here, only {', '.join(known) or '-'}")
        if name in options:
            raise Problem(400, f"The option {name} stands there twice")
        options[name] = value.encode("latin-1")
    return options


def ttl_ms_of(text: bytes | str | None) -> int:
    """Return a time to live in milliseconds, 0 for none.

    Raises:
        Problem: it is no number of seconds above 0.
    """
    if text is None:
        return 0
    shown = text.decode("latin-1") if isinstance(text, bytes) else text
    if _TTL.fullmatch(shown):
        ttl_ms = round(float(shown) * 1000)
        if 0 < ttl_ms <= TTL_SECONDS_MAX * 1000:
            return ttl_ms
    raise Problem(400, "ttl: write seconds above 0, such as 60 or 0.5, and a billion at most")


def tags_of(request: Request, header: str) -> str:
    """Return the tags of If-Match or If-None-Match, separated by spaces; "" without the header.

    They may stand without quotes, as in JSON. What no key can have becomes "-".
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
    """Return the media type of the body, "" if none is named.

    Raises:
        Problem: it is compressed.
    """
    if request.headers.get("content-encoding", "identity").lower() != "identity":
        raise Problem(415, "Send the body without Content-Encoding")
    return request.headers.get("content-type", "").partition(";")[0].strip().lower()


async def json_of(request: Request, *also: str) -> Any:
    """Return the JSON that was sent.

    Raises:
        Problem: it is none, or named otherwise.
    """
    if content_type(request) not in (JSON, *also):
        raise Problem(415, f"Send JSON, with the header Content-Type: {JSON}")
    return parsed(await request.body())


def parsed(body: bytes) -> Any:
    """Return the JSON that a body is.

    Raises:
        Problem: it is none.
    """
    try:
        return parse_body(body)
    except ValueError as error:
        raise Problem(400, str(error)) from None


def problems(*statuses: int) -> dict[int | str, dict[str, Any]]:
    """Return how OpenAPI shows errors."""
    return {
        status: {
            "description": TITLES[status],
            "content": {"application/problem+json": {"schema": _PROBLEM}},
        }
        for status in statuses
    }


def answer(description: str, example: Any, **headers: str) -> dict[str, Any]:
    """Return how OpenAPI shows an answer in JSON."""
    return {
        "description": description,
        "content": {JSON: {"schema": {}, "example": example}},
        "headers": _headers(headers),
    }


def bare_answer(description: str, **headers: str) -> dict[str, Any]:
    """Return how OpenAPI shows an answer without a body."""
    return {"description": description, "headers": _headers(headers)}


def body(schema: dict[str, Any], examples: dict[str, Any], *raw: str) -> dict[str, Any]:
    """Return how OpenAPI shows what is sent; `raw` are media types that are taken as bytes."""
    shown = {name: {"value": example} for name, example in examples.items()}
    content: dict[str, Any] = {JSON: {"schema": schema, "examples": shown}}
    for media_type in raw:
        content[media_type] = {"schema": {"type": "string", "format": "binary"}}
    return {"required": True, "content": content}


def option(
    name: str, description: str, schema: dict[str, Any], where: str = "query", **more: Any
) -> dict[str, Any]:
    """Return how OpenAPI shows a parameter."""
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
        "detail": {"type": "string", "description": "what to do"},
    },
}
