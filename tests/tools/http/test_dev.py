"""Killing dev-cluster nodes over HTTP, while its writer loses no acknowledged write."""

import pytest

from respkv.tools.admin.dev_state import control_path
from tests.harness.dev_cluster import DevCluster
from tests.harness.http_server import HttpServer
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


def test_a_node_is_killed_paused_and_started_and_no_write_is_lost() -> None:
    with (
        DevCluster("--ephemeral") as cluster,
        HttpServer(cluster.port, "--dev-control", control_path(cluster.port)) as http,
    ):
        assert http.get("/overview")["is_dev"]
        figures = [http.get("/dev/writer")]

        def makes_progress() -> bool:
            """Return whether 100 more writes were acknowledged since the last success."""
            now = http.get("/dev/writer")
            if now["acknowledged"] < figures[-1]["acknowledged"] + 100:
                return False
            figures.append(now)
            return True

        wait_until(makes_progress)
        status, node = http.ask("/dev/nodes/2/kill", "POST")
        assert (status, node["state"]) == (200, "killed")
        wait_until(lambda: http.get("/overview")["state"] == "degraded")
        wait_until(makes_progress)
        status, problem = http.ask("/dev/nodes/2/pause", "POST")
        assert (status, "; use start" in problem["detail"]) == (409, True)
        assert http.ask("/dev/nodes/2/start", "POST")[0] == 200
        wait_until(lambda: http.get("/overview")["state"] == "ok")
        assert http.ask("/dev/nodes/3/pause", "POST")[1]["state"] == "paused"
        wait_until(lambda: http.get("/overview")["state"] == "degraded")
        wait_until(makes_progress)
        assert http.ask("/dev/nodes/3/resume", "POST")[1]["state"] == "running"
        wait_until(lambda: http.get("/overview")["state"] == "ok")
        wait_until(makes_progress)
        assert figures[-1]["lost"] == 0
        assert http.ask("/dev/nodes/9/kill", "POST")[0] == 409
        assert http.ask("/dev/nodes/1/explode", "POST")[0] == 400
