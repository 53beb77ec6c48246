"""`GET /metrics`: Prometheus metrics of this HTTP server's own node.

Series use redis_exporter's names, so that its dashboards and alerts work unchanged. Metrics
specific to respkv are named `respkv_*`.
"""

import asyncio
import time
from typing import Any, Final

from fastapi import APIRouter, Request
from fastapi.responses import PlainTextResponse

from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.metrics.exporter import add_info, add_slowlog, add_spikes
from respkv.tools.http.metrics.own import add_own
from respkv.tools.http.metrics.page import Page
from respkv.tools.http.problems import Problem
from respkv.tools.http.routes.common import nodes_of, problems

router = APIRouter(tags=["monitoring"])

REPLY_TIMEOUT_SECONDS: Final = 5.0  # with the next, below Prometheus' default scrape timeout
OPTIONAL_TIMEOUT_SECONDS: Final = 2.0
CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"


@router.get("/metrics", response_class=PlainTextResponse, responses=problems(401, 403))
async def metrics(request: Request) -> PlainTextResponse:
    """Return the node's Prometheus metrics: redis_exporter's series, and `respkv_*`."""
    nodes = nodes_of(request)
    page = Page()
    began = time.monotonic()
    info = await nodes.try_node(REPLY_TIMEOUT_SECONDS, nodes.host, nodes.port, "INFO", "all")
    page.add("gauge", "redis_up", int(info is not None), "Whether the node is reachable")
    if info is not None:
        await _add_node(page, nodes, info.decode(errors="replace"))
    scrape, error = "redis_exporter_last_scrape", "" if info else "the node is unreachable"
    page.add("gauge", f"{scrape}_error", int(not info), "Whether this scrape failed", err=error)
    seconds = round(time.monotonic() - began, 6)
    page.add("gauge", f"{scrape}_duration_seconds", seconds, "Duration of this scrape")
    return PlainTextResponse(page.text(), media_type=CONTENT_TYPE)


async def _add_node(page: Page, nodes: Nodes, info: str) -> None:
    fields = parse_info(info)
    commands = ["CONFIG GET databases io-threads", "SLOWLOG LEN", "SLOWLOG GET 1", "LATENCY LATEST"]
    if fields.get("cluster_enabled") == "1":
        commands.append("CLUSTER INFO")
    config, length, slow, spikes, *cluster = await asyncio.gather(
        *(_optional(nodes, command) for command in commands)
    )
    if any(cluster):
        fields.update(parse_info(cluster[0].decode()))
    words = [word.decode() for word in config or []]
    add_info(page, fields, dict(zip(words[::2], words[1::2], strict=True)))
    if length is not None and slow is not None:
        add_slowlog(page, length, slow)
    add_spikes(page, spikes or [])
    add_own(page, fields, info)


async def _optional(nodes: Nodes, command: str) -> Any:
    """Return a reply, or None if there is none or the user lacks the permission."""
    argv = command.split()
    try:
        return await nodes.try_node(OPTIONAL_TIMEOUT_SECONDS, nodes.host, nodes.port, *argv)
    except Problem:
        return None
