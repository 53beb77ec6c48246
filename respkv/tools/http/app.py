"""The FastAPI application: routers, middleware, error handlers and shared state."""

import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import cache

from fastapi import Depends, FastAPI, Request
from fastapi.exceptions import RequestValidationError
from redis.exceptions import ResponseError
from starlette.exceptions import HTTPException
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from respkv import __version__
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.backend.connection import DEFAULT_USER, Login
from respkv.tools.http.backend.monitor import Monitor
from respkv.tools.http.backend.sessions import Sessions
from respkv.tools.http.backend.topology import Topology
from respkv.tools.http.backend.upstash_scripts import UpstashScripts
from respkv.tools.http.backend.users import Users
from respkv.tools.http.credentials import Credentials
from respkv.tools.http.middleware.fast_paths import CommandFastPath, KvFastPath
from respkv.tools.http.middleware.idempotency import Idempotency, with_header
from respkv.tools.http.middleware.late_writes import LateWrites
from respkv.tools.http.middleware.limits import Limits
from respkv.tools.http.middleware.security import AccessGuard
from respkv.tools.http.middleware.semantics import HeadAndPreconditions, has_route
from respkv.tools.http.middleware.shutdown import Shutdown
from respkv.tools.http.overview.collector import Collector
from respkv.tools.http.overview.dev_writer import DevWriter
from respkv.tools.http.prefix import PrefixedLocation
from respkv.tools.http.problems import Problem, refused, response_to
from respkv.tools.http.routes import (
    browse,
    command,
    dashboard,
    dev,
    diagnose,
    docs,
    feed,
    health,
    kv,
    kv_bulk,
    members,
    metrics,
    overview,
    session,
    status,
    upstash,
)
from respkv.tools.http.routes.common import require_admin, require_info
from respkv.tools.remote.slot_map import Address


class _Application(FastAPI):
    """Puts our middleware before that of FastAPI, which the routes to data then never reach."""

    def guard(self, protected: bool) -> None:
        inner = KvFastPath(HeadAndPreconditions(CommandFastPath(super().__call__)))
        guarded = AccessGuard(PrefixedLocation(Idempotency(inner)), protected)
        self._outermost: ASGIApp = Shutdown(Limits(LateWrites(guarded)))

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        scope["app"] = self
        await self._outermost(scope, receive, send)


def create_app(
    host: str,
    port: int,
    credentials: Credentials | None = None,
    protected: bool = True,
    dev_control: str = "",
    tls: ssl.SSLContext | None = None,
    others: Sequence[Address] = (),
) -> FastAPI:
    """Return the application for the node at `host` and `port` and for that node's cluster.

    With `tls`, connections to the nodes use TLS. `dev_control` is the control socket of a
    dev-cluster, and enables the `/dev` routes. `others` are further nodes of the cluster.
    """
    credentials = credentials or Credentials()

    @asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[None]:
        monitor = app.state.monitor = Monitor(host, port, credentials, tls, others=others)
        topology = Topology(monitor)
        app.state.sessions = Sessions()
        app.state.users = Users(topology, credentials, app.state.sessions)
        app.state.upstash_scripts = UpstashScripts()
        app.state.collector = Collector(monitor, is_dev=bool(dev_control))
        app.state.collector.start()
        app.state.views = {}  # see `routes.diagnose`
        app.state.dev_control = dev_control
        own_client = Nodes(topology, Login(DEFAULT_USER, credentials.login))
        app.state.dev_writer = DevWriter(own_client, app.state.collector)
        yield
        await app.state.dev_writer.close()
        for view in app.state.views.values():
            view.close()
        await app.state.collector.close()
        app.state.users.close()
        monitor.close()

    app = _Application(
        title="respkv",
        version=__version__,
        description="HTTP API of respkv, a durable, Raft-replicated Redis Cluster.",
        lifespan=lifespan,
        openapi_url=None,  # see `routes.docs`
    )
    for problem in (Problem, ResponseError, HTTPException, RequestValidationError):
        app.add_exception_handler(problem, handle_error)
    for part in (
        kv_bulk,
        kv,
        browse,
        command,
        feed,
        upstash,
        session,
        health,
        metrics,
        dashboard,
        docs,
    ):
        app.include_router(part.router)
    for part in (overview, status, members, diagnose):
        app.include_router(part.router, dependencies=[Depends(require_info)])
    if dev_control:
        app.include_router(dev.router, dependencies=[Depends(require_admin)])
    app.guard(protected)
    describe = app.openapi
    app.openapi = cache(lambda: with_header(describe()))  # type: ignore[method-assign]
    return app


async def handle_error(request: Request, error: Exception) -> Response:
    """Convert an exception raised by a route to a problem details response."""
    if isinstance(error.__cause__, Problem):  # FastAPI wraps the errors of reading a body
        error = error.__cause__
    if isinstance(error, Problem):
        return response_to(error, request.scope)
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
        return response_to(refused(error), request.scope)
    raise error


def _methods_of(request: Request) -> list[str]:
    """Return all methods allowed on the request's path; Starlette lists only one route's."""
    methods = ("GET", "HEAD", "PUT", "POST", "PATCH", "DELETE")
    return [method for method in methods if has_route(request.scope, method)]
