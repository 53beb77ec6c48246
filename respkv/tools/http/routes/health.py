"""Health probes, which need no password."""

import asyncio
import contextlib
from typing import Final

from fastapi import APIRouter, Request
from redis.exceptions import ResponseError

from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.admin.health import not_ready_reason
from respkv.tools.http.backend.monitor import Monitor
from respkv.tools.http.backend.node_finder import AtMaxclients
from respkv.tools.http.problems import Problem
from respkv.tools.http.routes.common import problems

router = APIRouter(prefix="/health", tags=["monitoring"])

READY_SECONDS: Final = 2.0


@router.get("/live")
async def live() -> dict[str, str]:
    """Liveness probe: 200 while the HTTP process is running. No password is required."""
    return {"status": "alive"}


@router.get("/ready", responses=problems(503))
async def ready(request: Request) -> dict[str, str]:
    """Readiness probe: 200 if the node serves clients, or 503 with the reason.

    A node that can reach a majority stays ready while any slot is served, because clients still
    need it for those slots. A process that was given several nodes is ready while any member is.
    No password is required.
    """
    try:
        async with asyncio.timeout(READY_SECONDS):
            reason = await _why_not_ready(request.app.state.monitor)
    except ResponseError as error:
        reason = str(error)
    except AtMaxclients:  # it serves its clients, which would overload the other nodes
        reason = ""
    except OSError:
        reason = "The node is unreachable"
    if reason:
        raise Problem(503, reason, {"Retry-After": "1"})
    return {"status": "ready"}


async def _why_not_ready(monitor: Monitor) -> str:
    finder = monitor.finder
    address = finder.current if len(finder.seeds) > 1 else finder.own_node

    async def fields_of(*argv: str) -> dict[str, str]:
        reply = await monitor.ask(address, *argv)
        return parse_info(reply.decode(errors="replace"))

    fields = await finder.probe(address)
    if address == finder.stranger:
        return "The node belongs to another deployment now. To serve that, restart `respkv http`"
    is_paused = fields.get("paused") == "1"  # then no other command is answered
    if reason := not_ready_reason(fields):
        with contextlib.suppress(ResponseError, OSError):  # the details need a login
            if not is_paused:
                reason = not_ready_reason(await fields_of("INFO", "respkv")) or reason
        return f"The node is not ready: {reason}"
    if is_paused:
        return ""
    if fields.get("default_user_enabled") == "1" and await monitor.has_wrong_password(address):
        return "The node rejected the password that `respkv http` uses"
    return ""
