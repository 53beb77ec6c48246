"""The deployments' health checks pass for a node that is only paused, busy or at a limit."""

import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

from respkv.cli.probe import probe
from respkv.server.node.host.container_address import recorded_options
from tests.harness.certificates import Authority
from tests.harness.dev_cluster import environment
from tests.harness.http_server import HttpServer
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.image import Image

pytestmark = pytest.mark.system


def assert_healthy(node: ServerProcess, http: HttpServer, *login: str) -> None:
    with ThreadPoolExecutor() as balancers:
        answers = list(balancers.map(http.ask, ["/health/ready"] * 8))
    assert answers == [(200, {"status": "ready"})] * 8
    for check in (["--live", "--password="], [], ["--ready"]):
        assert probe("healthcheck", ["--port", str(node.port), *login, *check]) == 0


def test_the_probes_pass_at_limits_and_in_a_pause_on_new_connections(tmp_path: Path) -> None:
    login = ("--password", "word")
    with (
        ServerProcess(tmp_path / "data", "--requirepass", "word") as node,
        HttpServer(node.port, *login) as http,
        redis.Redis(port=node.port, password="word", single_connection_client=True) as client,
    ):
        client.set("key", "value")
        for command in (
            "CONFIG SET maxmemory 1",
            "CONFIG SET maxclients 1",
            "CLIENT KILL TYPE normal",
        ):
            client.execute_command(*command.split())
            assert_healthy(node, http, *login)
        client.config_set("maxclients", 100)
        client.client_pause(600_000)
        assert_healthy(node, http, *login)
        node.kill()
        assert http.ask("/health/ready")[0] == 503
        assert probe("healthcheck", ["--port", str(node.port), "--live"]) == 1


def test_a_member_is_ready_in_a_script_and_a_pause_until_it_loses_the_quorum(
    tmp_path: Path,
) -> None:
    with LocalReplicated(tmp_path) as nodes, HttpServer(nodes.nodes[0].port) as http:
        node, *others = nodes.nodes
        for each in nodes.nodes:
            each.call("CONFIG", "SET", "busy-reply-threshold", "10")
        node.call("ACL", "SETUSER", "default", "-flushall")  # its commands now need a current ACL
        with socket.create_connection(("127.0.0.1", node.port)) as runner:
            runner.sendall(b'EVAL "while true do end" 0\r\n')
            wait_until(lambda: any(each.ask(b"PING").startswith(b"-BUSY ") for each in nodes.nodes))
            assert_healthy(node, http)
            for each in nodes.nodes:
                each.ask(b"SCRIPT KILL")
            runner.recv(1000)
        node.call("CLIENT", "PAUSE", "600000")
        assert_healthy(node, http)
        for each in others:
            each.kill()
        wait_until(lambda: "no_quorum" in str(http.ask("/health/ready")))
        assert probe("healthcheck", ["--port", str(node.port), "--ready"]) == 1
        assert probe("healthcheck", ["--port", str(node.port), "--live"]) == 0


@pytest.mark.parametrize("source", ["flag", "file", "tls"])
def test_the_images_health_check_finds_the_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: str
) -> None:
    port, authority = listening_port(), Authority(tmp_path)
    own = authority.issue("own")
    (tmp_path / "respkv.conf").write_text(f"port {port}\ndir {tmp_path}/other\nrequirepass word\n")
    arguments = {
        "flag": f"--port {port} --bind 127.0.0.2",
        "file": f"{tmp_path}/respkv.conf --bind 127.0.0.1",
        "tls": f"--bind 127.0.0.1 --port 0 --tls-port {port} --tls-cert-file {own.cert} "
        f"--tls-key-file {own.key} --tls-ca-cert-file {authority.cert}",
    }[source]
    monkeypatch.setenv("RESPKV_DEFAULTS", Image(tmp_path / "data").defaults())
    command = [sys.executable, "-m", "respkv", "server", *arguments.split()]
    server = subprocess.Popen(command, env=environment())
    try:
        wait_until(recorded_options)  # before that, a probe would try the default port
        wait_until(lambda: probe("healthcheck", []) == 0)
        assert probe("healthcheck", ["--port", str(listening_port())]) == 1
    finally:
        server.terminate()
        server.wait(WAIT_TIMEOUT_SECONDS)
    assert probe("healthcheck", []) == 1
