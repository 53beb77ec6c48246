"""Replicated mode on real processes: HTTP, Sentinel clients, and options that differ."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from redis.sentinel import Sentinel

from tests.harness.errors import error_of
from tests.harness.http_server import HttpServer
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalReplicated]:
    options = ("--cluster-hold-ms", "60000")  # a loaded machine may cause an election
    with LocalReplicated(
        tmp_path_factory.mktemp("one-server"), "--databases", "4", *options
    ) as server:
        yield server


def test_http_shows_all_nodes_and_each_key_once(server: LocalReplicated) -> None:
    server.clients[0].mset({"one": 1, "other": 2})
    follower = server.followers()[0]
    with HttpServer(follower.port) as http, http.client() as browser:
        wait_until(lambda: browser.get("/status").json()["keys"] == 2)
        http.wait_healthy()
        assert browser.get("/status").json()["nodes_up"] == 3
        assert browser.get("/health/ready").status_code == 200
        (partition,) = browser.get("/cluster").json()["partitions"]
        assert len(partition["followers"]) == 2
    follower.call("CONFIG", "SET", "report-role", "master")
    with HttpServer(follower.port) as http, http.client() as browser:
        http.wait_healthy()
        assert browser.get("/status").json()["keys"] == 2


def test_sentinel_clients_find_the_master_and_its_successor(tmp_path: Path) -> None:
    ports = [listening_port() for _ in range(3)]
    server = LocalReplicated(tmp_path)
    for node, port in zip(server.nodes, ports, strict=True):
        node.options += ("--sentinel-port", str(port))
    with server:
        server.clients[0].config_set("requirepass", "secret")
        sentinel = Sentinel([("127.0.0.1", port) for port in ports], socket_timeout=5)
        master = sentinel.master_for("mymaster", password="secret")

        def address() -> tuple[str, int]:
            return sentinel.discover_master("mymaster")

        wait_until(lambda: error_of(lambda: master.set("key", "value")) == "")
        first = address()
        wait_until(lambda: len(sentinel.discover_slaves("mymaster")) == 2)
        leader = next(node for node in server.nodes if node.port == first[1])
        leader.kill()

        seen = [first]
        wait_until(lambda: error_of(lambda: seen.append(address())) == "" and seen[-1] != first)
        assert master.get("key") == b"value"


def test_mismatched_options_prevent_bootstrap_and_are_logged(tmp_path: Path) -> None:
    ports = [listening_port() for _ in range(2)]
    peers = " ".join(f"127.0.0.1:{port}" for port in ports)
    servers = []
    for port, options in zip(ports, (("--databases", "4"), ("--databases", "8")), strict=True):
        server = ServerProcess(tmp_path / str(port), "--cluster-peers", peers, *options)
        server.options += ("--cluster-port", str(listening_port()))
        server.port = port
        servers.append(server)
    try:
        for server in servers:
            server.launch()
        for server in servers:
            wait_until(lambda at=server: "have different options" in at.log.read_text())
            assert "databases 4" in server.log.read_text()
            assert "databases 8" in server.log.read_text()
    finally:
        for server in servers:
            server.kill()
