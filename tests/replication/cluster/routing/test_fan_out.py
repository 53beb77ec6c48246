"""Fan-out: FLUSHALL, DBSIZE, KEYS, SCAN and RANDOMKEY cover all keys or fail, with any slot map."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

import pytest
import redis

from respkv.data.keyspace.slots import slot_of
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.wait import wait_until
from tests.replication.cluster.routing.listings import ListingCluster
from tests.simulation.few_seeds import run_until_exercised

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


@pytest.mark.slow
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


def take_over(node: SimulatedNode, key: bytes) -> None:
    """Make a node the leader of a key for good."""
    for other in node.machine._network.nodes.values():
        other.member.view.reclaims_leadership = False
    wait_until(lambda: node.call("CLUSTER", "FAILOVER") and leads(node, key))


def assert_masters_list_their_slots(cluster: SimulatedCluster) -> None:
    """Check every row of CLUSTER SLOTS, and that KEYS and DBSIZE count each key once."""
    rows = cluster.running()[0].call("CLUSTER", "SLOTS")
    for node in cluster.running():
        ranges = [range(first, last + 1) for first, last, at, *_ in rows if at[1] == node.port]
        own = sorted(key for key in KEYS if any(slot_of(key) in each for each in ranges))
        assert set(scan(node)) >= set(own)
        assert sorted(ask(node, "KEYS", "*")) == own
        assert ask(node, "DBSIZE") == len(own)


def test_each_key_is_listed_once_while_the_leaders_stay(filled: SimulatedCluster) -> None:
    assert sorted(key for node in filled.nodes for key in scan(node)) == sorted(KEYS)
    assert_masters_list_their_slots(filled)


@pytest.mark.slow
def test_the_master_of_a_slot_lists_it_after_a_failover(filled: SimulatedCluster) -> None:
    take_over(filled.nodes[0], filled.key_led_by(filled.nodes[1]))
    filled.advance(1)
    assert_masters_list_their_slots(filled)


@pytest.mark.slow
def test_the_master_of_a_slot_lists_it_while_a_node_is_down(filled: SimulatedCluster) -> None:
    key = filled.key_led_by(filled.nodes[2])
    filled.nodes[2].kill()
    filled.wait_ready()
    for leader in filled.running():
        take_over(leader, key)
        filled.advance(11)
        assert_masters_list_their_slots(filled)


@pytest.mark.slow
def test_scans_miss_nothing_if_slots_move_to_a_node_that_was_asked(
    filled: SimulatedCluster,
) -> None:
    first, second, third = filled.nodes
    key = filled.key_led_by(third)
    take_over(second, key)  # so it is neither at its preferred leader before, nor afterwards
    found = scan(first)
    take_over(first, key)
    filled.advance(30)
    assert {*found, *scan(second)} == set(KEYS)


@pytest.mark.slow
def test_keys_misses_nothing_if_a_client_repeats_it_only_where_it_failed(filled) -> None:
    first, second, third = filled.nodes
    key = filled.key_led_by(second)
    found = ask(first, "KEYS", "*")
    take_over(first, key)
    assert {*found, *ask(second, "KEYS", "*"), *ask(third, "KEYS", "*")} == set(KEYS)
    filled.advance(11)
    assert_masters_list_their_slots(filled)


@pytest.mark.parametrize("command", ["DBSIZE", "KEYS *"])
def test_a_count_that_may_miss_moved_slots_gets_one_error(
    filled: SimulatedCluster, command
) -> None:
    first, second, _ = filled.nodes
    ask(first, "DBSIZE")
    with InlineClient(second) as client, InlineClient(second) as other:
        assert client("CLUSTER SLOTS")
        take_over(first, filled.key_led_by(second))
        assert other("CLUSTER SLOTS")
        assert not other(command)  # it knows the new masters
        assert "Slots have just moved" in client(command)
        assert not client(command)
    with InlineClient(second) as retrying:
        assert not retrying(command)


def test_a_count_that_begins_after_a_failover_gets_no_error(filled: SimulatedCluster) -> None:
    take_over(filled.nodes[0], filled.key_led_by(filled.nodes[1]))
    filled.advance(1)
    assert sum([node.call("DBSIZE") for node in filled.nodes[::-1]]) == len(KEYS)


@pytest.mark.slow
def test_listings_are_complete_in_the_simulator() -> None:
    def is_exercised(counts) -> bool:
        return all(
            counts[f"{kind} checked"]
            for kind in ("scans", "scans of one slot", "scans of one master", "key lists")
        )

    run_until_exercised(ListingCluster, 30, is_exercised, times=1)


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.recent_redis_py
def test_redis_py_finds_all_keys_with_a_map_that_lacks_a_master(filled: SimulatedCluster) -> None:
    with killed(filled, filled.nodes[0]) as others:
        client = others[0].redis_cluster()
        assert len(client.get_primaries()) == 2
    assert set(client.scan_iter(count=50)) == set(KEYS)
    client.close()


@pytest.mark.slow
def test_redis_py_finds_all_keys_after_a_redirect_to_a_returned_master(filled):
    returning = filled.nodes[0]
    key = next(key for key in KEYS if leads(returning, key))
    returning.kill()
    filled.wait_ready()
    other = next(node for node in filled.running() if leads(node, key))
    returning.launch()
    wait_until(lambda: str(returning.port) in str(other.call("CLUSTER", "SLOTS")))
    with closing(other.redis_cluster()) as client:
        assert len(client.get_replicas()) == 1
        filled.wait_settled()
        assert client.get(key) == b"v"
        assert set(client.scan_iter(count=50)) == set(KEYS)


@pytest.mark.slow
def test_redis_py_mistakes_no_master_for_a_replica(filled: SimulatedCluster) -> None:
    """With cluster-announce-replicas, each node also appears as a replica in CLUSTER SLOTS."""
    for node in filled.nodes:
        assert node.call("CONFIG", "SET", "cluster-announce-replicas", "yes") == b"OK"
    with closing(filled.nodes[0].redis_cluster()) as client:
        assert len(client.get_primaries()) == 3
        assert {len(nodes) for nodes in client.nodes_manager.slots_cache.values()} == {1, 3}
        assert sorted(client.scan_iter()) == sorted(KEYS)
