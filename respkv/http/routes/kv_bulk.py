"""Many keys at once: `GET /kv` lists them, `POST /kv:batch` reads and writes them."""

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
from respkv.http.json_values import dumps, from_base64, taken, text_or_base64
from respkv.http.problems import Problem, refused
from respkv.http.routes.common import (
    JSON,
    PlainRoute,
    answer,
    body,
    json_of,
    nodes_of,
    option,
    options_of,
    problems,
    ttl_ms_of,
)

router = APIRouter(route_class=PlainRoute, tags=["keys"])

LIMIT: Final = 100
LIMIT_MAX: Final = 1_000
VISITED: Final = 1_000  # keys in one step, of which a pattern may leave few
VISITED_MAX: Final = 50_000  # in one answer, which then may have no keys and goes on
OPERATIONS_MAX: Final = 1_000

_CURSOR: Final = re.compile(rb"([0-9]{1,5})-([0-9]{1,12})")
_GLOB_SPECIAL: Final = re.compile(rb"([*?\[\]\\])")
_VERBS: Final = ("get", "put", "create", "patch", "delete")


@router.get(
    "/kv",
    summary="List keys",
    responses={
        200: answer(
            "Some keys, and where to go on: `cursor` is null at the end",
            {"items": [{"key": "users/7"}, {"key": "users/8"}], "cursor": "0-120"},
        ),
        **problems(400, 401, 503),
    },
    openapi_extra={
        "parameters": [
            option("prefix", "Only keys that begin with this text", {"type": "string"}),
            option(
                "match",
                "Only keys that match this pattern, as for KEYS: `*` `?` `[a-z]`",
                {"type": "string"},
            ),
            option(
                "limit",
                "So many keys at most",
                {"type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": LIMIT},
            ),
            option("cursor", "What the answer before returned", {"type": "string"}),
            option("values", "1: with their values", {"type": "integer", "enum": [0, 1]}),
        ]
    },
)
async def list_keys(request: Request) -> Response:
    """List the keys of the whole cluster, in no order.

    Go on with `cursor` until it is null; an answer may hold few keys, or none, before that. A key that
    is there from the first answer to the last is listed at least once, also when leaders change.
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
    """Return up to `limit` keys, and where to go on.

    A cursor is a partition and the positions still to visit there (see `Keyspace.scan`), which are
    the same whoever leads it.
    """
    partitions = await nodes.partitions()
    partition, position = 0, 0
    if cursor:
        given = _CURSOR.fullmatch(cursor)
        if given is None or int(given[1]) >= partitions:
            raise Problem(400, "cursor: send what the answer before returned, or leave it out")
        partition, position = int(given[1]), int(given[2])
    matches = _matcher(match)
    pattern = _GLOB_SPECIAL.sub(rb"\\\1", prefix) + b"*" if prefix else match or b"*"
    found: list[bytes] = []
    visited = 0
    count = limit if pattern == b"*" else VISITED
    while partition < partitions and len(found) < limit and visited < VISITED_MAX:
        count = max(count, limit - len(found))
        while True:
            then, keys = await nodes.scan(partition, position, "MATCH", pattern, "COUNT", count)
            keys = [key for key in keys if matches is None or matches(key)]
            if len(keys) <= limit - len(found):
                break
            count = max(count // 4, limit - len(found))  # as many positions never have more keys
        found += keys
        visited += count
        partition, position = (partition, then) if then else (partition + 1, 0)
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
    raise Problem(400, f"{name}: write a number from {least} to {most}")


async def _item(nodes: Nodes, key: bytes) -> bytes:
    """Return a key as it is listed with its value, nothing if it has gone."""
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
        "description": f"one of {', '.join(_VERBS)} with a key, and what it needs",
        "properties": {
            **dict.fromkeys(_VERBS, _KEY),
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
        200: answer(
            "A result for each, with the status that it would have alone",
            [
                {"status": 201, "etag": "356a192b7913b04c54574d18c28d46e6395428ab"},
                {"status": 200, "etag": "356a192b7913b04c54574d18c28d46e6395428ab", "value": 1},
                {"status": 404, "detail": "There is no such key"},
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
    """Do many things in one request. Each succeeds or fails by itself.

    Those on one key are done in the order in which they stand; others at the same time.
    """
    options_of(request)
    operations = await json_of(request)
    if not isinstance(operations, list):
        raise Problem(400, 'Send an array, such as [{"get": "a"}, {"put": "b", "value": 1}]')
    if len(operations) > OPERATIONS_MAX:
        raise Problem(400, f"Send {OPERATIONS_MAX} operations at most, and the rest in others")
    nodes = nodes_of(request)
    # All are read before the first is done, so that a mistake in the last stops a batch, not half of it.
    prepared = [_prepared(nodes, number, each) for number, each in enumerate(operations)]
    results = await in_order([(key, _settled(run)) for key, run in prepared])
    return Response(b"[%b]" % b",".join(results), media_type=JSON)


def _prepared(
    nodes: Nodes, number: int, operation: Any
) -> tuple[bytes, Callable[[], Awaitable[bytes]]]:
    """Return the key of an operation, and what does it.

    Raises:
        Problem: it is not complete.
    """
    try:
        return _operation(nodes, operation)
    except Problem as problem:
        raise Problem(problem.status, f"Operation {number}: {problem.detail}") from None
    except ValueError as error:
        raise Problem(400, f"Operation {number}: {error}") from None


def _operation(nodes: Nodes, operation: Any) -> tuple[bytes, Callable[[], Awaitable[bytes]]]:
    verbs = [verb for verb in _VERBS if isinstance(operation, dict) and verb in operation]
    if len(verbs) != 1:
        raise Problem(400, f"write an object with one of {', '.join(_VERBS)} and its key")
    verb = verbs[0]
    rest = dict(operation)
    key = _key(rest.pop(verb))
    ttl = rest.pop("ttl", None) if verb in ("put", "create", "patch") else None
    ttl_ms = ttl_ms_of(None if ttl is None else str(ttl))
    match = rest.pop("if_match", "") if verb in ("put", "patch", "delete") else ""
    if not isinstance(match, str) or not (match == "*" or match.isalnum() or match == ""):
        raise Problem(400, "if_match: write an etag as it was returned, or *")
    conditions = Conditions(match) if match else ALWAYS
    if rest if verb in ("get", "delete") else verb == "patch" and rest.keys() != {"value"}:
        raise Problem(400, f"{verb} does not go with {', '.join(sorted(rest)) or 'no value'}")
    if verb in ("put", "create"):
        data = taken(rest)

    async def run() -> bytes:
        if verb == "get":
            stored = await store.read(nodes, key)
            if stored is None:
                raise store.missing()
            return b'{"status":200,"etag":"%b",%b}' % (stored.tag.encode(), await stored.members())
        if verb == "delete":
            await store.delete(nodes, key, conditions)
            return b'{"status":204}'
        if verb == "patch":
            stored = await store.merge(nodes, key, rest["value"], ttl_ms, conditions)
            return b'{"status":200,"etag":"%b",%b}' % (stored.tag.encode(), await stored.members())
        if verb == "put":
            is_new = await store.put(nodes, key, data, ttl_ms, conditions)
        elif await store.create(nodes, key, data, ttl_ms):
            is_new = True
        else:
            raise Problem(409, "The key is there. put replaces it, and patch changes it")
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
    raise Problem(400, 'write the key as a text, or {"base64": "..."} for bytes')


def _settled(run: Callable[[], Awaitable[bytes]]) -> Callable[[], Awaitable[bytes]]:
    """Return what does the same, and returns a problem as a result."""

    async def settled() -> bytes:
        try:
            return await run()
        except ResponseError as error:
            problem = refused(error)
        except Problem as error:
            problem = error
        return dumps({"status": problem.status, "detail": problem.detail}).encode()

    return settled
