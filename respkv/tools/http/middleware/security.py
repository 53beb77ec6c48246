"""Access control: authentication, protected mode, CSRF and DNS rebinding protection."""

import ipaddress
import re
from functools import lru_cache
from typing import Final

from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from respkv.tools.http.authentication import authenticate, first_headers, query_token
from respkv.tools.http.backend.caller import serves_remote
from respkv.tools.http.problems import Problem, refuse

SAFE_METHODS: Final = frozenset(("GET", "HEAD", "OPTIONS"))
_PORT: Final = re.compile(r":[0-9]*$")


class AccessGuard:
    """ASGI middleware that checks a request, and puts its user's client into `scope["user"]`."""

    def __init__(self, app: ASGIApp, protected: bool) -> None:
        self._app = app
        self._protected = protected

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass the request on, or refuse it. Also responds to the problems of inner middleware."""
        try:
            if scope["type"] == "http" and not _is_public(scope["path"]):
                await self._check(Request(scope))
            await self._app(scope, receive, send)
        except Problem as problem:
            await refuse(problem, scope, receive, send)

    async def _check(self, request: Request) -> None:
        headers = first_headers(request.scope)
        if _is_cross_site(request, headers):
            raise Problem(
                403,
                "Cross-site requests are not allowed. A reverse proxy must pass on the browser's "
                "Host header, or set X-Forwarded-Host",
            )
        if request.scope["path"] != "/session" or request.method in SAFE_METHODS:
            request.scope["user"] = await authenticate(request, headers)
        client = request.scope.get("client")  # None if the client has already reset the connection
        is_remote = client is None or not _is_loopback(client[0])
        reason = self._needs_password(request, headers, is_remote)
        is_open = (reason != "" or is_remote) and await request.app.state.users.is_unprotected()
        if reason and is_open:
            raise Problem(403, reason)
        # A node without a password may be in protected mode, although this port is not.
        serves_remote.set(is_remote and not is_open)

    def _needs_password(self, request: Request, headers: dict[str, str], is_remote: bool) -> str:
        """Return why a server without a password must refuse the request; "" if it need not."""
        # Not `request.url`: it substitutes this server's address for a Host that it cannot parse.
        if not _is_address_or_local(headers.get("host", "localhost")):
            # DNS rebinding: a web page could make its own host name resolve to this machine.
            return "Use an IP address or localhost as the host, or set requirepass"
        if self._protected and is_remote:
            return (
                "Protected mode: without a password, only local clients are accepted. Set "
                "requirepass, or protected-mode no if this port is on a trusted network"
            )
        if query_token(request) is not None and "Mozilla" in headers.get("user-agent", ""):
            # Any token would do, and over plain HTTP nothing marks an image as cross-site.
            return "Browsers can use _token only with a password; set requirepass"
        return ""


def _is_public(path: str) -> bool:
    """Probes send no password, and the dashboard's files include its login page."""
    return path == "/" or path.startswith(("/health/", "/dashboard/"))


def _is_cross_site(request: Request, headers: dict[str, str]) -> bool:
    """Return whether another site made a browser send this, other than by a harmless link."""
    site = headers.get("sec-fetch-site")  # sent only over HTTPS and to localhost
    if site == "same-origin":
        return False
    if site not in (None, "none"):
        is_link = request.method in SAFE_METHODS and headers.get("sec-fetch-mode") == "navigate"
        if not is_link or query_token(request) is not None:
            return True
    origin = headers.get("origin")
    # Another site can add X- headers only after a CORS preflight, which is never granted.
    if origin is None or headers.get("x-requested-with") == "fetch":
        return False
    # The scheme is not compared, because a proxy may have ended TLS.
    hosts = headers.get("host", ""), headers.get("x-forwarded-host", "").partition(",")[0]
    return origin.partition("://")[2].lower() not in [host.lower() for host in hosts if host]


@lru_cache(maxsize=64)
def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


@lru_cache(maxsize=64)
def _is_address_or_local(host_header: str) -> bool:
    host = _PORT.sub("", host_header.lower())
    if host == "localhost" or host.endswith(".localhost"):
        return True
    try:
        ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return False
    return True
