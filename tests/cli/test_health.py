"""Health as the probes, `respkv cluster` and HTTP report it for paused, isolated and starting nodes."""

import json
import shutil
import socket
import subprocess
import time
from pathlib import Path

import httpx
import pytest
import redis

from tests.harness.dev_cluster import free_ports, respkv
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


def tool(node: ServerProcess, line: str) -> subprocess.CompletedProcess[str]:
    return respkv(*line.split(), "--port", str(node.port))


@pytest.mark.parametrize("kind", [LocalCluster, LocalReplicated], ids=["cluster", "replicated"])
def test_every_tool_reports_a_paused_node_and_then_quorum_loss(
    tmp_path: Path, kind: type[LocalCluster]
) -> None:
    with kind(tmp_path, default_timeout=True) as nodes, HttpServer(nodes.nodes[0].port) as http:
        queried, paused, last = nodes.nodes
        wait_until(
            lambda: "tolerates 1 more node failure\n" in tool(queried, "cluster check").stdout
        )
        wait_until(lambda: http.get("/status")["failures_tolerated"] == 1)

        paused.pause()
        wait_until(lambda: f"{paused.port} is unreachable" in tool(queried, "cluster check").stdout)
        wait_until(lambda: tool(queried, "cluster status").returncode == 0)
        check = tool(queried, "cluster check")
        assert check.returncode == 1
        assert check.stdout.endswith("the cluster tolerates no more node failures\n")
        status = json.loads(tool(queried, "cluster status --json").stdout)
        assert status["down"] == [f"127.0.0.1:{paused.port}"]
        assert status["health"] != "ok"
        assert status["failures_tolerated"] == 0
        wait_until(lambda: http.get("/status")["state"] == "degraded")
        assert f"127.0.0.1:{paused.port} is unreachable" in http.get("/status")["problems"]
        assert tool(queried, "wait-ready").returncode == 0

        last.pause()
        wait_until(lambda: "no quorum" in tool(queried, "healthcheck --ready").stderr)
        assert tool(queried, "healthcheck --ready").returncode == 1
        assert tool(queried, "wait-ready --timeout 1").returncode == 1
        assert http.ask("/health/ready")[0] == 503
        assert "raised alarm no_quorum" in tool(queried, "cluster check").stdout
        for liveness in ("ping", "healthcheck", "healthcheck --live"):
            result = tool(queried, liveness)
            assert (result.returncode, "ready" in result.stdout) == (0, False)

        nodes.resume(paused, last)
        wait_until(lambda: tool(queried, "cluster check").stdout.startswith("no problems found"))


def test_a_wiped_node_is_to_be_replaced_and_adding_it_warns(tmp_path: Path) -> None:
    with LocalReplicated(tmp_path) as nodes:
        queried, (lost, _) = nodes.leader(), nodes.followers()
        listed = json.loads(tool(queried, "cluster nodes --json").stdout)
        (old_id,) = [each["id"] for each in listed if each["port"] == lost.port]
        lost.kill()
        shutil.rmtree(lost.directory)
        lost.launch()
        advice = f"respkv cluster replace {old_id} --with "
        wait_until(lambda: advice in tool(queried, "cluster nodes").stdout)
        new_id = tool(queried, "cluster nodes").stdout.split()[-1]
        check = tool(queried, "cluster check").stdout
        assert advice + new_id in check
        assert "cluster add" not in check
        assert "this node waits to join a cluster" in tool(lost, "ping").stderr

        way_out = f"cluster remove {old_id}"
        added = tool(queried, f"cluster add {new_id}")
        assert (added.returncode, way_out in added.stderr) == (0, True)
        assert "another member now has its address" in tool(queried, "cluster check").stdout
        assert tool(queried, way_out).returncode == 0
        wait_until(lambda: "no problems found: 3 nodes" in tool(queried, "cluster check").stdout)


def test_check_and_status_report_a_follow_that_is_behind(tmp_path: Path) -> None:
    with LocalReplicated(tmp_path) as nodes:
        queried, stale, _ = nodes.nodes
        now_ms = time.time_ns() // 10**6
        stale.call("RESPKV.BACKUP", "STORED", str(now_ms - 3_600_000), "1", "0")
        check = tool(queried, "cluster check")
        assert (check.returncode, "respkv backup follow is 3,6" in check.stdout) == (1, True)
        status = tool(queried, "cluster status")
        assert (status.returncode, "respkv backup follow is 3,6" in status.stdout) == (0, True)
        queried.call("RESPKV.BACKUP", "STORED", str(time.time_ns() // 10**6), "1", "0")
        assert "behind" not in tool(queried, "cluster check").stdout  # the newest report counts


def test_the_advice_without_a_quorum_is_a_restart_and_after_a_wipe_a_restore(
    tmp_path: Path,
) -> None:
    with LocalReplicated(tmp_path) as nodes:
        survivor, lost = nodes.leader(), nodes.followers()
        survivor.call("SET", "key", "precious")
        listed = json.loads(tool(survivor, "cluster nodes --json").stdout)
        (old_id,) = [each["id"] for each in listed if each["port"] == lost[0].port]
        for follower in lost:
            follower.kill()
        wait_until(lambda: "slots  0 of 16384" in tool(survivor, "cluster status").stdout)
        listed = json.loads(tool(survivor, "cluster nodes --json").stdout)
        assert [each["slots"] for each in listed] == [0, 0, 0]
        for subcommand in ("status", "check"):
            result = tool(survivor, f"cluster {subcommand}")
            assert result.returncode == 1
            assert "1 partition has no quorum: its keys cannot be read or written" in result.stdout
            assert "tolerates" not in result.stdout
        assert "docs/maintenance.md#loss-of-quorum" in result.stdout
        assert "cluster replace" not in result.stdout
        assert "cluster remove" not in result.stdout
        assert "\n  start the nodes that are down" in result.stdout
        waited = tool(survivor, f"cluster remove {old_id} --timeout 0")
        assert waited.stdout.startswith("waiting, because the cluster has no quorum: start the")

        for node in lost:
            shutil.rmtree(node.directory)
            node.launch()
        way_out = "respkv restore --from-dir"
        wait_until(lambda: all(way_out in node.log_text() for node in lost))
        wait_until(lambda: "no node can be replaced" in tool(survivor, "cluster check").stdout)
        check = tool(survivor, "cluster check").stdout
        assert way_out in check
        assert not any(f"cluster {change}" in check for change in ("replace", "remove", "add"))
        with HttpServer(survivor.port) as http:
            wait_until(lambda: "loading or waiting to join" in http.get("/status")["reason"])
            status, problem = http.ask("/cluster/nodes", "POST", {"replaces": old_id})
            assert (status, way_out in problem["detail"]) == (409, True)
        for change in ("replace", "remove"):
            refused = tool(survivor, f"cluster {change} {old_id}")
            assert (refused.returncode, way_out in refused.stderr) == (1, True)

        survivor.kill()
        with ServerProcess(tmp_path / "new") as new:
            restored = respkv(
                "restore", "--from-dir", str(survivor.directory), "--port", str(new.port)
            )
            assert restored.returncode == 0, restored.stderr
            assert redis.Redis(port=new.port).get("key") == b"precious"


def test_http_sends_no_write_to_a_node_known_to_be_down(tmp_path: Path) -> None:
    with (
        LocalCluster(tmp_path, default_timeout=True) as nodes,
        HttpServer(nodes.nodes[0].port) as http,
    ):
        queried, paused, _ = nodes.nodes
        path = f"/kv/{nodes.key_led_by(paused).decode()}"
        assert http.ask(path, "PUT", {"value": "before"})[0] == 201
        paused.pause()
        wait_until(lambda: b",fail" in queried.call("CLUSTER", "NODES"))
        assert http.ask(path, "PUT", {"value": "after"})[0] == 200


def test_a_restarted_member_answers_ping_only_once_it_has_applied_its_log(tmp_path: Path) -> None:
    with LocalReplicated(tmp_path) as nodes:
        follower = nodes.followers()[0]
        with nodes.leader().raw_client() as client:
            for _ in range(20):
                client.pipeline(*["INCR k"] * 5000)
        assert follower.call("GET", "k") == b"100000"
        applied = int(follower.info("respkv")["applied_index"])
        follower.kill()
        follower.launch()
        follower.wait_ready()
        assert int(follower.info("respkv")["applied_index"]) >= applied - 1  # one may be unsynced


def test_healthcheck_fails_with_a_wrong_password(tmp_path: Path) -> None:
    with ServerProcess(tmp_path, "--requirepass", "right") as server:
        assert tool(server, "healthcheck --password right").stdout == "ready\n"
        assert tool(server, "healthcheck --password wrong").returncode == 1
        assert tool(server, "healthcheck --ready").returncode == 1


def test_the_tools_explain_a_missing_password(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with ServerProcess(tmp_path, "--requirepass", "right") as server:
        monkeypatch.setenv("RESPKV_REQUIREPASS_FILE", str(tmp_path / "nosuch"))
        for line in ("ping", "cluster status", "cluster check"):
            result = tool(server, line)
            assert result.returncode == 1
            assert f"{tmp_path / 'nosuch'}: No such file" in result.stderr
            assert "set RESPKV_REQUIREPASS_FILE or pass --password" in result.stderr
        assert tool(server, "healthcheck").returncode == 0


def test_wait_ready_works_for_a_user_who_may_only_ping(tmp_path: Path) -> None:
    with ServerProcess(tmp_path) as server, redis.Redis(port=server.port) as client:
        client.execute_command("ACL", "SETUSER", "probe", "on", ">word", "+ping")
        assert tool(server, "wait-ready --user probe --password word").returncode == 0
        result = tool(server, "healthcheck --ready --user probe --password word")
        assert (result.returncode, "NOPERM" in result.stderr) == (1, True)


def test_every_probe_passes_while_a_script_is_busy(tmp_path: Path) -> None:
    with (
        ServerProcess(tmp_path / "data", "--busy-reply-threshold", "10") as node,
        HttpServer(node.port) as http,
        socket.create_connection(("127.0.0.1", node.port)) as runner,
    ):
        runner.sendall(b'EVAL "while true do end" 0\r\n')
        wait_until(lambda: node.ask(b"PING").startswith(b"-BUSY "))
        for path in ("/health/live", "/health/ready"):
            assert http.ask(path)[0] == 200
        for probe in ("healthcheck", "healthcheck --live", "healthcheck --ready", "ping"):
            result = tool(node, probe)
            assert (result.returncode, "BUSY" in result.stdout) == (0, True), probe
        assert tool(node, "wait-ready --timeout 5").returncode == 0
        assert node.ask(b"SCRIPT KILL") == b"+OK\r\n"


def test_the_check_names_the_nodes_whose_fsync_policies_differ(tmp_path: Path) -> None:
    with LocalReplicated(tmp_path, "--appendfsync", "everysec") as cluster:
        first, second, _ = cluster.nodes
        assert "appendfsync" not in tool(first, "cluster check").stdout
        assert second.call("CONFIG", "SET", "appendfsync", "always") == b"OK"
        expected = f"appendfsync differs between the nodes: always on 127.0.0.1:{second.port}; "
        assert expected in tool(first, "cluster check").stdout


def test_wait_ready_waits_for_the_health_port(tmp_path: Path) -> None:
    port = free_ports(1)
    with ServerProcess(tmp_path / "data", "--http-port", str(port)) as server:
        assert tool(server, "wait-ready").returncode == 0
        url = f"http://127.0.0.1:{port}/health/ready"
        assert httpx.get(url, trust_env=False, timeout=60).is_success
