"""Fan-out: FLUSHALL, DBSIZE, KEYS, SCAN and RANDOMKEY cover all keys or fail, with any slot map."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

import pytest
import redis

from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.wait import wait_until

KEYS = [b"key:%d" % number for number in range(300)]


@pytest.fixture
def filled(cluster: SimulatedCluster) -> SimulatedCluster:
    """Three nodes with keys in all slots."""
    with closing(cluster.nodes[0].redis_cluster()) as client:
        client.mset_nonatomic(dict.fromkeys(KEYS, b"v"))
    return cluster


def ask(node: SimulatedNode, *argv: bytes | str) -> Any:
    """Return a reply, retrying as clients do after a change of leader or slot map."""
    while True:
        reply = node.call(*argv)
        if not str(reply).startswith(("CLUSTERDOWN", "TRYAGAIN")):
            return reply


def scan(node: SimulatedNode) -> list[bytes]:
    """Return the keys that a full SCAN of one node finds."""
    found: list[bytes] = []
    cursor = b"0"
    while True:
        cursor, keys = ask(node, "SCAN", cursor, "COUNT", "20")
        found += keys
        if cursor == b"0":
            return found


def leads(node: SimulatedNode, key: bytes) -> bool:
    return not isinstance(node.call("GET", key), Exception)


@contextmanager
def killed(cluster: SimulatedCluster, node: SimulatedNode) -> Iterator[list[SimulatedNode]]:
    """Kill a node during the block; yield the other nodes once they lead all partitions."""
    others = [other for other in cluster.nodes if other is not node]
    node.kill()
    cluster.wait_ready()
    yield others
    cluster.start(node)


def test_flushall_at_any_node_removes_all_keys(filled: SimulatedCluster) -> None:
    assert filled.nodes[1].call("FLUSHALL") == b"OK"
    assert [ask(node, "DBSIZE") for node in filled.nodes] == [0, 0, 0]


def test_flushall_by_a_client_that_does_not_know_a_master(filled: SimulatedCluster) -> None:
    with killed(filled, filled.nodes[1]) as others:
        client = others[0].redis_cluster()
    assert len(client.get_primaries()) == 2
    assert client.flushall()
    client.close()
    assert [scan(node) for node in filled.nodes] == [[], [], []]


def test_randomkey_at_any_node_finds_the_only_key(cluster: SimulatedCluster) -> None:
    key = cluster.key_led_by(cluster.nodes[0])
    cluster.at_leader("SET", key, "v")
    assert [node.call("RANDOMKEY") for node in cluster.nodes] == [key] * 3


def test_nodes_report_the_same_keys_while_leaders_move(filled: SimulatedCluster) -> None:
    first, *others = filled.nodes
    sizes = [ask(node, "DBSIZE") for node in filled.nodes]
    assert sum(sizes) == len(KEYS)
    key = filled.key_led_by(others[0])
    found = scan(first)
    assert first.call("CLUSTER", "FAILOVER") == b"OK"

    def has_taken_over() -> bool:
        first.call("CLUSTER", "FAILOVER")  # the preferred leader may already have reclaimed it
        return leads(first, key)

    wait_until(has_taken_over)
    for node in others:
        found += scan(node)
    assert sorted(found) == sorted(KEYS)
    assert [ask(node, "DBSIZE") for node in filled.nodes] == sizes
    assert sum([len(ask(node, "KEYS", "*")) for node in filled.nodes]) == len(KEYS)


def test_other_nodes_report_the_keys_of_an_unreachable_node(filled: SimulatedCluster) -> None:
    key = filled.key_led_by(filled.nodes[2])
    with killed(filled, filled.nodes[2]) as others:
        found: list[bytes] = []
        for leader, scanned in (others[::-1], others):  # leaders move between the two scans
            assert leader.call("CLUSTER", "FAILOVER") == b"OK"
            wait_until(lambda leader=leader: leads(leader, key))
            found += scan(scanned)
        assert sorted(found) == sorted(KEYS)
        assert sum([ask(node, "DBSIZE") for node in others]) == len(KEYS)


@pytest.mark.parametrize("command", [["DBSIZE"], ["KEYS", "*"], ["SCAN", "0"]])
@pytest.mark.recent_redis_py
def test_a_client_with_a_stale_slot_map_gets_one_error_when_a_master_returns(
    filled: SimulatedCluster, command: list[str]
) -> None:
    with killed(filled, filled.nodes[0]) as others:
        client = others[0].redis(single_connection_client=True)
        client.execute_command("CLUSTER SLOTS")
    with pytest.raises(redis.exceptions.ClusterDownError, match="A master has come back"):
        client.execute_command(*command)
    assert client.execute_command(*command)
    client.close()


@pytest.mark.recent_redis_py
def test_redis_py_finds_all_keys_with_a_map_that_lacks_a_master(filled: SimulatedCluster) -> None:
    with killed(filled, filled.nodes[0]) as others:
        client = others[0].redis_cluster()
        assert len(client.get_primaries()) == 2
    assert sorted(client.scan_iter(count=50)) == sorted(KEYS)
    client.close()


def test_redis_py_mistakes_no_master_for_a_replica(filled: SimulatedCluster) -> None:
    """With cluster-announce-replicas, each node also appears as a replica in CLUSTER SLOTS."""
    for node in filled.nodes:
        assert node.call("CONFIG", "SET", "cluster-announce-replicas", "yes") == b"OK"
    with closing(filled.nodes[0].redis_cluster()) as client:
        assert len(client.get_primaries()) == 3
        assert {len(nodes) for nodes in client.nodes_manager.slots_cache.values()} == {1, 3}
        assert sorted(client.scan_iter()) == sorted(KEYS)
