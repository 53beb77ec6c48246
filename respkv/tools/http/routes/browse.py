"""`/browse`: lists keys like folders and files, in requests of bounded cost."""

import re
import time
from typing import Annotated, Final, TypedDict

from fastapi import APIRouter, Body, Query, Request
from redis.exceptions import ResponseError

from respkv.data.commands.common.scan_cursor import cursor_after, decode_cursor
from respkv.tools.http.backend import store
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.backend.key_details import Key, KeyDetails, key_details
from respkv.tools.http.codec.values import from_base64, text_or_base64
from respkv.tools.http.overview.model import Overview
from respkv.tools.http.problems import Problem, unavailable
from respkv.tools.http.routes.common import DB_OPTION, database_of, options_of, problems
from respkv.tools.http.routes.diagnose import view_of

SEPARATOR: Final = b":"
SCAN_COUNT: Final = 2000  # small enough that other clients hardly wait
# A request stops scanning when it reaches a limit. The first page is small, so that it shows at once.
FIRST_ROWS_ENOUGH: Final = 1000
ROWS_ENOUGH: Final = 20_000
SCAN_SECONDS: Final = 0.3
DETAILS_MAX: Final = 200  # keys per request
TAGGED_BYTES_MAX: Final = 4 << 20  # per request; an ETag takes a read of the whole value
_GLOB_CHARACTER: Final = re.compile(rb"[\\*?\[\]]")

router = APIRouter(prefix="/browse", tags=["diagnose"], responses=problems(400, 401, 403, 503))


class Group(TypedDict):
    """The keys of this page that start with `prefix`: how many there are, and one of them."""

    prefix: Key
    count: int
    example: Key


class Listing(TypedDict):
    """One page of a scan. A group can appear on several pages; its counts add up."""

    groups: list[Group]
    keys: list[Key]
    examined: int  # approximately, including the keys that did not match
    skipped_partitions: list[int]  # they have no leader
    cursor: str  # continues the scan; empty at the end


@router.get("", openapi_extra={"parameters": [DB_OPTION]})
async def browse(
    request: Request,
    prefix: str = "",
    match: str = "",
    cursor: Annotated[str, Query(pattern="^[0-9]{0,18}$")] = "",
) -> Listing:
    """List the keys under `prefix`, grouped by their next `:`.

    With `match`, list the keys whose remainder matches that glob pattern, without grouping.
    """
    options = options_of(request, "prefix", "match", "cursor", "db")  # keys need not be UTF-8
    start = options.get("prefix", b"")
    pattern = _GLOB_CHARACTER.sub(rb"\\\g<0>", start) + (options.get("match") or b"*")
    nodes = _observer_of(request)
    leaderless = _leaderless(await request.app.state.collector.latest())
    layout, at = await nodes.layout(), int(cursor or 0)
    groups: dict[bytes, list[bytes]] = {}
    keys: list[bytes] = []
    examined, skipped = 0, []
    enough = ROWS_ENOUGH if at else FIRST_ROWS_ENOUGH
    deadline = time.monotonic() + SCAN_SECONDS
    while True:
        partition = nodes.topology.partition_of(decode_cursor(at, layout.initial).slots.start)
        found: list[bytes] = []
        if partition in leaderless:
            skipped.append(partition)
            at = cursor_after(partition, nodes.topology.layout)
        else:
            at, found = await nodes.scan(at, "MATCH", pattern, "COUNT", SCAN_COUNT)
        examined += SCAN_COUNT if decode_cursor(at, layout.initial).position else len(found)
        for key in found:
            if not match and (end := key.find(SEPARATOR, len(start)) + 1):
                groups.setdefault(key[:end], []).append(key)
            else:
                keys.append(key)
        if not at or len(groups) + len(keys) >= enough or time.monotonic() >= deadline:
            break
    return Listing(
        groups=[
            Group(prefix=text_or_base64(name), count=len(some), example=text_or_base64(some[0]))
            for name, some in groups.items()
        ],
        keys=[text_or_base64(key) for key in keys],
        examined=examined,
        skipped_partitions=skipped,
        cursor=str(at or ""),
    )


def _observer_of(request: Request) -> Nodes:
    return view_of(request).client_of(database_of(request).db)


def _leaderless(overview: Overview) -> set[int]:
    """Return the partitions to skip.

    Raises:
        Problem: no partition has a leader.
    """
    if not any([node["up"] for node in overview["nodes"]]):
        return set()  # the nodes may be slow, or deny INFO: let the scan find out
    found = {row["partition"] for row in overview["partitions"] if row["leader"] is None}
    if len(found) == len(overview["partitions"]):
        raise unavailable("No partition has a reachable leader")
    # With all nodes up, the overview has caught a split or a brief election.
    return set() if all([node["up"] for node in overview["nodes"]]) else found


@router.post("/details", openapi_extra={"parameters": [DB_OPTION]})
async def details(
    request: Request, keys: Annotated[list[Key], Body(max_length=DETAILS_MAX)], etags: bool = False
) -> list[KeyDetails]:
    """Return the type, TTL and memory usage of each key. A binary key is `{"base64": ...}`.

    `etags` adds the ETag of each value, as far as the values fit in 4 MiB of memory.
    """
    try:
        names = [
            key.encode() if isinstance(key, str) else from_base64(key["base64"]) for key in keys
        ]
    except KeyError, ValueError:
        raise Problem(400, 'Each key must be a Unicode string or {"base64": "..."}') from None
    nodes, room = _observer_of(request), TAGGED_BYTES_MAX
    found = await key_details(nodes, names)
    for name, each in zip(names, found, strict=True) if etags else ():
        each["etag"] = None
        if (size := each["memory_bytes"]) and size <= room:
            room -= size
            each["etag"] = await _etag(nodes, name)
    return found


async def _etag(nodes: Nodes, key: bytes) -> str | None:
    try:
        stored = await store.read(nodes, key)
    except ResponseError:
        return None  # the user may not read all of it, or the node refuses the reply's size
    return stored.tag if stored else None
