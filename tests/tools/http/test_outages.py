"""A separate `respkv http` finds a live member after outages and changes of members."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.harness.dev_cluster import respkv
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system
both_modes = pytest.mark.parametrize("deployment", [LocalCluster, LocalReplicated])
KEYS = [f"/kv/key{number}" for number in range(16)]


def store(http):
    for key in KEYS:
        assert http.ask(key, "PUT", {"value": 1})[0] == 201


def wait_served(http):
    wait_until(lambda: all(http.ask(key) == (200, {"value": 1}) for key in KEYS))


def cpu_seconds(process):
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def change_members(asked, *words):
    result = respkv("cluster", *words, "--port", str(asked.port))
    assert result.returncode == 0, result.stdout + result.stderr


@both_modes
def test_an_outage_is_cheap_and_ends_without_the_first_node(tmp_path, deployment):
    with deployment(tmp_path) as cluster, HttpServer(cluster.nodes[0].port) as http:
        store(http)
        for node in cluster.nodes:
            node.kill()
        began, used = time.monotonic(), cpu_seconds(http.process)
        with ThreadPoolExecutor(32) as clients:
            assert {status for status, _ in clients.map(http.ask, 2 * KEYS)} == {503}
        assert cpu_seconds(http.process) - used < (time.monotonic() - began) / 5
        assert (http.ask("/health/ready")[0], http.get("/status")["state"]) == (503, "down")
        for node in cluster.nodes[1:]:
            node.launch()
        wait_served(http)
        assert len(http.get("/kv")["items"]) == len(KEYS)
        assert http.ask("/health/ready")[0] == 503  # a load balancer asks about the first node


@both_modes
def test_a_wiped_first_node_is_passed_over(tmp_path, deployment):
    with deployment(tmp_path) as cluster, HttpServer(cluster.nodes[0].port) as http:
        store(http)
        first = cluster.nodes[0]
        first.kill()
        first.directory.rename(tmp_path / "lost")
        first.launch()
        wait_served(http)


def test_it_starts_from_any_of_several_nodes_and_is_ready_while_it_can_serve(tmp_path):
    with LocalCluster(tmp_path, default_timeout=True) as cluster:
        first, second, _ = cluster.nodes
        first.kill()
        with HttpServer(0, "--node", f"127.0.0.1:{first.port},127.0.0.1:{second.port}") as http:
            wait_until(lambda: http.ask("/health/ready")[0] == 200)
            wait_until(lambda: http.ask("/kv/key", "PUT", {"value": 1})[0] < 300)
            second.kill()
            wait_until(lambda: "quorum" in str(http.ask("/health/ready")))
            assert http.get("/status")["state"] == "down"


@both_modes
def test_it_follows_the_members_and_ignores_a_stranger_at_the_old_address(tmp_path, deployment):
    mode = ("--cluster-enabled", "no") if deployment is LocalReplicated else ()
    with (
        deployment(tmp_path, count=1) as cluster,
        HttpServer(cluster.nodes[0].port) as http,
    ):
        (old,) = cluster.nodes
        store(http)
        old_id = http.get("/cluster/nodes")["members"][0]["id"]
        new = LocalNode(tmp_path / "new", "--cluster-join", f"127.0.0.1:{old.port}", *mode)
        cluster.nodes.append(new)
        new.launch()
        change_members(old, "add", f"127.0.0.1:{new.port}")
        wait_until(lambda: len(http.get("/cluster")["nodes"]) == 2)
        if not mode:
            change_members(old, "replication-factor", "1", "--yes")
        change_members(new, "remove", old_id, "--yes")
        wait_until(lambda: not old.is_running)
        wait_served(http)
        wait_until(lambda: [each["port"] for each in http.get("/cluster")["nodes"]] == [new.port])
        http.wait_healthy()

        stranger = ServerProcess(tmp_path / "stranger")
        stranger.port = old.port
        with stranger:
            new.kill()
            assert http.ask(KEYS[0], "PUT", {"value": 2})[0] in (503, 504)
            assert http.ask(KEYS[0], "PUT", {"value": 2})[0] == 503
            new.launch()
            wait_served(http)


@both_modes
def test_one_stranger_does_not_replace_the_deployment_but_a_rebuild_does(tmp_path, deployment):
    with deployment(tmp_path) as cluster, HttpServer(cluster.nodes[0].port) as http:
        store(http)
        for node in cluster.nodes:
            node.kill()
        stranger = ServerProcess(tmp_path / "stranger")
        stranger.port = cluster.nodes[0].port
        with stranger:
            wait_until(lambda: "another deployment" in str(http.ask("/health/ready")))
            wait_until(lambda: http.get("/status")["state"] == "down")
            with ThreadPoolExecutor(len(KEYS)) as clients:
                assert {status for status, _ in clients.map(http.ask, KEYS)} == {503}
            assert "All keys are available" not in http.get("/status")["reason"]
            for node in cluster.nodes[1:]:
                node.launch()
            wait_served(http)
        for node in cluster.nodes[1:]:
            node.kill()
        for node in cluster.nodes:
            node.directory.rename(node.directory.with_suffix(".lost"))
            node.launch()
        wait_until(lambda: {http.ask(key)[0] for key in KEYS} == {404})
        wait_until(lambda: http.ask("/health/ready")[0] == 200)
        http.wait_healthy()
