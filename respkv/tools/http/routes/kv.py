"""`/kv`: keys as resources."""

import uuid
from typing import Any, Final

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from respkv.tools.http.backend import store
from respkv.tools.http.codec.bodies import TTL_SECONDS_MAX, patch_of_body, ttl_ms_of, value_of_body
from respkv.tools.http.codec.offload import offload
from respkv.tools.http.codec.values import dumps, text_or_base64
from respkv.tools.http.preconditions import ALWAYS, conditions_of
from respkv.tools.http.problems import Problem
from respkv.tools.http.routes.common import (
    DB_OPTION,
    JSON,
    PlainRoute,
    body,
    content_type,
    database_of,
    empty_response,
    json_body,
    json_response,
    option,
    options_of,
    path_of,
    problems,
    rest_of_path,
)

router = APIRouter(route_class=PlainRoute, tags=["keys"])

RAW: Final = "application/octet-stream"
MERGE_PATCH: Final = "application/merge-patch+json"
FORMS: Final = ("application/x-www-form-urlencoded", "multipart/form-data")
# Browsers must not render a stored value as HTML, and caches must not serve a stale one.
_HEADERS: Final = {
    "cache-control": "no-store",
    "vary": "Accept",
    "x-content-type-options": "nosniff",
}
_RAW_HEADERS: Final = [(name.encode(), value.encode()) for name, value in _HEADERS.items()]

_KEY: Final = option(
    "key",
    "The key, which may contain slashes. Percent-encode bytes that are not UTF-8.",
    {"type": "string"},
    "path",
    required=True,
    example="users/7",
)
_TTL: Final = option(
    "ttl",
    "Time to live in seconds. By default the key does not expire",
    {"type": "number", "exclusiveMinimum": 0, "maximum": TTL_SECONDS_MAX, "multipleOf": 0.001},
)
_IF_MATCH: Final = option(
    "If-Match",
    "Proceed only if the value has this `ETag`; with `*`, only if the key exists",
    {"type": "string"},
    "header",
)
_IF_NONE_MATCH: Final = option(
    "If-None-Match",
    "Proceed only if the value does not have this `ETag`; with `*`, only if the key does not exist",
    {"type": "string"},
    "header",
)
_VALUE: Final = {
    "oneOf": [
        {
            "type": "object",
            "required": ["value"],
            "properties": {"value": {"description": "any JSON"}},
            "additionalProperties": False,
        },
        {
            "type": "object",
            "required": ["base64"],
            "properties": {"base64": {"type": "string", "format": "byte"}},
            "additionalProperties": False,
        },
    ]
}
_VALUES: Final = {
    "an object": {"value": {"name": "Ada", "tags": ["admin"]}},
    "a string": {"value": "hello"},
    "a number": {"value": 42},
    "bytes": {"base64": "/wD/"},
}
_TAG: Final = "Entity tag of the value, for If-Match and If-None-Match"


@router.get(
    "/kv/{key:rest}",
    summary="Read a key",
    responses={
        200: json_response("The value", {"value": {"name": "Ada"}}, ETag=_TAG),
        304: empty_response("Not modified: the value matches If-None-Match", ETag=_TAG),
        **problems(400, 401, 403, 404, 412, 503),
    },
    openapi_extra={"parameters": [_KEY, DB_OPTION, _IF_NONE_MATCH, _IF_MATCH]},
)
async def read_key(request: Request) -> Response:
    """Return `{"value": ...}`, or the raw bytes with `Accept: application/octet-stream`.

    For a hash, list, set, sorted set, stream or JSON document, the response also has `"type"`. A
    string that is not UTF-8 is returned as `{"base64": ...}`.
    """
    options_of(request, "db")
    conditions = conditions_of(request.scope)
    nodes = database_of(request)
    if conditions is not ALWAYS:
        nodes = nodes.linearizable()
    stored = await store.read(nodes, rest_of_path(request, "/kv/"))
    if stored is None:
        raise store.missing()
    if conditions is not ALWAYS and (
        failure := conditions.failed_read(stored.tag, _headers(stored.tag))
    ):
        return failure
    accept = request.headers.getlist("accept")
    media_type = _accepted(accept[0]) if accept else JSON
    if media_type != JSON and stored.kind == "string":
        return _value_response(stored.data, stored.tag, media_type)
    return _value_response(b"{%b}" % await stored.members(), stored.tag, JSON)


@router.put(
    "/kv/{key:rest}",
    summary="Store a key",
    responses={
        200: json_response("The key was replaced", {"key": "users/7", "created": False}, ETag=_TAG),
        201: json_response("The key was created", {"key": "users/7", "created": True}, ETag=_TAG),
        **problems(400, 401, 403, 412, 413, 415, 429, 503, 504),
    },
    openapi_extra={
        "parameters": [_KEY, DB_OPTION, _TTL, _IF_MATCH, _IF_NONE_MATCH],
        "requestBody": body(_VALUE, _VALUES, RAW),
    },
)
async def put_key(request: Request) -> Response:
    """Create a key or replace its value.

    Send `{"value": ...}` with any JSON. With another Content-Type, or none, the raw body is stored.
    To avoid lost updates, send the `ETag` that you read in `If-Match`.
    """
    key = rest_of_path(request, "/kv/")
    ttl_ms = _ttl_ms(request)
    conditions = conditions_of(request.scope)
    data = await _value(request)
    nodes = database_of(request)
    return _stored(key, nodes.db, data, await store.put(nodes, key, data, ttl_ms, conditions))


@router.post(
    "/kv/{key:rest}",
    summary="Create a key",
    status_code=201,
    responses={
        201: json_response("The key was created", {"key": "users/7", "created": True}, ETag=_TAG),
        **problems(400, 401, 403, 409, 412, 413, 415, 429, 503, 504),
    },
    openapi_extra={
        "parameters": [_KEY, DB_OPTION, _TTL, _IF_MATCH, _IF_NONE_MATCH],
        "requestBody": body(_VALUE, _VALUES, RAW),
    },
)
async def create_key(request: Request) -> Response:
    """Create a key. The response is 409 if the key already exists."""
    key = rest_of_path(request, "/kv/")
    ttl_ms = _ttl_ms(request)
    data = await _value(request)
    nodes = database_of(request)
    if not await store.create(nodes, key, data, ttl_ms, conditions_of(request.scope)):
        raise Problem(409, "The key already exists. PUT replaces it, and PATCH modifies it")
    return _stored(key, nodes.db, data, True)


@router.patch(
    "/kv/{key:rest}",
    summary="Patch a JSON value",
    responses={
        200: json_response("The patched value", {"value": {"name": "Ada", "age": 36}}, ETag=_TAG),
        **problems(400, 401, 403, 404, 409, 412, 413, 415, 429, 503, 504),
    },
    openapi_extra={
        "parameters": [_KEY, DB_OPTION, _TTL, _IF_MATCH, _IF_NONE_MATCH],
        "requestBody": body(
            _VALUE["oneOf"][0], {"set one member, remove one": {"value": {"age": 36, "tags": None}}}
        ),
    },
)
async def patch_key(request: Request) -> Response:
    """Apply a JSON merge patch (RFC 7396): null removes a member, and omitted members remain.

    The key holds a string or a JSON document. Its time to live is preserved unless `ttl` is given.
    """
    key = rest_of_path(request, "/kv/")
    ttl_ms = _ttl_ms(request)
    conditions = conditions_of(request.scope)
    patch = await offload(patch_of_body, await json_body(request, MERGE_PATCH))
    stored = await store.merge(database_of(request), key, patch, ttl_ms, conditions)
    return _value_response(b"{%b}" % await stored.members(), stored.tag, JSON)


@router.delete(
    "/kv/{key:rest}",
    summary="Delete a key",
    status_code=204,
    responses={
        204: empty_response("The key was deleted"),
        **problems(400, 401, 403, 404, 412, 503, 504),
    },
    openapi_extra={"parameters": [_KEY, DB_OPTION, _IF_MATCH, _IF_NONE_MATCH]},
)
async def delete_key(request: Request) -> Response:
    """Delete a key of any type."""
    options_of(request, "db")
    key = rest_of_path(request, "/kv/")
    await store.delete(database_of(request), key, conditions_of(request.scope))
    return Response(status_code=204)


@router.post(
    "/kv",
    summary="Store a value under a generated key",
    status_code=201,
    responses={
        201: json_response(
            "The key was created",
            {"key": "0b0c3a5e-6d0b-4a50-9c51-3f6f4f1f5a10", "created": True},
            Location="URL of the new key",
            ETag=_TAG,
        ),
        **problems(400, 401, 403, 413, 415, 429, 503, 504),
    },
    openapi_extra={"parameters": [DB_OPTION, _TTL], "requestBody": body(_VALUE, _VALUES, RAW)},
)
async def add_key(request: Request) -> Response:
    """Store a value under a random UUID, and return that key."""
    ttl_ms = _ttl_ms(request)
    data = await _value(request)
    nodes = database_of(request)
    tickets = nodes.tickets
    key = str(uuid.UUID(bytes=tickets.nonce, version=4) if tickets else uuid.uuid4()).encode()
    if not await store.create(nodes, key, data, ttl_ms):
        raise Problem(409, "The generated key already exists. Send the request again")
    return _stored(key, nodes.db, data, True)


async def _value(request: Request) -> bytes:
    """Return the bytes to store for the request body.

    Raises:
        Problem: the body is a form, is missing, or is declared as JSON but invalid.
    """
    media_type = content_type(request)
    if media_type in FORMS:
        raise Problem(
            415,
            f'Forms are refused. Send {{"value": ...}} with Content-Type: {JSON}, or raw bytes '
            f"with Content-Type: {RAW}",
        )
    data = await request.body()
    if not data and not media_type:
        raise Problem(400, f"The body is empty. To store an empty value, send Content-Type: {RAW}")
    return await offload(value_of_body, data) if media_type == JSON else data


def _ttl_ms(request: Request) -> int:
    try:
        return ttl_ms_of(options_of(request, "ttl", "db").get("ttl"))
    except ValueError as error:
        raise Problem(400, str(error)) from None


def _headers(tag: str) -> dict[str, str]:
    return {"ETag": f'"{tag}"', **_HEADERS}


def _value_response(content: bytes, tag: str, media_type: str) -> Response:
    response = Response(content, media_type=media_type)
    response.raw_headers += (b"etag", b'"%b"' % tag.encode()), *_RAW_HEADERS
    return response


def _stored(key: bytes, db: int, data: bytes, is_new: bool) -> Response:
    headers = {"ETag": f'"{store.tag_of(data)}"'}
    if is_new:
        headers["Location"] = path_of(key, db)
    result: dict[str, Any] = {"key": text_or_base64(key), "created": is_new}
    return Response(dumps(result), 201 if is_new else 200, headers, JSON)


def _accepted(accept: str) -> str:
    """Negotiate the response type among JSON, raw bytes and plain text; JSON is the default."""
    if accept in ("", "*/*", JSON):
        return JSON
    best, best_quality = JSON, 0.0
    for part in accept.split(","):
        name, *parameters = part.replace(" ", "").lower().split(";")
        quality = 1.0
        for parameter in parameters:
            if parameter.startswith("q="):
                try:
                    quality = float(parameter[2:])
                except ValueError:
                    quality = 0.0
        name = {"*/*": JSON, "application/*": JSON, "text/*": "text/plain"}.get(name, name)
        if name in (JSON, RAW, "text/plain") and quality > best_quality:
            best, best_quality = name, quality
    return best
