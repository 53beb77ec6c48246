"""Health, status, cluster membership and key ownership over HTTP."""

from pathlib import Path

import pytest

from respkv.data.keyspace.slots import slot_of
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.admin import node_id, wait_for_log, wipe

pytestmark = pytest.mark.system


def test_only_health_checks_need_no_password(tmp_path: Path) -> None:
    with (
        ServerProcess(tmp_path / "data", "--requirepass", "secret") as server,
        HttpServer(server.port, "--password", "secret") as http,
    ):
        assert http.ask("/health/live") == (200, {"status": "alive"})
        assert http.ask("/health/ready") == (200, {"status": "ready"})
        for path in ("/status", "/overview", "/metrics", "/cluster", "/node-info"):
            assert http.ask(path)[0] == 401


def test_readiness_reports_a_wrong_password(tmp_path: Path) -> None:
    with (
        ServerProcess(tmp_path / "data", "--requirepass", "secret") as server,
        HttpServer(server.port, "--password", "other") as http,
    ):
        status, problem = http.ask("/health/ready")
        assert status == 503
        assert "password" in problem["detail"]


def test_a_standalone_server_describes_itself(server: ServerProcess) -> None:
    server.ask(b"SET key value")
    with HttpServer(server.port) as http:
        http.wait_healthy()
        assert http.get("/keys")["keys"] == 1
        found = http.get("/node-info")
        assert (found["port"], found["is_cluster"], found["loading"]) == (server.port, False, False)
        assert found["process_id"] == server.process.pid
        owner = http.get("/cluster/owner/key")
        assert (owner["slot"], owner["owner"]["port"]) == (slot_of(b"key"), server.port)
        assert http.ask("/dev/writer")[0] == 404
        status, problem = http.ask("/cluster/nodes", "POST", {"replaces": "0" * 40})
        assert status == 409
        assert "not part of a cluster" in problem["detail"]


@pytest.mark.parametrize(
    ("path", "key"),
    [
        ("plain", b"plain"),
        ("a/b%2Fc%20d", b"a/b/c d"),
        ("%7Btag%7Drest", b"{tag}rest"),
        ("%FF%00", b"\xff\0"),
        ("a%0Ab%0A", b"a\nb\n"),
        ("%C3%BC%3F", "ü?".encode()),
    ],
)
def test_the_owner_is_found_for_any_key(
    server: ServerProcess, path: str, key: bytes, http: HttpServer
) -> None:
    assert http.get(f"/cluster/owner/{path}")["slot"] == slot_of(key)


@pytest.fixture(scope="module")
def http(shared_server: ServerProcess):  # type: ignore[no-untyped-def]
    with HttpServer(shared_server.port) as http:
        yield http


def test_a_lost_node_is_replaced_over_http(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        lost, second, third = local_cluster.nodes
        old_id = node_id(lost)
        with HttpServer(second.port) as http:
            http.wait_healthy()
            ring = http.get("/cluster/ring")
            assert {node["id"] for node in ring["nodes"]} == set(map(node_id, local_cluster.nodes))
            assert {len(node["virtual_nodes"]) for node in ring["nodes"]} == {256}
            slots = [pair for row in ring["partitions"] for pair in row["slots"]]
            assert sum(last - first + 1 for first, last in slots) == 16384

            assert http.ask("/cluster/nodes/nobody", "DELETE")[0] == 404
            wipe(lost)
            lost.launch()
            wait_for_log(lost, f"respkv cluster replace {old_id} --with ")
            local_cluster.nodes = [second, third]
            local_cluster.wait_ready()
            local_cluster.nodes = [lost, second, third]
            wait_until(lambda: "too few nodes" in str(http.get("/status")["operations"]))
            wait_until(lambda: 'respkv_repair_nodes{state="held"} 1' in http.text("/metrics"))
            answers = []

            def is_replaced() -> bool:
                answers.append(http.ask("/cluster/nodes", "POST", {"replaces": old_id}))
                return answers[-1][0] == 200

            wait_until(is_replaced, lambda: str(answers[-1]))
            assert {status for status, _ in answers} <= {200, 202, 503}
            lost.wait_ready()
            assert answers[-1][1]["new"] == node_id(lost) != old_id
            # A partition whose leadership is being transferred to the new node is not counted as
            # done.
            wait_until(lambda: http.ask(f"/cluster/nodes/{old_id}", "DELETE") == answers[-1])
            wait_until(lambda: http.get("/status")["state"] == "ok")
            again = http.get("/cluster/ring")  # the replacement inherits the virtual nodes
            tokens = {node["port"]: node["virtual_nodes"] for node in ring["nodes"]}
            assert {node["port"]: node["virtual_nodes"] for node in again["nodes"]} == tokens
