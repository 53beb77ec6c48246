"""The FastAPI application: routers, middleware, error handlers and shared state."""

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request
from fastapi.exceptions import RequestValidationError
from fastapi_offline import FastAPIOffline
from redis.exceptions import ResponseError
from starlette.exceptions import HTTPException
from starlette.responses import Response
from starlette.routing import Match

from respkv import __version__
from respkv.http.backend import overview
from respkv.http.backend.client import Nodes
from respkv.http.backend.collector import Collector
from respkv.http.backend.dev_writer import DevWriter
from respkv.http.credentials import Credentials
from respkv.http.middleware.kv_fast_path import KvFastPath
from respkv.http.middleware.limits import Limits
from respkv.http.middleware.security import AccessGuard
from respkv.http.problems import Problem, refused
from respkv.http.routes import (
    command,
    dashboard,
    dev,
    diagnose,
    kv,
    kv_bulk,
    members,
    metrics,
    status,
    upstash,
)


def create_app(
    host: str,
    port: int,
    credentials: Credentials | None = None,
    protected: bool = True,
    dev_control: str = "",
    tls: ssl.SSLContext | None = None,
) -> FastAPI:
    """Return the application for the node at `host` and `port` and for that node's cluster.

    With `tls`, connections to the nodes use TLS. `dev_control` is the control socket of a
    dev-cluster, and enables the `/dev` routes.
    """
    credentials = credentials or Credentials()

    @asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[None]:
        app.state.nodes = Nodes(host, port, credentials, tls)
        app.state.collector = Collector(app.state.nodes, is_dev=bool(dev_control))
        app.state.dev_control = dev_control
        app.state.dev_writer = DevWriter(app.state.nodes)
        yield
        await app.state.dev_writer.close()
        await app.state.collector.close()
        await app.state.nodes.close()

    app: FastAPI = FastAPIOffline(
        title="respkv",
        version=__version__,
        description="HTTP API of respkv, a durable, Raft-replicated Redis Cluster.",
        lifespan=lifespan,
    )
    for problem in (Problem, ResponseError, HTTPException, RequestValidationError):
        app.add_exception_handler(problem, handle_error)
    parts = (kv_bulk, kv, command, upstash, overview, status, members, diagnose, dashboard, metrics)
    for part in parts:
        app.include_router(part.router)
    if dev_control:
        app.include_router(dev.router)
    app.add_middleware(KvFastPath)
    app.add_middleware(Limits)
    app.add_middleware(AccessGuard, credentials=credentials, protected=protected)
    return app


async def handle_error(request: Request, error: Exception) -> Response:
    """Convert an exception raised by a route to a problem details response."""
    if isinstance(error, Problem):
        return error.response()
    if isinstance(error, HTTPException) and error.status_code == 405:
        allowed = ", ".join(_methods_of(request))
        return Problem(405, f"Allowed methods: {allowed}", {"Allow": allowed}).response()
    if isinstance(error, HTTPException):
        return Problem(error.status_code, str(error.detail), dict(error.headers or {})).response()
    if isinstance(error, RequestValidationError):
        first = error.errors()[0]
        where = ".".join(map(str, first["loc"]))
        return Problem(400, f"{where}: {first['msg']}").response()
    if isinstance(error, ResponseError):
        return refused(error).response()
    raise error


def _methods_of(request: Request) -> list[str]:
    """Return all methods allowed on the request's path; Starlette lists only one route's."""
    return [
        method
        for method in ("GET", "HEAD", "PUT", "POST", "PATCH", "DELETE")
        if any(
            route.matches({**request.scope, "method": method})[0] is Match.FULL
            for route in request.app.router.routes
        )
    ]
