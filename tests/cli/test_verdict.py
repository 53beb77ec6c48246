"""The dashboard, `respkv top` and `respkv cluster check` agree on whether clients are served."""

import contextlib
import json
import socket
import time
from collections.abc import Iterator

import pytest
import redis

from tests.cli.test_health import tool
from tests.harness.http_server import HttpServer
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


class Deployment:
    def __init__(self, nodes: LocalReplicated, http: HttpServer) -> None:
        self.leader, (self.asked, self.other) = nodes.leader(), nodes.followers()
        self.client = redis.Redis(port=self.asked.port, retry=None)
        self.http = http

    def assert_verdict(self, state: str, words: str, step: str, exit_status: int = 0) -> None:
        """All tools give this state, and name a finding with its next step. Readiness passes."""

        def is_named(findings: list[dict[str, str]]) -> bool:
            return any(words in each["what"] and step in each["do"] for each in findings)

        kind = "warnings" if state == "ok" else "advice"
        wait_until(lambda: is_named(self.http.get("/status")[kind]))
        check = tool(self.asked, "cluster check --json")
        checked = json.loads(check.stdout)
        top = json.loads(tool(self.asked, "top --json --scan-seconds 0").stdout)
        for report in self.http.get("/status"), top, {"advice": checked["problems"], **checked}:
            assert (report["state"], is_named(report[kind])) == (state, True), report
        assert check.returncode == exit_status
        assert self.http.ask("/health/ready")[0] == 200


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalReplicated]:
    options = "--cluster-election-timeout-ms", "3000"
    with LocalReplicated(tmp_path_factory.mktemp("nodes"), *options) as nodes:
        yield nodes


@pytest.fixture
def deployment(nodes: LocalReplicated) -> Iterator[Deployment]:
    with HttpServer(nodes.followers()[0].port) as http:
        http.wait_healthy()
        deployment = Deployment(nodes, http)
        with deployment.client as client:
            yield deployment
            client.config_set("maxmemory", 0, "maxmemory-policy", "noeviction")
            client.flushall()
    for node in nodes.nodes:
        node.call("CONFIG", "SET", "maxclients", "1000")
        node.call("CONFIG", "RESETSTAT")


def test_writes_that_are_refused_at_maxmemory(deployment: Deployment) -> None:
    deployment.client.set("large", "x" * 3_000_000)
    deployment.client.config_set("maxmemory", "2mb")
    with pytest.raises(redis.OutOfMemoryError):
        deployment.client.set("small", 1)
    deployment.assert_verdict("degraded", "has reached maxmemory", "CONFIG SET maxmemory")
    assert "no problems" not in tool(deployment.asked, "cluster check").stdout
    assert 'respkv_refusals_total{err="OOM"} 1' in deployment.http.text("/metrics")
    deployment.client.delete("large")
    deployment.assert_verdict("degraded", "refused 1 command with OOM", "maxmemory")


def test_a_full_cache_is_ok_and_its_evictions_are_shown(deployment: Deployment) -> None:
    deployment.client.config_set("maxmemory", "2mb", "maxmemory-policy", "allkeys-lru")
    for number in range(30):
        deployment.client.set(number, "x" * 100_000)
    deployment.assert_verdict("ok", "keys were evicted", "CONFIG SET maxmemory")


def test_a_scripts_own_errors_are_no_refusals(deployment: Deployment) -> None:
    for code in "OOM", "MISCONF", "BUSY":
        with pytest.raises(redis.ResponseError):
            deployment.client.eval("return redis.error_reply(ARGV[1])", 0, f"{code} of mine")
    assert json.loads(tool(deployment.asked, "cluster check --json").stdout)["state"] == "ok"
    metrics = deployment.http.text("/metrics")
    assert 'redis_errors_total{err="BUSY"} 1' in metrics
    assert 'respkv_refusals_total{err="BUSY"} 0' in metrics


def test_connections_that_run_out(deployment: Deployment) -> None:
    full, address = deployment.other, ("127.0.0.1", deployment.other.port)
    full.call("CONFIG", "SET", "maxclients", "50")
    with contextlib.ExitStack() as stack:
        for _ in range(44):
            stack.enter_context(socket.create_connection(address))
        deployment.assert_verdict("ok", "90% of maxclients", "raise maxclients")
        for _ in range(10):
            stack.enter_context(socket.create_connection(address))
        deployment.assert_verdict("degraded", "connections", "raise maxclients", exit_status=1)
        for line in "top --once", "cluster check":
            assert "ask another node" in tool(full, line).stderr
    wait_until(lambda: tool(full, "cluster check").returncode == 0)
    deployment.assert_verdict("degraded", "connections were refused", "raise maxclients")


def test_a_slow_subscriber_before_and_after_it_is_closed(deployment: Deployment) -> None:
    with socket.create_connection(("127.0.0.1", deployment.asked.port)) as subscriber:
        subscriber.sendall(b"CLIENT SETNAME mailer\r\nSUBSCRIBE news\r\n")

        def publish_until(field: str) -> None:
            client = deployment.client
            wait_until(lambda: (client.publish("news", "x" * 500_000), client.info()[field])[1])

        publish_until("respkv_slow_subscribers")
        deployment.client.publish("news", "x" * 2_000_000)
        deployment.assert_verdict("ok", "slow subscribers", "client-output-buffer-limit")
        top = json.loads(tool(deployment.asked, "top --json --scan-seconds 0").stdout)
        row = top["tables"]["connections"]["rows"][0]
        assert (row["name"], row["unread_bytes"] > 10**6) == ("mailer", True)
        publish_until("client_output_buffer_limit_disconnections")
        deployment.assert_verdict("degraded", "clients were disconnected", "the log names them")


def test_a_busy_script_is_logged_and_named(deployment: Deployment) -> None:
    leader = deployment.leader
    leader.call("CONFIG", "SET", "busy-reply-threshold", "50")
    with socket.create_connection(("127.0.0.1", leader.port)) as runner:
        runner.sendall(b'EVAL "while true do end" 0\r\n')
        wait_until(lambda: leader.ask(b"GET key").startswith(b"-BUSY "))
        try:
            deployment.assert_verdict("degraded", "with BUSY", "SCRIPT KILL")
        finally:
            leader.call("SCRIPT", "KILL")
    assert "the script 694a5fe1ddb97a4c6a1bf299d9537c7d3d0f84e7 has run for" in leader.log_text()


def test_options_that_differ_are_named_and_secrets_are_not_shown(deployment: Deployment) -> None:
    asked, other = deployment.asked, deployment.other
    other.call("RESPKV.CONFIG", "LOCAL", "maxmemory", "1gb", "timeout", "99", "loglevel", "warning")
    other.call("CONFIG", "SET", "sentinel-password", "first-secret")
    asked.call("CONFIG", "SET", "sentinel-password", "second-secret")
    deployment.assert_verdict("ok", "maxmemory differs", "CONFIG SET maxmemory")
    text = tool(asked, "cluster check").stdout
    assert f"; 99 on 127.0.0.1:{other.port}.\n" in text
    assert "sentinel-password differs" in text
    assert "-secret" not in text
    assert "loglevel" not in text


def test_a_backup_that_is_missing_or_has_stopped(deployment: Deployment) -> None:
    asked, now_ms = deployment.asked, time.time_ns() // 10**6
    assert "the deployment has no backup" in tool(asked, "cluster check").stdout
    asked.call("RESPKV.BACKUP", "STORED", str(now_ms - 30 * 3_600_000), "0", "0")
    deployment.assert_verdict("ok", "the newest backup is 30 hours old", "backup create")
    asked.call("RESPKV.BACKUP", "STORED", str(now_ms - 600_000), "1", "0")
    deployment.assert_verdict("degraded", "backup follow is 6", "start it again", exit_status=1)
    asked.call("RESPKV.BACKUP", "STORED", str(now_ms + 3_600_000), "1", "0")


def test_add_names_the_options_that_the_new_node_will_keep(nodes, tmp_path) -> None:
    """The last test with these nodes."""
    leader = nodes.leader()
    leader.call("CONFIG", "SET", "maxmemory-samples", "7")
    options = "--cluster-join", f"127.0.0.1:{leader.port}", "--notify-keyspace-events", "KEA"
    new = ServerProcess(tmp_path / "new", *options)
    new.launch()
    try:
        wait_until(lambda: "waits to become a member" in tool(leader, "cluster nodes").stdout)
        added = tool(leader, f"cluster add 127.0.0.1:{new.port} --yes")
    finally:
        new.kill()
    assert added.returncode == 0
    assert "warning: notify-keyspace-events differs between the nodes: empty on" in added.stderr
    assert "maxmemory-samples" not in added.stderr
