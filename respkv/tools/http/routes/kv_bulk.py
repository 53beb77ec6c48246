"""Multi-key routes: `GET /kv` lists keys, and `POST /kv:batch` reads and writes them."""

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from fastapi import APIRouter
from redis.exceptions import ResponseError
from starlette.requests import Request
from starlette.responses import Response

from respkv.base.errors import CommandError
from respkv.data.commands.common.glob import matcher
from respkv.tools.http.backend import store
from respkv.tools.http.backend.client import Nodes, not_sent
from respkv.tools.http.backend.key_details import key_sizes
from respkv.tools.http.backend.key_order import in_order
from respkv.tools.http.codec.bodies import ACTIONS, OPERATIONS_MAX, Operation, operations_of_body
from respkv.tools.http.codec.offload import offload
from respkv.tools.http.codec.values import dumps, text_or_base64
from respkv.tools.http.preconditions import ALWAYS, Conditions
from respkv.tools.http.problems import Problem, is_denial, refused
from respkv.tools.http.routes.common import (
    DB_OPTION,
    JSON,
    PlainRoute,
    body,
    database_of,
    json_body,
    json_response,
    option,
    options_of,
    problems,
)

router = APIRouter(route_class=PlainRoute, tags=["keys"])

LIMIT: Final = 100
LIMIT_MAX: Final = 1_000
VISITED: Final = 1_000  # SCAN COUNT when a pattern may filter out most keys
VISITED_MAX: Final = 50_000  # keys scanned per request, even if none of them matches
VALUE_BYTES_MAX: Final = 1 << 20  # of a listed value, by MEMORY USAGE
PAGE_BYTES_MAX: Final = 16 << 20  # of all values of a page

_CURSOR: Final = re.compile(rb"([0-9]{1,5})-([0-9]{1,18})")
_GLOB_SPECIAL: Final = re.compile(rb"([*?\[\]\\])")


@router.get(
    "/kv",
    summary="List keys",
    responses={
        200: json_response(
            "A page of keys; `cursor` is null on the last page",
            {"items": [{"key": "users/7"}, {"key": "users/8"}], "cursor": "0-120"},
        ),
        **problems(400, 401, 403, 503),
    },
    openapi_extra={
        "parameters": [
            option("prefix", "Only keys with this prefix", {"type": "string"}),
            option(
                "match",
                "Only keys that match this glob pattern, as in KEYS: `*` `?` `[a-z]`",
                {"type": "string"},
            ),
            option(
                "limit",
                "Maximum number of keys to return",
                {"type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": LIMIT},
            ),
            option("cursor", "The cursor of the previous page", {"type": "string"}),
            option("values", "1 to include the values", {"type": "integer", "enum": [0, 1]}),
            DB_OPTION,
        ]
    },
)
async def list_keys(request: Request) -> Response:
    """List the keys of the whole cluster, in no particular order.

    Repeat the request with `cursor` until it is null; a page may be short or empty before the end.
    A key that exists throughout the scan is listed at least once, even across leader changes.
    With `values=1`, a key above 1 MiB has `"omitted": "too_large"` instead of its value.
    """
    options = options_of(request, "prefix", "match", "limit", "cursor", "values", "db")
    nodes = database_of(request)
    limit = _number(options, "limit", LIMIT, 1, LIMIT_MAX)
    with_values = _number(options, "values", 0, 0, 1)
    page = partial(_page, nodes, options.get("prefix", b""), options.get("match"))
    start = options.get("cursor", b"")
    keys, cursor = await page(limit, start)
    if with_values:
        sizes = await key_sizes(nodes, keys)
        while (total := sum([at for at in sizes if at <= VALUE_BYTES_MAX])) > PAGE_BYTES_MAX:
            keys, cursor = await page(len(keys) * PAGE_BYTES_MAX // total * 3 // 4, start)
            sizes = await key_sizes(nodes, keys)
        sized = zip(keys, sizes, strict=True)
        found = await in_order([(key, partial(_item, nodes, key, size)) for key, size in sized])
        items = [item for item in found if item]
    else:
        items = [_item_without_value(key) for key in keys]
    shown = b'{"items":[%b],"cursor":%b}' % (b",".join(items), dumps(cursor))
    return Response(shown, headers={"Cache-Control": "no-store"}, media_type=JSON)


async def _page(
    nodes: Nodes, prefix: bytes, match: bytes | None, limit: int, cursor: bytes
) -> tuple[list[bytes], str | None]:
    """Return up to `limit` keys and the next cursor.

    A cursor is that of `Nodes.scan`, as its remainder and quotient by the initial number of
    partitions. It survives leader changes and splits.
    """
    partitions = (await nodes.layout()).initial
    at = 0
    if cursor:
        given = _CURSOR.fullmatch(cursor)
        if given is None or int(given[1]) >= partitions:
            raise Problem(400, "cursor: omit it, or pass the cursor of the previous page")
        at = int(given[2]) * partitions + int(given[1])
    matches = _matcher(match)
    pattern = _GLOB_SPECIAL.sub(rb"\\\1", prefix) + b"*" if prefix else match or b"*"
    found: list[bytes] = []
    visited = 0
    count = limit if pattern == b"*" else VISITED
    while len(found) < limit and visited < VISITED_MAX:
        count = max(count, limit - len(found))
        while True:
            following, keys = await nodes.scan(at, "MATCH", pattern, "COUNT", count)
            keys = [key for key in keys if matches is None or matches(key)]
            if len(keys) <= limit - len(found):
                break
            count = max(count // 4, limit - len(found))  # each position has at most one key
        found += keys
        visited += count
        at = following
        if not at:
            return found, None
    return found, f"{at % partitions}-{at // partitions}"


def _matcher(pattern: bytes | None) -> Callable[[bytes], object] | None:
    if pattern is None:
        return None
    try:
        return matcher(pattern)
    except CommandError as error:
        raise Problem(400, f"match: {error.text.decode(errors='replace')}") from None


def _number(options: dict[str, bytes], name: str, default: int, least: int, most: int) -> int:
    text = options.get(name)
    if text is None:
        return default
    if re.fullmatch(rb"[0-9]{1,9}", text) and least <= int(text) <= most:
        return int(text)
    raise Problem(400, f"{name}: expected a number from {least} to {most}")


def _item_without_value(key: bytes) -> bytes:
    return b'{"key":%b}' % dumps(text_or_base64(key))


async def _item(nodes: Nodes, key: bytes, size: int) -> bytes:
    """Return the JSON list item for a key and its value; empty if the key was deleted."""
    if size > VALUE_BYTES_MAX:
        return dumps({"key": text_or_base64(key), "omitted": "too_large", "memory_bytes": size})
    try:
        stored = await store.read(nodes, key)
    except ResponseError as error:
        if not is_denial(error):
            raise
        return _item_without_value(key)
    if stored is None:
        return b""
    return b'{"key":%b,"etag":"%b",%b}' % (
        dumps(text_or_base64(key)),
        stored.tag.encode(),
        await stored.members(),
    )


_KEY: Final = {"oneOf": [{"type": "string"}, {"type": "object", "required": ["base64"]}]}
_BATCH: Final = {
    "type": "array",
    "maxItems": OPERATIONS_MAX,
    "items": {
        "type": "object",
        "description": f"Exactly one of {', '.join(ACTIONS)} with the key, plus its arguments",
        "properties": {
            **dict.fromkeys(ACTIONS, _KEY),
            "value": {"description": "any JSON, for put, create and patch"},
            "ttl": {"type": "number", "description": "seconds"},
            "if_match": {"type": "string", "description": "the etag that the key must have"},
        },
    },
}


@router.post(
    "/kv:batch",
    summary="Read and write many keys",
    responses={
        200: json_response(
            "One result per operation, each with its own HTTP status",
            [
                {"status": 201, "etag": "356a192b7913b04c54574d18c28d46e6395428ab"},
                {"status": 200, "etag": "356a192b7913b04c54574d18c28d46e6395428ab", "value": 1},
                {"status": 404, "detail": "Key not found"},
            ],
        ),
        **problems(400, 401, 403, 413, 415, 429),
    },
    openapi_extra={
        "parameters": [DB_OPTION],
        "requestBody": body(
            _BATCH,
            {
                "one of each": [
                    {"put": "users/7", "value": {"name": "Ada"}, "ttl": 3600},
                    {"create": "users/8", "value": {"name": "Alan"}},
                    {"get": "users/7"},
                    {"patch": "users/7", "value": {"age": 36}},
                    {"delete": "users/8"},
                ]
            },
        ),
    },
)
async def run_batch(request: Request) -> Response:
    """Run several operations in one request. Each succeeds or fails independently.

    Operations on the same key run in order; those on different keys run concurrently.
    """
    options_of(request, "db")
    operations = await offload(operations_of_body, await json_body(request))
    nodes = database_of(request).batching()
    in_doubt: set[bytes] = set()  # keys with a write whose outcome is unknown

    async def result_of(operation: Operation) -> bytes:
        try:
            if operation[1] in in_doubt:
                raise not_sent()
            return await _run(nodes, operation)
        except ResponseError as error:
            problem = refused(error)
        except Problem as error:
            problem = error
        if problem.status == 504:
            in_doubt.add(operation[1])
        return dumps({"status": problem.status, "detail": problem.detail})

    results = await in_order([(each[1], partial(result_of, each)) for each in operations])
    return Response(b"[%b]" % b",".join(results), media_type=JSON)


async def _run(nodes: Nodes, operation: Operation) -> bytes:
    action, key, data, ttl_ms, match = operation
    conditions = Conditions(match) if match else ALWAYS
    if action == "delete":
        await store.delete(nodes, key, conditions)
        return b'{"status":204}'
    if action in ("get", "patch"):
        if action == "get":
            stored = await store.read(nodes, key)
        else:
            stored = await store.merge(nodes, key, data, ttl_ms, conditions)
        if stored is None:
            raise store.missing()
        return b'{"status":200,"etag":"%b",%b}' % (stored.tag.encode(), await stored.members())
    if action == "put":
        is_new = await store.put(nodes, key, data, ttl_ms, conditions)
    elif not (is_new := await store.create(nodes, key, data, ttl_ms)):
        raise Problem(409, "The key already exists. put replaces it, and patch modifies it")
    return b'{"status":%d,"etag":"%b"}' % (201 if is_new else 200, store.tag_of(data).encode())
