"""Access control: password authentication, protected mode, CSRF and DNS rebinding protection."""

import asyncio
import base64
import binascii
import ipaddress
import re
from typing import Any, Final

from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from respkv.http.credentials import Credentials, hash_password
from respkv.http.problems import Problem, refuse

PUBLIC_PATHS: Final = ("/health/",)  # load balancers and kubelets send no password
SAFE_METHODS: Final = frozenset(("GET", "HEAD", "OPTIONS"))
_PORT: Final = re.compile(r":[0-9]*$")


class AccessGuard:
    """ASGI middleware that applies the access checks to every route except the health probes."""

    def __init__(self, app: ASGIApp, credentials: Credentials, protected: bool) -> None:
        self._app = app
        self._credentials = credentials
        self._protected = protected

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass the request on, or refuse it with 401 or 403."""
        if scope["type"] != "http" or scope["path"].startswith(PUBLIC_PATHS):
            await self._app(scope, receive, send)
            return
        request, credentials = Request(scope), self._credentials
        password = _password_of(request)
        hashed = hash_password(password) if password else ""
        task: Any = asyncio.current_task()
        credentials.requests[task] = hashed  # before the check, which a change may overtake
        try:
            try:
                self._check(request, hashed)
            except Problem as problem:
                await refuse(problem, scope, receive, send)
            else:
                await self._app(scope, receive, send)
        except asyncio.CancelledError:
            if credentials.accepts(hashed):  # otherwise `Credentials.replace` has ended it
                raise
        finally:
            del credentials.requests[task]

    def _check(self, request: Request, hashed: str) -> None:
        _refuse_cross_site(request)
        if self._credentials.hashes:
            if not self._credentials.accepts(hashed):
                raise Problem(
                    401,
                    "Send the node's password with Basic (any user name) or Bearer authentication",
                    {"WWW-Authenticate": 'Basic realm="respkv", charset="UTF-8"'},
                )
            return
        # Not `request.url`: it substitutes this server's address for a Host that it cannot parse.
        if not _is_address_or_local(request.headers.get("host", "localhost")):
            # DNS rebinding: a web page could make its own host name resolve to this machine.
            raise Problem(403, "Use an IP address or localhost as the host, or set requirepass")
        client = request.client  # None if the client has already reset the connection
        if self._protected and (client is None or not _is_loopback(client.host)):
            raise Problem(
                403,
                "Protected mode: without a password, only local clients are accepted. Set "
                "requirepass, or protected-mode no if this port is on a trusted network",
            )


def _refuse_cross_site(request: Request) -> None:
    """Refuse cross-site browser requests, except for plain navigation.

    Raises:
        Problem: the request is cross-site.
    """
    origin = request.headers.get("origin")
    is_own = origin is None or origin == f"{request.url.scheme}://{request.headers.get('host')}"
    site = request.headers.get("sec-fetch-site", "none")
    is_navigation = (
        request.method in SAFE_METHODS and request.headers.get("sec-fetch-mode") == "navigate"
    )
    if not is_own or (site not in ("none", "same-origin") and not is_navigation):
        raise Problem(403, "Cross-site requests are not allowed")


def _password_of(request: Request) -> bytes:
    kind, _, given = request.headers.get("authorization", "").partition(" ")
    if kind.lower() == "bearer":
        return given.strip().encode()
    if kind.lower() == "basic":
        try:
            return base64.b64decode(given.strip(), validate=True).partition(b":")[2]
        except binascii.Error:
            return b""
    return b""


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _is_address_or_local(host_header: str) -> bool:
    host = _PORT.sub("", host_header.lower())
    if host == "localhost" or host.endswith(".localhost"):
        return True
    try:
        ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return False
    return True
