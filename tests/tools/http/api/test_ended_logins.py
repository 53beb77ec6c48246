"""A logout, an outage or another user's login gives nobody more access."""

import asyncio
import time

import httpx
import pytest
import redis

from respkv.tools.http.app import create_app
from respkv.tools.http.backend.connection import Login
from respkv.tools.http.backend.sessions import SESSIONS_MAX, Sessions
from tests.harness.http_server import HttpServer
from tests.harness.process import ServerProcess
from tests.harness.wait import until, wait_until
from tests.tools.http.api.conftest import ADMIN, run

pytestmark = pytest.mark.system


def test_an_outage_does_not_admit_users_who_were_shut_out(tmp_path):
    with (
        ServerProcess(tmp_path / "data") as server,
        redis.Redis(port=server.port) as node,
        HttpServer(server.port) as process,
        process.client() as http,
    ):
        node.execute_command("ACL SETUSER", "admin", "on", ">secret", "+@all")
        node.execute_command("ACL SETUSER", "gone", "on", ">pw", "+info")
        node.execute_command("ACL SETUSER", "default", "-info")
        assert http.get("/browse").status_code == 200  # its poll of the nodes is denied
        assert "deny" not in http.get("/status", auth=ADMIN).json()["reason"]
        assert http.get("/history", auth=("gone", "pw")).status_code == 200
        assert http.get("/history", auth=ADMIN).status_code == 200
        node.acl_deluser("gone")
        wait_until(lambda: any(entry["username"] == "gone" for entry in node.acl_log()))
        server.process.kill()
        server.process.wait()
        assert http.get("/history", auth=ADMIN).status_code == 200
        assert http.get("/history", auth=("gone", "pw")).status_code == 503
        assert http.get("/history").status_code == 503


def test_the_overview_of_a_cluster_needs_permission_to_list_its_nodes(http_cluster):
    with http_cluster.client() as http:
        try:
            for rule, status in (("+info", 403), ("+cluster|nodes", 200)):
                http.post("/command", json=["ACL", "SETUSER", "viewer", "on", ">pw", rule])
                assert http.get("/overview", auth=("viewer", "pw")).status_code == status
        finally:
            http.post("/command", json=["ACL", "DELUSER", "viewer"])


def test_a_stream_ends_at_logout_although_default_needs_no_password(http_standalone):
    with http_standalone.client() as http:
        http.post("/command", json=["ACL", "SETUSER", "viewer", "on", ">pw", "+info"])
        try:
            http.post("/session", json={"user": "viewer", "password": "pw"})
            with http.stream("GET", "/events") as stream:
                assert http.delete("/session").status_code == 204
                assert all(number < 60 for number, _ in enumerate(stream.iter_lines()))
        finally:
            http.cookies.clear()
            http.post("/command", json=["ACL", "DELUSER", "viewer"])


def test_enabling_a_user_again_does_not_revive_its_sessions(locked):
    run(locked, "ACL", "SETUSER", "paused", "on", ">pw")
    begun = locked.post("/session", json={"user": "paused", "password": "pw"})
    cookie = {"Cookie": begun.headers["Set-Cookie"].partition(";")[0]}
    locked.cookies.clear()
    run(locked, "ACL", "SETUSER", "paused", "off")
    wait_until(lambda: locked.get("/session", headers=cookie).status_code == 401)
    run(locked, "ACL", "SETUSER", "paused", "on")
    assert locked.get("/session", headers=cookie).status_code == 401


def test_many_sessions_of_one_user_do_not_end_those_of_another():
    sessions, admin = Sessions(), Login(b"admin", b"secret")
    token = sessions.begin(admin)
    others = [sessions.begin(Login(b"script", b"pw")) for _ in range(SESSIONS_MAX)]
    assert (sessions.find(token), sessions.find(others[0])) == (admin, None)


@pytest.mark.parametrize("ending", ["logout", "expiry"])
def test_the_process_stops_using_a_login_with_its_last_session(tmp_path, monkeypatch, ending):
    async def visit(server, node):
        def is_in_use():
            return any(each["user"] == "viewer" for each in node.client_list())

        app = create_app("127.0.0.1", server.port)
        client = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://localhost")
        async with app.router.lifespan_context(app), client as http:
            await http.post("/session", json={"user": "viewer", "password": "pw"})
            assert (await http.get("/diagnose/top")).json()["state"] != "down"
            assert is_in_use()
            cookies = httpx.Cookies(http.cookies)
            if ending == "logout":
                await http.delete("/session")
            else:
                await http.get("/events")  # the stream ends with the session
            http.cookies = cookies
            assert (await http.get("/overview")).status_code == 401
            await until(lambda: not is_in_use())
            collector = app.state.collector
            await until(lambda: time.monotonic() > collector.due)
            assert "deny INFO" in (await collector.latest())["reason"]

    if ending == "expiry":
        monkeypatch.setattr("respkv.tools.http.backend.sessions.SESSION_SECONDS", 3)
    with (
        ServerProcess(tmp_path / "data", "--requirepass", "secret") as server,
        redis.Redis(port=server.port, password="secret") as node,
    ):
        node.execute_command("ACL SETUSER", "viewer", "on", ">pw", "~*", "+@all")
        asyncio.run(visit(server, node))


def test_a_login_outlasts_all_but_its_last_session():
    sessions, admin = Sessions(), Login(b"admin", b"secret")
    first, second = sessions.begin(admin), sessions.begin(admin)
    sessions.end(first)
    assert sessions.pop_ended() == set()
    sessions.end(second)
    assert sessions.pop_ended() == {admin}
