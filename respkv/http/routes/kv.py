"""`/kv`: keys as resources."""

import uuid
from typing import Any, Final

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from respkv.http.backend import store
from respkv.http.backend.store import ALWAYS, Conditions
from respkv.http.json_values import dumps, taken_from, text_or_base64
from respkv.http.offload import aside
from respkv.http.problems import Problem
from respkv.http.routes.common import (
    JSON,
    TTL_SECONDS_MAX,
    PlainRoute,
    answer,
    bare_answer,
    body,
    content_type,
    json_of,
    nodes_of,
    option,
    options_of,
    path_of,
    problems,
    rest_of_path,
    tags_of,
    ttl_ms_of,
)

router = APIRouter(route_class=PlainRoute, tags=["keys"])

RAW: Final = "application/octet-stream"
MERGE_PATCH: Final = "application/merge-patch+json"
FORMS: Final = ("application/x-www-form-urlencoded", "multipart/form-data")

_KEY: Final = option(
    "key",
    "Any text, slashes included. Bytes that are no UTF-8 are percent-escaped.",
    {"type": "string"},
    "path",
    required=True,
    example="users/7",
)
_TTL: Final = option(
    "ttl",
    "Seconds until the key is removed. Without it a key stays",
    {"type": "number", "exclusiveMinimum": 0, "maximum": TTL_SECONDS_MAX, "multipleOf": 0.001},
)
_IF_MATCH: Final = option(
    "If-Match",
    "Only if the key holds the value with this `ETag`; `*`: only if it is there",
    {"type": "string"},
    "header",
)
_IF_NONE_MATCH: Final = option(
    "If-None-Match",
    "Only if the key does not hold the value with this `ETag`; `*`: only if it is not there",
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
    "a text": {"value": "hello"},
    "a number": {"value": 42},
    "bytes": {"base64": "/wD/"},
}
_TAG: Final = "of this value, for If-Match and If-None-Match"


@router.get(
    "/kv/{key:rest}",
    summary="Read a key",
    responses={
        200: answer("The value", {"value": {"name": "Ada"}}, ETag=_TAG),
        304: bare_answer("It still has the value of If-None-Match", ETag=_TAG),
        **problems(400, 401, 404, 412, 503),
    },
    openapi_extra={"parameters": [_KEY, _IF_NONE_MATCH, _IF_MATCH]},
)
async def read_key(request: Request) -> Response:
    """Return `{"value": ...}`, or the bytes as they are with `Accept: application/octet-stream`.

    A hash, list, set, sorted set or stream comes with its `"type"`. Bytes that are no text come as
    `{"base64": ...}`.
    """
    options_of(request)
    conditions = _conditions(request)
    stored = await store.read(nodes_of(request), rest_of_path(request, "/kv/"))
    if stored is None:
        raise store.missing()
    headers = _headers(stored.tag)
    if conditions is not ALWAYS and not conditions.hold(stored.tag):
        if not Conditions(conditions.match).hold(stored.tag):
            raise Problem(412, "If-Match: the key holds another value by now")
        return Response(status_code=304, headers=headers)
    media_type = _accepted(request.headers.get("accept", ""))
    if media_type != JSON and stored.kind == "string":
        return Response(stored.data, headers=headers, media_type=media_type)
    return Response(b"{%b}" % await stored.members(), headers=headers, media_type=JSON)


router.head("/kv/{key:rest}", include_in_schema=False)(read_key)


@router.put(
    "/kv/{key:rest}",
    summary="Store a key",
    responses={
        200: answer("It was replaced", {"key": "users/7", "created": False}, ETag=_TAG),
        201: answer("It is new", {"key": "users/7", "created": True}, ETag=_TAG),
        **problems(400, 401, 412, 413, 415, 429, 503, 504),
    },
    openapi_extra={
        "parameters": [_KEY, _TTL, _IF_MATCH, _IF_NONE_MATCH],
        "requestBody": body(_VALUE, _VALUES, RAW),
    },
)
async def put_key(request: Request) -> Response:
    """Store a value, whatever the key holds now.

    Send `{"value": ...}` with any JSON. With another Content-Type, or none, the body itself is stored.
    With `If-Match` and the `ETag` that you have read, nobody's change in between gets lost.
    """
    key = rest_of_path(request, "/kv/")
    ttl_ms = ttl_ms_of(options_of(request, "ttl").get("ttl"))
    conditions = _conditions(request)
    data = await _value(request)
    is_new = await store.put(nodes_of(request), key, data, ttl_ms, conditions)
    return _stored(key, data, is_new)


@router.post(
    "/kv/{key:rest}",
    summary="Create a key",
    status_code=201,
    responses={
        201: answer("It is stored", {"key": "users/7", "created": True}, ETag=_TAG),
        **problems(400, 401, 409, 413, 415, 429, 503, 504),
    },
    openapi_extra={"parameters": [_KEY, _TTL], "requestBody": body(_VALUE, _VALUES, RAW)},
)
async def create_key(request: Request) -> Response:
    """Store a value unless the key is there: then the answer is 409."""
    key = rest_of_path(request, "/kv/")
    ttl_ms = ttl_ms_of(options_of(request, "ttl").get("ttl"))
    data = await _value(request)
    if not await store.create(nodes_of(request), key, data, ttl_ms):
        raise Problem(409, "The key is there. PUT replaces it, and PATCH changes it")
    return _stored(key, data, True)


@router.patch(
    "/kv/{key:rest}",
    summary="Change a part of a key",
    responses={
        200: answer("The value after the change", {"value": {"name": "Ada", "age": 36}}, ETag=_TAG),
        **problems(400, 401, 404, 409, 412, 413, 415, 429, 503, 504),
    },
    openapi_extra={
        "parameters": [_KEY, _TTL, _IF_MATCH, _IF_NONE_MATCH],
        "requestBody": body(
            _VALUE["oneOf"][0], {"set one member, remove one": {"value": {"age": 36, "tags": None}}}
        ),
    },
)
async def patch_key(request: Request) -> Response:
    """Merge JSON into what the key holds (RFC 7396): null removes a member, the others stay.

    The time to live stays as well, unless `ttl` is given.
    """
    key = rest_of_path(request, "/kv/")
    ttl_ms = ttl_ms_of(options_of(request, "ttl").get("ttl"))
    conditions = _conditions(request)
    patch = await json_of(request, MERGE_PATCH)
    if not isinstance(patch, dict) or patch.keys() != {"value"}:
        raise Problem(400, 'Send {"value": ...} with what is to change')
    stored = await store.merge(nodes_of(request), key, patch["value"], ttl_ms, conditions)
    return Response(b"{%b}" % await stored.members(), headers=_headers(stored.tag), media_type=JSON)


@router.delete(
    "/kv/{key:rest}",
    summary="Remove a key",
    status_code=204,
    responses={204: bare_answer("It is gone"), **problems(400, 401, 404, 412, 503, 504)},
    openapi_extra={"parameters": [_KEY, _IF_MATCH, _IF_NONE_MATCH]},
)
async def delete_key(request: Request) -> Response:
    """Remove a key of any type."""
    options_of(request)
    key = rest_of_path(request, "/kv/")
    await store.delete(nodes_of(request), key, _conditions(request))
    return Response(status_code=204)


@router.post(
    "/kv",
    summary="Store under a new id",
    status_code=201,
    responses={
        201: answer(
            "It is stored",
            {"key": "0b0c3a5e-6d0b-4a50-9c51-3f6f4f1f5a10", "created": True},
            Location="where it is read",
            ETag=_TAG,
        ),
        **problems(400, 401, 413, 415, 429, 503, 504),
    },
    openapi_extra={"parameters": [_TTL], "requestBody": body(_VALUE, _VALUES, RAW)},
)
async def add_key(request: Request) -> Response:
    """Store a value under an id that nothing else has, and return the id."""
    ttl_ms = ttl_ms_of(options_of(request, "ttl").get("ttl"))
    data = await _value(request)
    key = str(uuid.uuid4()).encode()
    if not await store.create(nodes_of(request), key, data, ttl_ms):
        raise Problem(409, "The new id is taken. Send the request again")
    return _stored(key, data, True)


async def _value(request: Request) -> bytes:
    """Return the bytes that the body asks to store.

    Raises:
        Problem: it is a form, or no JSON where it says so.
    """
    media_type = content_type(request)
    if media_type in FORMS:
        raise Problem(
            415,
            f'A form is not stored. Send {{"value": ...}} with Content-Type: {JSON}, or any bytes '
            f"with Content-Type: {RAW}",
        )
    data = await request.body()
    if not data and not media_type:
        raise Problem(400, f"Nothing was sent. For an empty value send Content-Type: {RAW}")
    return await aside(taken_from, data) if media_type == JSON else data


def _conditions(request: Request) -> Conditions:
    match, none_match = tags_of(request, "If-Match"), tags_of(request, "If-None-Match")
    return Conditions(match, none_match) if match or none_match else ALWAYS


def _headers(tag: str) -> dict[str, str]:
    # A browser must not take what was stored for a page, and no cache an old value for the new one.
    return {
        "ETag": f'"{tag}"',
        "Cache-Control": "no-store",
        "Vary": "Accept",
        "X-Content-Type-Options": "nosniff",
    }


def _stored(key: bytes, data: bytes, is_new: bool) -> Response:
    headers = {"ETag": f'"{store.tag_of(data)}"'}
    if is_new:
        headers["Location"] = path_of(key)
    told: dict[str, Any] = {"key": text_or_base64(key), "created": is_new}
    return Response(dumps(told).encode(), 201 if is_new else 200, headers, JSON)


def _accepted(accept: str) -> str:
    """Return the media type that a client likes best of JSON, bytes and text; JSON if in doubt."""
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
