"""In a retry storm the listen queue is short, and operators get in. `bench/overload` has the rates."""

import json
import socket
import subprocess
from contextlib import ExitStack, contextmanager

import pytest

from bench.overload.retry_storm import Clients, Generator
from respkv.cli.probe import probe
from respkv.cli.top import top
from tests.deploy.haproxy import HAProxy
from tests.harness.client import Client
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import reset
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

BACKLOG = 300
OPTIONS = "--tcp-backlog", str(BACKLOG)


def queue_length(port):
    listeners = subprocess.check_output(["ss", "-Hltn4", f"sport = :{port}"], text=True)
    return int(listeners.split()[2])


def is_connected(port):
    return subprocess.check_output(["ss", "-Htn", "state", "established", f"dport = :{port}"])


@contextmanager
def storm(server, scratch, logs_in=True):
    generator = Generator(scratch, [server.port], Clients(logs_in))
    command = generator.storm_command(max(generator.capacity(0.5), 100), timeouts=10_000)
    with subprocess.Popen(command) as process:
        try:
            wait_until(lambda: queue_length(server.port) < 50)
            yield
            assert process.poll() is None
        finally:
            process.kill()


@pytest.mark.parametrize("logs_in", [False, True])
def test_the_listen_queue_is_short_only_during_a_storm(tmp_path, logs_in):
    with ServerProcess(tmp_path / "data", *OPTIONS) as server, Client(server.port) as patient:
        assert queue_length(server.port) == BACKLOG
        with storm(server, tmp_path, logs_in):
            assert patient.call("SET", "during", "1") == b"OK"
        wait_until(lambda: queue_length(server.port) == BACKLOG)


@pytest.mark.parametrize("logs_in", [False, True])
def test_probes_and_tools_get_in_during_a_storm(tmp_path, capsys, logs_in):
    with ServerProcess(tmp_path / "data") as server, HttpServer(server.port) as http:
        port = ["--port", str(server.port)]
        with storm(server, tmp_path, logs_in):
            for check in [], ["--live"], ["--ready"]:
                assert probe("healthcheck", [*check, *port]) == 0
            assert http.get("/health/ready") == {"status": "ready"}
            assert http.ask("/command", "POST", ["SET", "a", "1"]) == (200, {"result": "OK"})
            capsys.readouterr()
            assert top(["--json", "--scan-seconds", "0", *port]) == 0
            assert not json.loads(capsys.readouterr().out)["missing_nodes"]


def test_a_follower_returns_during_a_storm_at_its_leader(tmp_path):
    with LocalReplicated(tmp_path) as group:
        leader = group.leader()
        follower = next(node for node in group.nodes if node is not leader)
        with Client(leader.port) as patient, storm(leader, tmp_path):
            follower.kill()
            assert patient.call("SET", "missed", "1") == b"OK"
            follower.start()
            assert probe("wait-ready", ["--port", str(follower.port)]) == 0
            with Client(follower.port) as reader:
                assert reader.call("GET", "missed") == b"1"


def test_haproxy_keeps_its_nodes_and_its_clients_during_a_storm(tmp_path):
    group = LocalReplicated(tmp_path)
    proxy = HAProxy(tmp_path, group.nodes)
    generator = Generator(tmp_path, [proxy.port], Clients(logs_in=True, timeout_seconds=1))
    with group, ExitStack() as stack:
        for node in group.nodes:  # which includes its HTTP process
            assert probe("wait-ready", ["--port", str(node.port)]) == 0
        stack.enter_context(proxy).wait(lambda: all(map(is_connected, proxy.checked_ports)))
        with Client(proxy.port) as patient:
            assert patient.call("PING") == b"PONG"
            subprocess.run(generator.storm_command(2_000, timeouts=5), check=True)
            assert patient.call("SET", "after", "1") == b"OK"
        assert "is DOWN" not in proxy.log_text()
        group.nodes[0].kill_group()
        proxy.wait(lambda: not proxy.uses(group.nodes[0]))
        assert "is unreachable" in proxy.log_text()
        assert all(map(proxy.uses, group.nodes[1:]))


def test_any_client_gets_in_at_a_port_that_the_storm_does_not_use(tmp_path):
    port = listening_port()
    options = "--client-listener", f"{port} 127.0.0.1:{port}"
    with ServerProcess(tmp_path / "data", *options) as server, storm(server, tmp_path):
        for _ in range(20):
            # The kernel would repeat a refused attempt after a second.
            with Client(socket.create_connection(("127.0.0.1", port), 0.9)) as operator:
                operator.socket.settimeout(30)
                assert operator.call("PING") == b"PONG"


@pytest.mark.parametrize("close", [socket.socket.close, reset])
def test_clients_that_want_no_reply_are_not_turned_away(tmp_path, close):
    with ServerProcess(tmp_path / "data", *OPTIONS, "--appendfsync", "no") as server:
        for _ in range(10):
            for _ in range(50):
                client = Client(server.port)
                client.send("INCR", "n")
                close(client.socket)
            assert queue_length(server.port) == BACKLOG
        with Client(server.port) as reader:
            wait_until(lambda: reader.call("GET", "n") == b"500")
