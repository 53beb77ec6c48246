"""The HTTP process: its lifetime as a server's child, and its connection limit."""

import contextlib
import http.client
import os
import resource

import pytest
import redis

from tests.harness.http_server import HttpServer, status_at
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


def test_a_server_without_http_imports_no_http_modules(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPROFILEIMPORTTIME", "1")  # logs the name of each imported module
    with ServerProcess(tmp_path / "data") as server:
        loaded = {line.rpartition("|")[2].strip() for line in server.log.read_text().splitlines()}
    assert "respkv.server.daemon.process" in loaded
    packages = ("respkv.tools.http", "fastapi", "starlette", "pydantic", "uvicorn", "redis")
    assert not {name for name in loaded if name.startswith(packages)}


def test_the_http_process_follows_the_servers_configuration_and_exits_with_it(tmp_path):
    first, second = listening_port(), listening_port()
    with ServerProcess(tmp_path / "data", "--http-port", str(first)) as server:
        wait_until(lambda: status_at(first) == 200, server.log.read_text)
        with redis.Redis(port=server.port) as client:
            client.config_set("http-port", second)
            wait_until(lambda: status_at(second) == 200 and status_at(first) == 0)
            client.config_set("requirepass", "secret")
        wait_until(lambda: status_at(second) == 401)
        wait_until(lambda: status_at(second, password="secret") == 200)
        server.process.kill()
        wait_until(lambda: status_at(second) == 0)
        assert "secret" not in server.log.read_text()


def test_the_server_survives_when_its_http_process_cannot_start(tmp_path):
    port = listening_port()
    with (
        ServerProcess(tmp_path / "data") as server,
        redis.Redis(port=server.port) as client,
    ):
        client.config_set("requirepass", "no environment takes\0this", "http-port", port)
        wait_until(lambda: "cannot be started" in server.log.read_text(), server.log.read_text)
        client.config_set("requirepass", "secret")
        wait_until(lambda: status_at(port, password="secret") == 200, server.log.read_text)


def test_connections_can_exceed_the_initial_open_file_limit(server):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    low = len(os.listdir("/proc/self/fd")) + 100  # enough for this process to start the child
    with contextlib.ExitStack() as stack:
        resource.setrlimit(resource.RLIMIT_NOFILE, (low, hard))
        try:
            process = stack.enter_context(HttpServer(server.port))
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        for _ in range(low + 50):
            connection = http.client.HTTPConnection("127.0.0.1", process.port, timeout=60)
            stack.callback(connection.close)
            connection.request("GET", "/health/live")
            assert connection.getresponse().read() == b'{"status":"alive"}'


def test_respkv_http_follows_its_password_file(tmp_path, monkeypatch):
    path = tmp_path / "password"
    path.write_text("old")
    monkeypatch.setenv("RESPKV_REQUIREPASS_FILE", str(path))
    with HttpServer(listening_port()) as server:  # this path needs no node
        assert status_at(server.port, password="old") == 200
        path.write_text("new")
        wait_until(lambda: status_at(server.port, password="old") == 401)
        assert status_at(server.port, password="new") == 200


def test_sigterm_completes_the_responses_of_running_requests(capfd):
    with HttpServer(listening_port()) as server, server.client() as client:  # there is no node
        write = http.client.HTTPConnection("127.0.0.1", server.port, timeout=60)
        with contextlib.closing(write):
            write.request("PUT", "/kv/a", headers={"Content-Length": "1"})  # the body never comes
            with client.stream("GET", "/events") as stream:
                server.process.terminate()
                stream.read()
            assert write.getresponse().status == 504
    assert "Traceback" not in capfd.readouterr().err
