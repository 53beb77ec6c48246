"""`/diagnose`: slow commands, command statistics, clients and large keys of all reachable nodes."""

import asyncio
import time
from collections import Counter, defaultdict
from typing import Any, Final, TypedDict

from fastapi import APIRouter, Request

from respkv.replication.cluster.client_ids import OWN_CLIENT_NAMES, may_have_issued
from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.http.backend.client import NODE_ERRORS, Nodes
from respkv.tools.http.backend.connection import Login
from respkv.tools.http.backend.key_details import Key, key_details
from respkv.tools.http.codec.values import text_or_base64
from respkv.tools.http.overview.activity import application_commands
from respkv.tools.http.overview.model import NodeRow
from respkv.tools.http.problems import Problem, unavailable
from respkv.tools.http.routes.common import nodes_of, problems
from respkv.tools.http.top.tables import Report
from respkv.tools.http.top.view import View

REPLY_TIMEOUT_SECONDS: Final = 3.0  # a slower node is left out
SAMPLE: Final = 200  # keys sampled per node and request
SCANS: Final = 32
SLOW_COMMANDS_MAX: Final = 128  # per node, and in total
KEYS_MAX: Final = 50  # keys returned
VIEW_SECONDS: Final = 60.0  # for which a user's scan and its connections are kept unused
VIEW_CHECK_SECONDS: Final = 1.0

router = APIRouter(prefix="/diagnose", tags=["diagnose"], responses=problems(503))


class CommandRow(TypedDict):
    """Statistics of one command since the nodes started."""

    command: str
    calls: int
    failed: int
    mean_ms: float
    total_ms: float


class SlowCommand(TypedDict):
    """An entry of a node's SLOWLOG. The duration excludes waiting for fsync and replication."""

    node: str
    id: int
    time: int  # Unix seconds
    duration_ms: float
    arguments: list[Key]
    address: str  # empty if the node applied the write of another node's client
    name: str


class SlowLog(TypedDict):
    """Slow commands, newest first, and the IDs of the nodes whose log could not be read."""

    commands: list[SlowCommand]
    missing_nodes: list[str]


class ClientRow(TypedDict):
    """A client connection; `node` is the ID of the node it is connected to."""

    node: str
    id: int
    name: str
    user: str
    address: str
    command: str  # the most recent one
    idle_seconds: int
    age_seconds: int


class KeyRow(TypedDict):
    """A key and its memory usage; a binary key is given as `{"base64": ...}`."""

    db: int
    key: Key
    type: str
    memory_bytes: int


class Sample(TypedDict):
    """The largest keys of a sample. `cursor` continues the scan, and is empty at the end."""

    seen: int
    keys: list[KeyRow]
    cursor: str


@router.get("/top")
async def top(request: Request) -> Report:
    """Return the report of `respkv top`. Repeat the request to get rates and to advance the scan."""
    return await view_of(request).report()


def view_of(request: Request) -> View:
    """Return the user's view. Statistics and eviction ignore the reads of its clients."""
    nodes = nodes_of(request)
    views: dict[Login, View] = request.app.state.views
    if nodes.login not in views:
        views[nodes.login] = View(request.app.state.collector, nodes.topology, nodes.login)
        _close_when_unused(views, nodes)
    return views[nodes.login]


def _close_when_unused(views: dict[Login, View], nodes: Nodes) -> None:
    is_recent = time.monotonic() - views[nodes.login].reported_at < VIEW_SECONDS
    if is_recent and not nodes.pool.is_closed:  # as it is after a logout
        asyncio.get_running_loop().call_later(VIEW_CHECK_SECONDS, _close_when_unused, views, nodes)
    else:
        views.pop(nodes.login).close()


@router.get("/slowlog")
async def slowlog(request: Request) -> SlowLog:
    """Return the newest 128 entries of the nodes' SLOWLOG."""
    logs = await _ask_all(request, "SLOWLOG", "GET", SLOW_COMMANDS_MAX)
    rows = [
        SlowCommand(
            node=node["id"],
            id=number,
            time=logged,
            duration_ms=usec / 1000,
            arguments=[text_or_base64(argument) for argument in argv],
            address="" if address == b"?:0" else address.decode(errors="replace"),
            name=name.decode(errors="replace"),
        )
        for node, entries in logs
        for number, logged, usec, argv, address, name, *_ in entries
    ]
    rows.sort(key=lambda row: -row["time"])
    answered = {node["id"] for node, _ in logs}
    members = (await request.app.state.collector.latest())["nodes"]
    return SlowLog(
        commands=rows[:SLOW_COMMANDS_MAX],
        missing_nodes=[node["id"] for node in members if node["id"] not in answered],
    )


@router.get("/commands")
async def commands(request: Request) -> list[CommandRow]:
    """Return per-command statistics summed over all nodes, highest mean latency first."""
    sums: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for _, info in await _ask_all(request, "INFO", "commandstats", "activity"):
        for command, counts in application_commands(parse_info(info.decode())).items():
            sums[command].update(counts)
    rows = [
        CommandRow(
            command=command.replace("|", " ").upper(),
            calls=counts["calls"] + counts["rejected_calls"],
            failed=counts["failed_calls"] + counts["rejected_calls"],
            mean_ms=counts["usec"] / counts["calls"] / 1000,
            total_ms=counts["usec"] / 1000,
        )
        for command, counts in sums.items()
        if counts["calls"]
    ]
    return sorted(rows, key=lambda row: -row["mean_ms"])


@router.get("/clients")
async def clients(request: Request) -> list[ClientRow]:
    """List client connections by node, oldest first. Those of `respkv http` are left out."""
    rows = []
    for node, listed in await _ask_all(request, "CLIENT", "LIST"):
        for line in listed.decode(errors="replace").splitlines():
            fields = dict(field.partition("=")[::2] for field in line.split(" "))
            if fields["name"].encode() not in OWN_CLIENT_NAMES and may_have_issued(
                int(fields["id"]), node["id"]
            ):
                rows.append(
                    ClientRow(
                        node=node["id"],
                        id=int(fields["id"]),
                        name=fields["name"],
                        user=fields["user"],
                        address=fields["addr"],
                        command=fields["cmd"].replace("|", " ").upper(),
                        idle_seconds=int(fields["idle"]),
                        age_seconds=int(fields["age"]),
                    )
                )
    return sorted(rows, key=lambda row: (row["node"], row["id"]))


@router.delete("/clients/{node}/{client}")
async def close_client(request: Request, node: str, client: int) -> dict[str, int]:
    """Close a client connection, given the node ID and the client ID."""
    for row in await _nodes_up(request):
        if row["id"] == node:
            if not 0 < client < 1 << 63:
                raise Problem(404, "No client has this ID; GET /diagnose/clients lists them")
            try:
                closed = await nodes_of(request).ask_node(
                    row["host"], row["port"], "CLIENT", "KILL", "ID", client
                )
            except NODE_ERRORS as error:
                raise unavailable(str(error)) from None
            if closed:
                return {"closed": closed}
            raise Problem(404, "The client has already disconnected")
    raise Problem(404, "No reachable node has this ID; GET /overview lists the nodes")


@router.get("/keys")
async def keys(request: Request, cursor: str = "") -> Sample:
    """Sample about 200 keys per node and database, and return the largest. Pass `cursor` to continue."""
    nodes = {row["id"]: row for row in await _nodes_up(request) if row["leads"]}
    if not nodes:
        raise unavailable("No partition has a reachable leader")
    begins = dict(part.rpartition(":")[::2] for part in cursor.split(",") if part)
    if not all(at.isascii() and at.isdecimal() and len(at) < 20 for at in begins.values()):
        raise Problem(400, "cursor: omit it, or pass the cursor of the previous response")
    infos = [parse_info(info.decode()) for _, info in await _ask_all(request, "INFO", "keyspace")]
    databases = {0, *[int(name[2:]) for info in infos for name in info if name[2:].isdigit()]}
    found = await asyncio.gather(
        *(
            _largest(request, node, db, begins.get(f"{node_id}/{db}", "0"))
            for node_id, node in nodes.items()
            for db in databases
            if f"{node_id}/{db}" in begins or not begins
        )
    )
    rows = sorted((row for _, some in found for row in some), key=lambda row: -row["memory_bytes"])
    following = ",".join(begin for begin, _ in found if begin)
    return Sample(seen=len(rows), keys=rows[:KEYS_MAX], cursor=following)


async def _largest(
    request: Request, node: NodeRow, db: int, begin: str
) -> tuple[str, list[KeyRow]]:
    """Sample one node's keys; return the next cursor (empty at the end) and their sizes."""
    names: list[bytes] = []
    client, address = view_of(request).client_of(db), (node["host"], node["port"])
    for _ in range(SCANS):  # each SCAN stops at the end of a partition
        try:
            reply = await client.try_node(
                REPLY_TIMEOUT_SECONDS, *address, "SCAN", begin, "COUNT", SAMPLE
            )
        except Problem as problem:
            if db and problem.status == 403:  # the user may not SELECT
                return "", []
            raise
        if reply is None:
            raise unavailable(f"{node['host']}:{node['port']} did not answer SCAN")
        begin = reply[0].decode()
        names += reply[1]
        if begin == "0" or len(names) >= SAMPLE:
            break
    rows = [
        KeyRow(db=db, key=row["key"], type=row["type"], memory_bytes=row["memory_bytes"])
        for row in await key_details(client, names)
        if row["type"] and row["memory_bytes"]  # otherwise just deleted, or not this user's
    ]
    return "" if begin == "0" else f"{node['id']}/{db}:{begin}", rows


async def _nodes_up(request: Request) -> list[NodeRow]:
    overview = await request.app.state.collector.latest()
    return [row for row in overview["nodes"] if row["up"]]


async def _ask(request: Request, node: NodeRow, *argv: bytes | str | int) -> Any:
    """Return a node's reply, or None on an error or timeout."""
    nodes = nodes_of(request)
    return await nodes.try_node(REPLY_TIMEOUT_SECONDS, node["host"], node["port"], *argv)


async def _ask_all(request: Request, *argv: bytes | str | int) -> list[tuple[NodeRow, Any]]:
    """Return the replies of all reachable nodes.

    Raises:
        Problem: no node replied.
    """
    rows = await _nodes_up(request)
    replies = await asyncio.gather(*(_ask(request, row, *argv) for row in rows))
    answered = [(row, reply) for row, reply in zip(rows, replies, strict=True) if reply is not None]
    if not answered:
        raise unavailable(f"No node answered {argv[0]!s}" if rows else "No node is reachable")
    return answered
