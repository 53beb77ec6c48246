"""Multi-key routes: `GET /kv` lists keys, and `POST /kv:batch` reads and writes them."""

import json
import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

from fastapi import APIRouter
from redis.exceptions import ResponseError
from starlette.requests import Request
from starlette.responses import Response

from respkv.commands.common.glob import matcher
from respkv.errors import CommandError
from respkv.http.backend import store
from respkv.http.backend.client import Nodes
from respkv.http.backend.key_order import in_order
from respkv.http.backend.store import ALWAYS, Conditions
from respkv.http.json_values import dumps, from_base64, text_or_base64, value_of_object
from respkv.http.problems import Problem, refused
from respkv.http.routes.common import (
    JSON,
    PlainRoute,
    body,
    json_of,
    json_response,
    nodes_of,
    option,
    options_of,
    problems,
    ttl_ms_of,
)

router = APIRouter(route_class=PlainRoute, tags=["keys"])

LIMIT: Final = 100
LIMIT_MAX: Final = 1_000
VISITED: Final = 1_000  # SCAN COUNT when a pattern may filter out most keys
VISITED_MAX: Final = 50_000  # keys scanned per request, even if none of them matches
OPERATIONS_MAX: Final = 1_000

_CURSOR: Final = re.compile(rb"([0-9]{1,5})-([0-9]{1,12})")
_GLOB_SPECIAL: Final = re.compile(rb"([*?\[\]\\])")
_ACTIONS: Final = ("get", "put", "create", "patch", "delete")


@router.get(
    "/kv",
    summary="List keys",
    responses={
        200: json_response(
            "A page of keys; `cursor` is null on the last page",
            {"items": [{"key": "users/7"}, {"key": "users/8"}], "cursor": "0-120"},
        ),
        **problems(400, 401, 503),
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
        ]
    },
)
async def list_keys(request: Request) -> Response:
    """List the keys of the whole cluster, in no particular order.

    Repeat the request with `cursor` until it is null; a page may be short or empty before the end.
    A key that exists throughout the scan is listed at least once, even across leader changes.
    """
    options = options_of(request, "prefix", "match", "limit", "cursor", "values")
    nodes = nodes_of(request)
    limit = _number(options, "limit", LIMIT, 1, LIMIT_MAX)
    with_values = _number(options, "values", 0, 0, 1)
    keys, cursor = await _page(
        nodes, options.get("prefix", b""), options.get("match"), limit, options.get("cursor", b"")
    )
    if with_values:
        found = await in_order([(key, partial(_item, nodes, key)) for key in keys])
        items = [item for item in found if item]
    else:
        items = [b'{"key":%b}' % dumps(text_or_base64(key)).encode() for key in keys]
    shown = b'{"items":[%b],"cursor":%b}' % (b",".join(items), json.dumps(cursor).encode())
    return Response(shown, headers={"Cache-Control": "no-store"}, media_type=JSON)


async def _page(
    nodes: Nodes, prefix: bytes, match: bytes | None, limit: int, cursor: bytes
) -> tuple[list[bytes], str | None]:
    """Return up to `limit` keys and the next cursor.

    A cursor is a partition and the number of positions left to visit (see `Keyspace.scan`).
    Positions are equal on all replicas, so a cursor survives a leader change.
    """
    partitions = await nodes.partitions()
    partition, position = 0, 0
    if cursor:
        given = _CURSOR.fullmatch(cursor)
        if given is None or int(given[1]) >= partitions:
            raise Problem(400, "cursor: omit it, or pass the cursor of the previous page")
        partition, position = int(given[1]), int(given[2])
    matches = _matcher(match)
    pattern = _GLOB_SPECIAL.sub(rb"\\\1", prefix) + b"*" if prefix else match or b"*"
    found: list[bytes] = []
    visited = 0
    count = limit if pattern == b"*" else VISITED
    while partition < partitions and len(found) < limit and visited < VISITED_MAX:
        count = max(count, limit - len(found))
        while True:
            next_position, keys = await nodes.scan(
                partition, position, "MATCH", pattern, "COUNT", count
            )
            keys = [key for key in keys if matches is None or matches(key)]
            if len(keys) <= limit - len(found):
                break
            count = max(count // 4, limit - len(found))  # each position has at most one key
        found += keys
        visited += count
        partition, position = (partition, next_position) if next_position else (partition + 1, 0)
    if partition == partitions:
        return found, None
    return found, f"{partition}-{position}"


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


async def _item(nodes: Nodes, key: bytes) -> bytes:
    """Return the JSON list item for a key and its value; empty if the key was deleted."""
    stored = await store.read(nodes, key)
    if stored is None:
        return b""
    return b'{"key":%b,"etag":"%b",%b}' % (
        dumps(text_or_base64(key)).encode(),
        stored.tag.encode(),
        await stored.members(),
    )


_KEY: Final = {"oneOf": [{"type": "string"}, {"type": "object", "required": ["base64"]}]}
_BATCH: Final = {
    "type": "array",
    "maxItems": OPERATIONS_MAX,
    "items": {
        "type": "object",
        "description": f"Exactly one of {', '.join(_ACTIONS)} with the key, plus its arguments",
        "properties": {
            **dict.fromkeys(_ACTIONS, _KEY),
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
        **problems(400, 401, 413, 415, 429),
    },
    openapi_extra={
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
        )
    },
)
async def run_batch(request: Request) -> Response:
    """Run several operations in one request. Each succeeds or fails independently.

    Operations on the same key run in order; those on different keys run concurrently.
    """
    options_of(request)
    operations = await json_of(request)
    if not isinstance(operations, list):
        raise Problem(400, 'Send an array, such as [{"get": "a"}, {"put": "b", "value": 1}]')
    if len(operations) > OPERATIONS_MAX:
        raise Problem(400, f"A batch can have at most {OPERATIONS_MAX} operations; split it up")
    nodes = nodes_of(request)
    # Validate all operations first, so that a malformed one rejects the whole batch.
    prepared = [_prepared(nodes, number, each) for number, each in enumerate(operations)]
    results = await in_order([(key, _settled(run)) for key, run in prepared])
    return Response(b"[%b]" % b",".join(results), media_type=JSON)


def _prepared(
    nodes: Nodes, number: int, operation: Any
) -> tuple[bytes, Callable[[], Awaitable[bytes]]]:
    """Validate an operation; return its key and a function that runs it.

    Raises:
        Problem: the operation is malformed.
    """
    try:
        return _operation(nodes, operation)
    except Problem as problem:
        raise Problem(problem.status, f"Operation {number}: {problem.detail}") from None
    except ValueError as error:
        raise Problem(400, f"Operation {number}: {error}") from None


def _operation(nodes: Nodes, operation: Any) -> tuple[bytes, Callable[[], Awaitable[bytes]]]:
    actions = [action for action in _ACTIONS if isinstance(operation, dict) and action in operation]
    if len(actions) != 1:
        raise Problem(400, f"expected an object with exactly one of {', '.join(_ACTIONS)}")
    action = actions[0]
    rest = dict(operation)
    key = _key(rest.pop(action))
    ttl = rest.pop("ttl", None) if action in ("put", "create", "patch") else None
    ttl_ms = ttl_ms_of(None if ttl is None else str(ttl))
    match = rest.pop("if_match", "") if action in ("put", "patch", "delete") else ""
    if not isinstance(match, str) or not (match == "*" or match.isalnum() or match == ""):
        raise Problem(400, "if_match: expected an etag from an earlier response, or *")
    conditions = Conditions(match) if match else ALWAYS
    if rest if action in ("get", "delete") else action == "patch" and rest.keys() != {"value"}:
        raise Problem(
            400, f"invalid {action} operation: {', '.join(sorted(rest)) or 'no value'} given"
        )
    if action in ("put", "create"):
        data = value_of_object(rest)

    async def run() -> bytes:
        if action == "get":
            stored = await store.read(nodes, key)
            if stored is None:
                raise store.missing()
            return b'{"status":200,"etag":"%b",%b}' % (stored.tag.encode(), await stored.members())
        if action == "delete":
            await store.delete(nodes, key, conditions)
            return b'{"status":204}'
        if action == "patch":
            stored = await store.merge(nodes, key, rest["value"], ttl_ms, conditions)
            return b'{"status":200,"etag":"%b",%b}' % (stored.tag.encode(), await stored.members())
        if action == "put":
            is_new = await store.put(nodes, key, data, ttl_ms, conditions)
        elif await store.create(nodes, key, data, ttl_ms):
            is_new = True
        else:
            raise Problem(409, "The key already exists. put replaces it, and patch modifies it")
        status = 201 if is_new else 200
        return b'{"status":%d,"etag":"%b"}' % (status, store.tag_of(data).encode())

    return key, run


def _key(given: Any) -> bytes:
    if isinstance(given, dict) and given.keys() == {"base64"}:
        return from_base64(given["base64"])
    if isinstance(given, str):
        try:
            return given.encode()
        except UnicodeEncodeError:
            pass
    raise Problem(400, 'the key must be a string, or {"base64": "..."} for bytes')


def _settled(run: Callable[[], Awaitable[bytes]]) -> Callable[[], Awaitable[bytes]]:
    """Wrap an operation so that it returns its error as a result instead of raising it."""

    async def settled() -> bytes:
        try:
            return await run()
        except ResponseError as error:
            problem = refused(error)
        except Problem as error:
            problem = error
        return dumps({"status": problem.status, "detail": problem.detail}).encode()

    return settled
