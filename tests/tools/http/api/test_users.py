"""Requests run as an ACL user, with exactly that user's permissions."""

import base64
from urllib.parse import quote

import pytest

from tests.harness.http_server import value_of
from tests.harness.wait import wait_until
from tests.tools.http.api.conftest import ADMIN, run

pytestmark = pytest.mark.system


def test_monitoring_works_without_the_default_user(locked):
    run(locked, "ACL", "SETUSER", "watcher", "on", ">w", "+info")
    locked.auth = ("watcher", "w")
    assert "\nredis_up 1\n" in locked.get("/metrics").text
    wait_until(lambda: locked.get("/status").json()["state"] == "ok")
    for path in ("/kv", "/kv/a", "/diagnose/clients", "/cluster/nodes", "/cluster/rebalance"):
        assert locked.get(path).status_code == 403, path
    for path in ("/metrics", "/status", "/kv/a", "/docs", "/session", "/events"):
        assert locked.get(path, auth=None).status_code == 401, path
        assert locked.get(path, auth=("admin", "w")).status_code == 401, path


def test_a_user_needs_only_the_data_commands_and_gets_no_more(http):
    rules = ["on", ">pw", "~shop:*", "+@read", "+@write", "-@dangerous"]
    assert http.post("/command", json=["ACL", "SETUSER", "shop", *rules]).status_code == 200
    http.put("/kv/other", json={"value": "hidden"})
    http.auth = ("shop", "pw")
    try:
        assert [http.put("/kv/shop:1", json={"value": {}}).status_code for _ in "ab"] == [201, 200]
        patched = http.patch("/kv/shop:1", json={"value": {"n": 1}})
        assert value_of(patched) == {"n": 1}
        listed = http.get("/kv?values=1").json()["items"]
        assert {each["key"]: "value" in each for each in listed} == {"shop:1": True, "other": False}
        for tag, status in (('"0"', 412), (patched.headers["ETag"], 204)):
            assert http.delete("/kv/shop:1", headers={"If-Match": tag}).status_code == status
        assert http.post("/upstash/multi-exec", json=[["SET", "shop:1", 1]]).status_code == 403
        assert http.get("/kv/shop:1").status_code == 404  # it did not run behind the denied MULTI
        assert http.put("/kv/other", json={"value": 1}).status_code == 403
        for path in ("/kv/other", "/overview", "/metrics", "/events"):
            assert http.get(path).status_code == 403, path
        assert http.get("/kv/other", auth=("shop", "wrong")).status_code == 401
        assert http.get("/kv/other", auth=("unknown", "pw")).status_code == 200  # it is open
    finally:
        http.post("/command", json=["ACL", "DELUSER", "shop"], auth=None)


@pytest.mark.parametrize("user", ["default", "zoë"])
@pytest.mark.parametrize("password", ["pässwörd", "admin:a:b", "a+b %41&c=", "à\xa0"])
def test_any_password_works_in_every_form(locked, user, password):
    run(locked, "ACL", "SETUSER", user, "reset", "on", f">{password}", "+acl|whoami")
    token = password if user == "default" else f"{user}:{password}"
    headers = [b"Bearer " + quote(token).encode()]
    headers.append(b"Bearer " + token.encode())
    headers.append(b"Basic " + base64.b64encode(f"{user}:{password}".encode()))

    def user_of(**options):
        return locked.post("/upstash", json=["ACL", "WHOAMI"], **options).json().get("result")

    try:
        wait_until(lambda: user_of(params={"_token": token}) == user)
        assert [user_of(headers={"Authorization": each}) for each in headers] == [user] * 3
        locked.post("/session", json={"user": user, "password": password})
        assert user_of() == user
    finally:
        locked.cookies.clear()
        run(locked, "ACL", "SETUSER", user, "reset")


@pytest.mark.parametrize("path", ["/events", "/upstash/subscribe/news"])
def test_a_removed_password_ends_streams_and_sessions(locked, path):
    run(locked, "ACL", "SETUSER", "brief", "on", ">pw", "&*", "+@all")
    assert locked.post("/session", json={"user": "brief", "password": "pw"}).status_code == 200
    with locked.stream("GET", path, headers={"Authorization": "Bearer brief:pw"}) as stream:
        lines = stream.iter_lines()
        assert next(lines).startswith("data: ")
        change = ["ACL", "SETUSER", "brief", "<pw"]
        locked.post("/command", json=change, headers={"Authorization": "Bearer admin:secret"})
        list(lines)
    assert locked.get("/status").status_code == 401


def test_a_session_ends_at_logout(locked):
    assert locked.post("/session", json={"user": "admin", "password": "no"}).status_code == 401
    begun = locked.post("/session", json={"user": "admin", "password": "secret"})
    cookie, *attributes = begun.headers["Set-Cookie"].split("; ")
    assert set(attributes) == {"HttpOnly", "SameSite=strict"}
    assert locked.get("/session").json() == {"user": "admin", "can_log_out": True}
    assert locked.get("/upstash/ping").status_code == 401  # any link would carry the cookie
    assert locked.delete("/session").status_code == 204
    assert locked.get("/session", headers={"Cookie": cookie}).status_code == 401
    assert locked.get("/session", auth=ADMIN).json()["can_log_out"] is False


def test_a_web_page_cannot_use_a_query_token_on_a_server_without_a_password(http_standalone):
    with http_standalone.client() as http:
        assert http.get("/upstash/echo/a?_token=any").json() == {"result": "a"}
        image = http.get("/upstash/echo/a?_token=any", headers={"User-Agent": "Mozilla/5.0"})
        assert image.status_code == 403
