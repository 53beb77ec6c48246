"""What the whole looks like now: one snapshot a second, however many ask for it.

`GET /overview` returns it as JSON, and `GET /events` sends it each second.
"""

import asyncio
import json
import time
from collections.abc import AsyncIterator
from typing import Any

from fastapi import APIRouter, Request
from fastapi.responses import StreamingResponse
from typing_extensions import TypedDict  # pydantic reads that of `typing` from Python 3.12 on

router = APIRouter(tags=["cluster"])


class NodeRow(TypedDict):
    """One node. Of one that is not reached only id, host, port and `up` are known."""

    id: str
    host: str
    port: int
    up: bool
    leads: int  # partitions
    copies: int  # of partitions
    keys: int
    memory_bytes: int
    log_bytes: int
    clients: int
    calls_per_second: float
    uptime_seconds: int
    version: str


class FollowerRow(TypedDict):
    """A copy that does not lead."""

    id: str
    up: bool
    lag_entries: int | None


class PartitionRow(TypedDict):
    """One partition; `leader` is a node's id."""

    partition: int
    slots: list[tuple[int, int]]  # first and last
    leader: str | None
    term: int
    followers: list[FollowerRow]


class Event(TypedDict):
    """Something that has changed; `kind` is "node", "leader" or "state"."""

    time: float  # Unix seconds
    kind: str
    text: str


class Overview(TypedDict):
    """The answer to: is it fine, is the data safe, is it fast?"""

    time: float
    state: str  # "ok", "degraded" (see `problems`) or "down" (a partition has no leader)
    reason: str
    problems: list[str]  # of single nodes: no answer, alarms, broken links
    failures_tolerated: int | None  # more nodes that may fail; None if no node reports it
    is_cluster: bool
    can_grow: bool  # other nodes can join: see `/cluster/nodes`
    is_dev: bool  # its nodes may be killed for a look: see `/dev`
    keys: int
    clients: int
    memory_bytes: int
    reads_per_second: float
    writes_per_second: float
    read_ms: float  # mean time from its arrival at a node to the answer, 0 if there was none
    write_ms: float
    nodes: list[NodeRow]
    partitions: list[PartitionRow]
    events: list[Event]  # the latest 100, newest last


@router.get("/overview")
async def overview(request: Request) -> Overview:
    """What the whole looks like now. Rates are those since somebody asked before."""
    latest: Overview = await request.app.state.collector.latest()
    return latest


@router.get(
    "/events",
    response_class=StreamingResponse,
    responses={200: {"content": {"text/event-stream": {}}, "description": "An overview a second"}},
)
async def events(request: Request) -> StreamingResponse:
    """The overview again and again, once a second, as server-sent events."""
    return StreamingResponse(
        _overviews(request.app.state.collector),
        media_type="text/event-stream",
        headers={"Cache-Control": "no-store", "X-Accel-Buffering": "no"},
    )


async def _overviews(collector: Any) -> AsyncIterator[str]:
    sent = 0.0
    while True:
        latest: Overview = await collector.latest()
        if latest["time"] != sent:
            sent = latest["time"]
            yield f"data: {json.dumps(latest, separators=(',', ':'))}\n\n"
        await asyncio.sleep(max(0.01, collector.due - time.monotonic()))
