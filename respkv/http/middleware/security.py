"""Who may ask: the password of the node, and no page that somebody else serves."""

import base64
import binascii
import hmac
import ipaddress
import re
from typing import Final

from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from respkv.http.problems import Problem, refuse

OPEN_TO_ALL: Final = ("/health/",)  # for load balancers and kubelets, which know no password
SAFE_METHODS: Final = frozenset(("GET", "HEAD", "OPTIONS"))
_PORT: Final = re.compile(r":[0-9]*$")


class Guard:
    """ASGI middleware in front of every route."""

    def __init__(self, app: ASGIApp, password: str, protected: bool) -> None:
        self._app = app
        self._password = password.encode()
        self._protected = protected

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Let a request through, or answer it with a problem."""
        if scope["type"] == "http" and not scope["path"].startswith(OPEN_TO_ALL):
            try:
                self._check(Request(scope))
            except Problem as problem:
                await refuse(problem, scope, receive, send)
                return
        await self._app(scope, receive, send)

    def _check(self, request: Request) -> None:
        _refuse_other_pages(request)
        if self._password:
            if not hmac.compare_digest(_password_of(request), self._password):
                raise Problem(
                    401,
                    "Send the password of the node, as Basic (any user) or Bearer",
                    {"WWW-Authenticate": 'Basic realm="respkv", charset="UTF-8"'},
                )
            return
        # Not `request.url`, which has this server's address in place of a name that it cannot read.
        if not _is_address_or_local(request.headers.get("host", "localhost")):
            # Else a page could name its own host here, once that resolves to this machine.
            raise Problem(403, "Ask by an IP address or localhost, or set a password (requirepass)")
        client = request.client  # None: it has reset the connection already
        if self._protected and (client is None or not _is_loopback(client.host)):
            raise Problem(
                403,
                "Protected mode: without a password only this machine is served. Set requirepass, "
                "or protected-mode no if nobody else can reach this port",
            )


def _refuse_other_pages(request: Request) -> None:
    """Refuse what a browser sends for a page of another site.

    Raises:
        Problem: it does.
    """
    origin = request.headers.get("origin")
    is_own = origin is None or origin == f"{request.url.scheme}://{request.headers.get('host')}"
    site = request.headers.get("sec-fetch-site", "none")
    is_visit = (
        request.method in SAFE_METHODS and request.headers.get("sec-fetch-mode") == "navigate"
    )
    if not is_own or (site not in ("none", "same-origin") and not is_visit):
        raise Problem(403, "A page of another site may not use this one")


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
