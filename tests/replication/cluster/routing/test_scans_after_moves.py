"""After a leader has moved, a new scan lists each key at its master, and a running one misses none."""

import pytest

from respkv.data.keyspace.slots import slot_of
from tests.harness.simulated import SimulatedCluster
from tests.replication.cluster.routing.test_fan_out import KEYS, ask, killed, take_over

pytestmark = pytest.mark.slow


@pytest.fixture
def filled():
    with SimulatedCluster("--cluster-partitions", "6") as cluster:
        for key in KEYS:
            cluster.at_leader(b"SET", key, b"v")
        yield cluster


def scan(client, *options):
    """Scan a node on one connection, or on a new one for each page if `client` is the node."""
    found, cursor = [], None
    while cursor != b"0":
        cursor, keys = ask(client, "SCAN", cursor or b"0", "COUNT", "30", *options)
        found += keys
    return sorted(found)


def served_by(node):
    rows = [row for row in node.call("CLUSTER", "SLOTS") if row[2][1] == node.port]
    return sorted(key for key in KEYS if any(row[0] <= slot_of(key) <= row[1] for row in rows))


def assert_exact(nodes, clients=None):
    assert [scan(client) for client in clients or nodes] == [served_by(node) for node in nodes]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("keeps_connections", [False, True])
def test_an_exporter_counts_each_key_once_through_a_restart(filled, keeps_connections, order):
    nodes = filled.nodes[::order]
    clients = {node: node.raw_client() if keeps_connections else node for node in nodes}
    assert_exact(nodes, clients.values())
    with killed(filled, nodes[1]) as others:
        filled.advance(2)
        assert_exact(others, [clients[node] for node in others])
    filled.advance(2)
    clients[nodes[1]] = nodes[1]
    assert_exact(nodes, clients.values())


def test_a_first_scan_after_a_restart_lists_only_the_keys_that_a_master_serves(filled):
    with killed(filled, filled.nodes[1]):
        pass
    assert_exact(filled.nodes)
    key = filled.key_led_by(filled.nodes[1])
    tagged = b"{%b}" % key
    filled.at_leader(b"SET", tagged, b"v")
    assert [scan(node, "MATCH", tagged + b"*") for node in filled.nodes] == [[], [tagged], []]


@pytest.mark.parametrize("has_scanned_before", [False, True])
def test_a_running_scan_misses_nothing_that_moves_to_a_master_that_has_returned(
    filled, has_scanned_before
):
    returning, first, second = filled.nodes
    with killed(filled, returning):
        if has_scanned_before:
            assert_exact([first, second])
        filled.advance(1)
        cursor, found = first.call("SCAN", "0")
    filled.advance(30)
    while cursor != b"0":
        cursor, keys = first.call("SCAN", cursor)
        found += keys
    assert {*found, *scan(second)} == set(KEYS)
    filled.advance(2)
    assert_exact(filled.nodes)


def test_other_clients_neither_get_nor_use_up_the_keys_that_a_running_scan_needs(filled):
    first, second, third = filled.nodes
    found = scan(first)
    take_over(first, filled.key_led_by(second))
    filled.advance(1)
    with second.raw_client() as current:
        assert current.call("CLUSTER", "SLOTS")
        assert scan(current) == served_by(second)
    assert scan(second, "MATCH", "key:*") == served_by(second)
    assert {*found, *scan(second), *scan(third)} == set(KEYS)
    assert_exact(filled.nodes)


def test_two_running_scans_of_one_host_both_miss_nothing(filled):
    first, *others = filled.nodes
    clients = [[node.raw_client() for node in others] for _ in range(2)]
    for connections in clients:
        assert all(each.call("DBSIZE") for each in connections)
    found = scan(first)
    take_over(first, filled.key_led_by(others[0]))
    for second, third in clients:
        with second, third:
            assert {*found, *scan(second), *scan(third)} == set(KEYS)


def test_a_running_scan_misses_nothing_at_a_master_that_has_restarted(filled):
    first, second, third = filled.nodes
    found = scan(first) + scan(third)
    second.kill()
    filled.wait_ready()
    second.launch()
    filled.wait_ready()
    assert {*found, *scan(second)} == set(KEYS)


def test_randomkey_picks_a_key_that_the_master_serves(filled):
    for node in filled.nodes:
        assert {node.call("RANDOMKEY") for _ in range(20)} <= set(served_by(node))
