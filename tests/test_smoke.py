"""One test each of a real server, a real cluster and HTTP; the `system` tier has the rest."""

from pathlib import Path

import redis

from tests.harness.http_server import HttpServer, value_of
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess


def test_a_server_keeps_an_acknowledged_write_through_kill_9(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server:
        with redis.Redis(port=server.port) as client:
            assert client.set("order:1", "paid")
        server.kill()
        server.start()
        with redis.Redis(port=server.port) as client:
            assert client.get("order:1") == b"paid"


def test_a_cluster_keeps_an_acknowledged_write_when_its_leader_is_killed(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        with redis.RedisCluster("127.0.0.1", local_cluster.nodes[0].port) as client:
            assert client.set("order:1", "paid")
        local_cluster.leader_of(b"order:1").kill()
        local_cluster.wait_ready()
        assert local_cluster.at_leader(b"GET", b"order:1") == b"paid"
        assert local_cluster.errors_logged() == []


def test_http_and_redis_clients_share_their_keys(server: ServerProcess) -> None:
    with HttpServer(server.port) as process, process.client() as http:
        assert http.put("/kv/order:1", json={"value": "paid"}).is_success
        assert value_of(http.get("/kv/order:1")) == "paid"
    with redis.Redis(port=server.port) as client:
        assert client.get("order:1") == b"paid"
