"""Nodes join and leave clusters of real processes while clients keep writing."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import hiredis
import pytest
import redis

from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.membership.admin import address, cluster_cli, wait_for_log


@contextmanager
def writing(port: int) -> Iterator[list[int]]:
    """Increment counters through a cluster client during the block; any error fails the test."""
    counted: list[int] = []
    stopping = threading.Event()

    def count() -> None:
        with redis.RedisCluster("127.0.0.1", port) as client:
            while not stopping.is_set():
                counted.append(sum(client.incr(f"counter {at}") for at in range(20)))

    thread = threading.Thread(target=count)
    thread.start()
    try:
        yield counted
        assert thread.is_alive()
    finally:
        stopping.set()
        thread.join()


@pytest.mark.system
def test_a_node_joins_and_another_one_leaves_under_load(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        first, second, _ = local_cluster.nodes
        new_node = LocalNode(tmp_path / "new", "--cluster-join", address(first))
        local_cluster.nodes.append(new_node)
        new_node.launch()
        wait_for_log(new_node, "respkv cluster add")
        with writing(second.port) as counted:
            added = cluster_cli(second, "add", address(new_node))
            assert added.returncode == 0, added.stderr
            assert cluster_cli(second, "check").stdout.startswith("no problems found: 4 nodes")
            removed = cluster_cli(first, "remove", address(first))
            assert removed.returncode == 0, removed.stderr
            assert first.process.wait(30) == 0
            before = len(counted)
            wait_until(lambda: len(counted) > before + 2)
        local_cluster.nodes.remove(first)
        local_cluster.wait_ready()
        assert int(local_cluster.at_leader(b"GET", b"counter 0")) >= len(counted)
        first.launch()
        assert first.process.wait(30) != 0
        assert "was replaced or removed" in first.log_text()
        assert local_cluster.errors_logged() == []


@pytest.mark.system
def test_a_stalled_join_names_the_node_that_is_down(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        first = local_cluster.nodes[0]
        new_node = LocalNode(tmp_path / "new", "--cluster-join", address(first))
        local_cluster.nodes.append(new_node)
        new_node.launch()
        wait_for_log(new_node, "respkv cluster add")
        new_node.kill()
        stalled = cluster_cli(first, "add", address(new_node), "--timeout", "9")
        assert f"waiting for {address(new_node)}, which is unreachable" in stalled.stderr
        new_node.launch()
        added = cluster_cli(first, "add", address(new_node))
        assert added.returncode == 0, added.stderr


@pytest.mark.system
def test_a_server_with_clients_becomes_the_first_of_three(tmp_path: Path) -> None:
    holding = ("--cluster-hold-ms", "60000")  # commands outlast a slow election
    options = (*holding, "--cluster-port", str(LocalNode(tmp_path / "unused").bus_port))
    with ServerProcess(tmp_path / "one", *options) as one:
        client = redis.Redis(port=one.port, db=3, socket_timeout=WAIT_TIMEOUT_SECONDS)
        client.set("before", "kept")
        number = client.client_id()
        assert cluster_cli(one, "grow").returncode == 0
        others = []
        try:
            for name in ("two", "three"):
                port = str(LocalNode(tmp_path / "unused").bus_port)
                joining = ("--cluster-join", address(one), "--cluster-port", port)
                other = ServerProcess(tmp_path / name, *holding, *joining)
                others.append(other)
                other.launch()
                wait_until(lambda other=other: "cluster add" in other.log.read_text())
                added = cluster_cli(one, "add", address(other))
                assert added.returncode == 0, added.stderr
                other.wait_ready()
            assert client.client_id() == number
            client.set("after", "kept")
            one.kill()
            with redis.Redis(
                port=others[0].port, db=3, socket_timeout=WAIT_TIMEOUT_SECONDS
            ) as other_client:
                assert other_client.mget("before", "after") == [b"kept"] * 2
            one.launch()
            one.wait_ready()
            assert client.mget("before", "after") == [b"kept"] * 2
        finally:
            client.close()
            for other in others:
                other.stop()


@pytest.mark.system
def test_a_refused_joining_node_logs_the_reason(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-secret", "right") as local_cluster:
        first = local_cluster.nodes[0]
        stranger = LocalNode(tmp_path / "s", "--cluster-join", address(first))
        stranger.options = (*stranger.options, "--cluster-secret", "wrong")
        alone = ServerProcess(tmp_path / "a", "--cluster-join", address(first))
        alone.options = (*alone.options, "--cluster-secret", "right", "--cluster-port", "0")
        try:
            stranger.launch()
            alone.launch()
            wait_for_log(stranger, "cluster-secret does not match")
            wait_until(lambda: "have cluster-enabled yes" in alone.log.read_text())
        finally:
            stranger.kill()
            alone.kill()
        unknown = cluster_cli(first, "add", "127.0.0.1:1")
        assert unknown.returncode == 1
        assert "no node 127.0.0.1:1 is waiting to join" in unknown.stderr
        too_few = cluster_cli(first, "remove", address(first))
        assert "only 2 nodes would remain for a replication factor of 3" in too_few.stderr
        assert local_cluster.errors_logged() == []


@pytest.mark.system
def test_a_permanently_lost_node_can_be_removed(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        first, second, lost = local_cluster.nodes
        lost.kill()
        local_cluster.wait_ready()
        assert "partitions are under-replicated" in cluster_cli(first, "check").stdout
        listed = cluster_cli(first, "partitions", "--list").stdout.splitlines()
        assert listed[0].split()[:5] == ["partition", "slots", "keys", "size", "requests/s"]
        assert [f"{address(lost)} down" in line for line in listed[1:]] == [True] * 6
        assert f"{address(lost)}: repair " in cluster_cli(second, "status").stdout
        local_cluster.nodes.remove(lost)
        removed = cluster_cli(first, "remove", address(lost))
        assert removed.returncode == 0, removed.stderr
        local_cluster.wait_ready()
        for number in range(40):
            assert local_cluster.at_leader(b"SET", b"key:%d" % number, b"v") == b"OK"
        assert "2 active nodes for a replication factor of 3" in cluster_cli(second, "check").stdout
        assert local_cluster.errors_logged() == []


def test_an_invalid_admin_request_changes_nothing(cluster: SimulatedCluster) -> None:
    for words in ("", "FROB", "ADD", "REMOVE a b", "COPIES x", "COPIES -1", "MOVE 0", "MOVE 99 x"):
        for node in cluster.nodes:
            reply = node.call("RESPKV.MEMBERS", *words.split(" "))
            assert isinstance(reply, hiredis.ReplyError), words
    cluster.wait_ready()


@pytest.mark.slow
@pytest.mark.parametrize("earlier", [("SET", "1"), ("BLPOP", "0.001")])
def test_a_connection_is_served_after_its_partition_has_left_and_returned(earlier) -> None:
    with SimulatedCluster("--cluster-partitions", "4", count=4) as cluster:
        node = cluster.nodes[0]
        key, client = cluster.key_led_by(node), node.raw_client()
        for _ in range(20):
            client.call(earlier[0], key, earlier[1])
        assert node.call("SET", key, "kept") == b"OK"
        for request in ("DRAIN", "ADD"):
            node.call("RESPKV.MEMBERS", request, address(node))
            cluster.advance(2)
            cluster.wait_settled()
        assert client.call("GET", key) == b"kept"
        assert client.call("APPEND", key, "!") == 5
