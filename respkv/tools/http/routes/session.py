"""`/session`: how a browser logs in as an ACL user."""

from typing import Final

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from respkv.tools.http.authentication import session_cookie, session_login
from respkv.tools.http.backend.connection import DEFAULT_USER, Login
from respkv.tools.http.codec.bodies import login_of_body
from respkv.tools.http.codec.offload import offload
from respkv.tools.http.routes.common import (
    PlainRoute,
    body,
    json_body,
    json_response,
    nodes_of,
    problems,
)

router = APIRouter(prefix="/session", route_class=PlainRoute, tags=["session"])

_USER: Final = json_response("The user", {"user": "admin", "can_log_out": True})
_LOGIN: Final = {
    "type": "object",
    "required": ["password"],
    "properties": {"user": {"type": "string"}, "password": {"type": "string"}},
}


@router.get("", summary="Show the current user", responses={200: _USER, **problems(401, 503)})
async def show_user(request: Request) -> Response:
    """Return the user that this request runs as. `can_log_out` is true within a session."""
    return _user(nodes_of(request).login, session_login(request) is not None)


@router.post(
    "",
    summary="Log in",
    responses={200: _USER, **problems(400, 401, 413, 415, 503)},
    openapi_extra={"requestBody": body(_LOGIN, {"a user": {"user": "admin", "password": "..."}})},
)
async def log_in(request: Request) -> Response:
    """Check a password, and set a session cookie. Without `user`, the user is `default`."""
    user, password = await offload(login_of_body, await json_body(request))
    login = Login(user or DEFAULT_USER, password)
    await request.app.state.users.log_in(login)
    return _with_session(request, _user(login, True), request.app.state.sessions.begin(login))


@router.delete("", summary="Log out", status_code=204)
async def log_out(request: Request) -> Response:
    """End the session."""
    return _with_session(request, Response(status_code=204), "")


def _user(login: Login, can_log_out: bool) -> Response:
    shown = {"user": login.user.decode(errors="replace"), "can_log_out": can_log_out}
    return JSONResponse(shown, headers={"Cache-Control": "no-store"})


def _with_session(request: Request, response: Response, token: str) -> Response:
    """End the request's session, and replace its cookie with `token`, or delete the cookie."""
    name = session_cookie(request)
    request.app.state.sessions.end(request.cookies.get(name, ""))
    request.app.state.users.drop_logged_out()
    response.set_cookie(
        name,
        token,
        max_age=None if token else 0,
        path=None,  # the browser then takes the prefix under which it sees this route
        secure=request.headers.get("origin", request.scope["scheme"]).startswith("https"),
        httponly=True,
        samesite="strict",
    )
    return response
