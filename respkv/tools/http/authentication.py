"""Reads the credentials of a request: Basic, Bearer, `_token` in the query, or a session."""

import base64
from collections.abc import Mapping
from urllib.parse import unquote_to_bytes

from starlette.requests import Request
from starlette.types import Scope

from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.backend.connection import DEFAULT_USER, Login
from respkv.tools.http.backend.users import Attempt, Users


def first_headers(scope: Scope) -> dict[str, str]:
    """Return the first value of each header, as `Request.headers` does, which is slow for absent ones."""
    headers = reversed(scope["headers"])
    return {name.decode("latin-1"): value.decode("latin-1") for name, value in headers}


async def authenticate(request: Request, headers: Mapping[str, str]) -> Nodes:
    """Return the client of the request's user; raises as `Users.identify` does."""
    users: Users = request.app.state.users
    if (token := query_token(request)) is not None:
        spellings = [unquote_to_bytes(each) for each in (token, token.replace(b"+", b" "))]
        return await users.identify(_token_attempt(spellings))
    scheme, _, given = headers.get("authorization", "").encode("latin-1").partition(b" ")
    scheme, given = scheme.lower(), given.strip(b" \t")
    if scheme == b"bearer":  # percent-encoding allows what a header cannot hold
        return await users.identify(_token_attempt([given, unquote_to_bytes(given)]))
    # Before Basic, which a browser keeps sending once it has asked for a password.
    if "cookie" in headers and (login := session_login(request)):
        return await users.log_in(login)
    return await users.identify(_basic_attempt(given) if scheme == b"basic" else Attempt())


def query_token(request: Request) -> bytes | None:
    """Return the `_token` parameter of an Upstash request, still percent-encoded."""
    query: bytes = request.scope["query_string"]
    if query and request.scope["path"].startswith("/upstash"):
        for parameter in query.split(b"&"):
            if parameter.startswith(b"_token="):
                return parameter.removeprefix(b"_token=")
    return None


def session_cookie(request: Request) -> str:
    """Return the name of the session cookie. Browsers share cookies among a host's ports."""
    return f"respkv_session_{request.scope['server'][1]}"


def session_login(request: Request) -> Login | None:
    """Return the login of the request's session, if it has one."""
    token = request.cookies.get(session_cookie(request), "")
    login: Login | None = request.app.state.sessions.find(token)
    return login


def _token_attempt(spellings: list[bytes]) -> Attempt:
    """A token is PASSWORD, or USER:PASSWORD."""
    tokens = [token for token in dict.fromkeys(spellings) if token]
    logins = [Login(*token.split(b":", 1)) for token in tokens if b":" in token]
    passwords = [each.password for each in logins if each.user == DEFAULT_USER and each.password]
    return Attempt(_named(logins), passwords + tokens, is_token=True)


def _basic_attempt(encoded: bytes) -> Attempt:
    try:
        pair = base64.b64decode(encoded, validate=True)
    except ValueError:
        return Attempt()
    login = Login(*pair.partition(b":")[::2])
    named = _named([login])
    return Attempt(named, [login.password] if login.password and not named else [])


def _named(logins: list[Login]) -> list[Login]:
    return [login for login in logins if login.user not in (b"", DEFAULT_USER)]
