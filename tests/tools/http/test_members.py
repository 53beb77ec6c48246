"""Adding, draining and removing nodes over HTTP, without losing keys."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import respkv
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import LocalNode
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


@pytest.fixture
def joining_node(tmp_path: Path, http_cluster: HttpServer):  # type: ignore[no-untyped-def]
    """A node that waits to be added to the cluster."""
    member = http_cluster.get("/cluster/nodes")["members"][0]
    node = LocalNode(tmp_path / "node", "--cluster-join", member["address"])
    node.launch()
    yield node
    if node.is_running:
        node.stop()


def settled(http: HttpServer, node_id: str = "") -> Any:
    """Wait until rebalancing has finished; return the member, or None if there is no such node."""
    seen: list[Any] = []

    def is_settled() -> bool:
        seen.append(http.get("/cluster/nodes"))
        return bool(seen[-1]["is_settled"])

    wait_until(is_settled, lambda: str(seen[-1]))
    return next((row for row in seen[-1]["members"] if row["id"] == node_id), None)


def test_a_node_is_added_drained_reactivated_and_removed(
    http_cluster: HttpServer, joining_node: LocalNode
) -> None:
    http = http_cluster
    assert http.ask("/kv/balance", "PUT", {"value": 100})[0] in (200, 201)
    wait_until(lambda: http.get("/cluster/nodes")["waiting"])
    (waiting,) = http.get("/cluster/nodes")["waiting"]
    assert waiting["address"] == f"127.0.0.1:{joining_node.port}"
    node_id = waiting["id"]
    admin_request = admin_requester(http, f"/cluster/nodes/{node_id}")

    with http.client() as client:
        answer = client.post("/cluster/nodes", json={"id": node_id})
        assert (answer.status_code, answer.headers["Location"]) == (202, "/cluster/nodes")
        assert answer.json()["moving"] > 0
    assert settled(http, node_id)["copies"] > 0

    admin_request("PATCH", {"duty": "drained"})
    member = settled(http, node_id)
    assert (member["duty"], member["copies"]) == ("drained", 0)
    # The answer comes from a single node
    wait_until(lambda: http.get("/cluster/rebalance") == {"moves": []})

    admin_request("PATCH", {"duty": "holding"})
    assert http.ask("/cluster/moves", "DELETE")[0] in (200, 202)
    status, answer = http.ask("/cluster/moves", "POST", {"partition": 0, "to": node_id})
    # A replica was already moving there, so the move may finish at once, or be complete.
    assert status in (200, 202) or "has, or will have, a replica" in answer["detail"]
    assert settled(http, node_id)["copies"] > 0

    admin_request("DELETE")
    assert settled(http, node_id) is None
    wait_until(lambda: not joining_node.is_running)
    assert http.ask(f"/cluster/nodes/{node_id}", "DELETE")[0] == 200  # removal is idempotent
    assert http.get("/kv/balance") == {"value": 100}


def test_a_full_disk_is_a_condition_in_every_report() -> None:
    with respkv.Cluster(replicated=True) as cluster, HttpServer(cluster.nodes[0].port) as http:
        leader = cluster.leader_of("key")
        cluster.fill_disk(next(node for node in cluster.nodes if node is not leader))
        leader.client().set("key", bytes(100_000))
        expected = ["disk_full", "healthy", "healthy"]

        def conditions(path: str, field: str) -> list[str]:
            return sorted(row["condition"] for row in http.get(path)[field])

        wait_until(lambda: sorted(http.get("/status")["conditions"].values()) == expected)
        wait_until(lambda: conditions("/overview", "nodes") == expected)
        wait_until(lambda: conditions("/cluster/nodes", "members") == expected)
        cluster.heal()
        assert leader.client().info("respkv")["failures_tolerated"] == 1


def admin_requester(http: HttpServer, path: str) -> Callable[..., None]:
    """Return a function that sends an admin request to `path` and asserts that it is accepted."""

    def admin_request(method: str, body: Any = None) -> None:
        status, answer = http.ask(path, method, body)
        assert status in (200, 202), answer

    return admin_request


@pytest.mark.parametrize(
    ("method", "path", "body", "status", "reason"),
    [
        ("PUT", "/cluster/copies", {"copies": 4}, 409, "must be between 1 and 3,"),
        ("PUT", "/cluster/copies", {"copies": 0}, 400, "greater than or equal to 1"),
        ("POST", "/cluster/nodes", {}, 409, "GET /cluster/nodes lists the nodes waiting to join"),
        ("POST", "/cluster/nodes", {"id": "0" * 40}, 409, "waiting: none"),
        ("PATCH", f"/cluster/nodes/{'0' * 40}", {"duty": "drained"}, 404, "no node of this"),
        ("POST", "/cluster/moves", {"partition": 99, "to": "0" * 40}, 404, "no node of this"),
    ],
)
def test_a_refusal_says_what_to_do(
    http_cluster: HttpServer, method: str, path: str, body: Any, status: int, reason: str
) -> None:
    found, problem = http_cluster.ask(path, method, body)
    assert (found, reason in problem["detail"]) == (status, True), problem
