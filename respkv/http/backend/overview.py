"""The cluster overview: its data model and routes.

`GET /overview` returns it as JSON, and `GET /events` streams it once a second.
"""

import asyncio
import json
import time
from collections.abc import AsyncIterator
from typing import Any

from fastapi import APIRouter, Request
from fastapi.responses import StreamingResponse
from typing_extensions import TypedDict  # pydantic needs this one before Python 3.12

router = APIRouter(tags=["cluster"])


class NodeRow(TypedDict):
    """A node. For an unreachable node, only `id`, `host`, `port` and `up` are meaningful."""

    id: str
    host: str
    port: int
    up: bool
    leads: int  # partitions led
    copies: int  # replicas hosted
    keys: int
    memory_bytes: int
    log_bytes: int
    clients: int
    calls_per_second: float
    uptime_seconds: int
    version: str


class FollowerRow(TypedDict):
    """A follower replica; `lag_entries` is the number of log entries it is behind the leader."""

    id: str
    up: bool
    lag_entries: int | None


class PartitionRow(TypedDict):
    """A partition; `leader` is a node ID, or null if the partition has no leader."""

    partition: int
    slots: list[tuple[int, int]]  # first and last
    leader: str | None
    term: int
    followers: list[FollowerRow]


class Event(TypedDict):
    """A change in the cluster; `kind` is "node", "leader" or "state"."""

    time: float  # Unix seconds
    kind: str
    text: str


class Backup(TypedDict):
    """How current the backups are. An age is null if there was no such event."""

    age_seconds: float | None  # of the newest moment that any backup can restore
    follow_age_seconds: float | None  # the same, for `respkv backup follow` alone
    gap_age_seconds: float | None  # since `respkv backup follow` last found a gap
    is_follow_behind: bool  # by more than a minute
    kept_bytes: int  # the most log that any node keeps for a backup that is behind


class Overview(TypedDict):
    """Cluster health, throughput, latency, nodes, partitions and recent events."""

    time: float
    state: str  # "ok", "degraded" (see `problems`) or "down" (a partition has no leader)
    reason: str
    problems: list[str]  # per node: unreachable, alarms, broken links
    failures_tolerated: int | None  # additional node failures; None if not reported
    backup: Backup
    is_cluster: bool
    can_grow: bool  # other nodes can join: see `/cluster/nodes`
    is_dev: bool  # a dev-cluster, whose nodes can be killed: see `/dev`
    keys: int
    clients: int
    memory_bytes: int
    reads_per_second: float
    writes_per_second: float
    read_ms: float  # mean time from arrival at a node to the reply; 0 without reads
    write_ms: float
    nodes: list[NodeRow]
    partitions: list[PartitionRow]
    events: list[Event]  # the latest 100, newest last


@router.get("/overview")
async def overview(request: Request) -> Overview:
    """Return the current cluster overview. Rates are averaged since the previous poll."""
    latest: Overview = await request.app.state.collector.latest()
    return latest


@router.get(
    "/events",
    response_class=StreamingResponse,
    responses={200: {"content": {"text/event-stream": {}}, "description": "A stream of overviews"}},
)
async def events(request: Request) -> StreamingResponse:
    """Stream the overview once a second as server-sent events."""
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
