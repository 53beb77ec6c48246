"""The cluster overview: now (`/overview`), every second (`/events`), and in the past (`/history`)."""

import asyncio
import json
import time
from collections.abc import AsyncIterator
from typing import Annotated, Final
from weakref import WeakKeyDictionary

from fastapi import APIRouter, Query, Request
from starlette.responses import Response, StreamingResponse

from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.overview.collector import Collector
from respkv.tools.http.overview.model import HISTORY_SECONDS, Overview, TimeSeries
from respkv.tools.http.routes.common import nodes_of, problems, require_info
from respkv.tools.http.routes.event_stream import EventStream, event

PERMISSION_SECONDS: Final = 5.0  # for which a stream may outlast its user's permission

router = APIRouter(tags=["cluster"])
_checked: Final[WeakKeyDictionary[Nodes, float]] = WeakKeyDictionary()  # monotonic time, by user


@router.get("/overview")
async def overview(request: Request) -> Overview:
    """Return the current cluster overview. Rates are averaged since the previous poll."""
    latest: Overview = await request.app.state.collector.latest()
    return latest


@router.get("/history", responses=problems(400))
async def history(
    request: Request,
    seconds: Annotated[int, Query(ge=1, le=HISTORY_SECONDS)] = 300,
    after: Annotated[float, Query(allow_inf_nan=False)] = 0,
) -> TimeSeries:
    """Return the statistics and elections of the last `seconds`, after the Unix time `after`."""
    collector: Collector = request.app.state.collector
    return collector.history(seconds, after)


@router.get(
    "/events",
    response_class=StreamingResponse,
    responses={200: {"content": {"text/event-stream": {}}, "description": "A stream of overviews"}},
)
async def events(request: Request) -> Response:
    """Stream the overview once a second as server-sent events."""
    return EventStream(_overviews(request.app.state.collector), recheck=_recheck)


async def _recheck(request: Request) -> None:
    """Check the permission once for all streams of a user, so that more tabs add no load."""
    user, now = nodes_of(request), time.monotonic()
    if now - _checked.setdefault(user, now) < PERMISSION_SECONDS:
        return
    previous, _checked[user] = _checked[user], now
    try:
        await require_info(request)
    except BaseException:
        _checked[user] = previous  # the other streams must find out too
        raise


async def _overviews(collector: Collector) -> AsyncIterator[bytes]:
    sent = 0.0
    while True:
        latest = await collector.latest()
        if latest["time"] != sent:
            sent = latest["time"]
            yield event(json.dumps(latest, separators=(",", ":")).encode())
        await asyncio.sleep(max(0.01, collector.due - time.monotonic()))
