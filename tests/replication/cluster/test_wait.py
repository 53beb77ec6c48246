"""WAIT in cluster mode counts the followers that have a connection's writes on disk."""

import pytest

from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import wait_until


def test_both_followers_are_counted(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    keys = [key.decode() for key in cluster.keys_led_by(node, 5)]
    with node.raw_client() as client:
        assert client.pipeline("WAIT 0 0") == [2]  # without writes, all followers count
        assert client.pipeline(*[f"SET {key} v" for key in keys], "WAIT 2 0") == [*[b"OK"] * 5, 2]
        assert client.pipeline("FLUSHALL", "WAIT 2 0", "PING") == [b"OK", 2, b"PONG"]


def test_a_paused_follower_is_not_counted(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    key = cluster.key_led_by(node).decode()
    with node.raw_client() as client:
        cluster.nodes[1].pause()
        assert client.pipeline(f"SET {key} 1", "WAIT 1 0") == [b"OK", 1]
        assert client.pipeline("WAIT 2 50", f"GET {key}") == [1, b"1"]
        in_transaction = ["MULTI", f"INCR {key}", "WAIT 2 0", "EXEC"]
        assert client.pipeline(*in_transaction)[-1] == [2, 1]
        client.send_all("WAIT 2 0", f"INCR {key}")
        wait_until(node.blocked_clients)
        assert node.call("GET", key) == b"2"  # commands after WAIT have not run yet
        cluster.nodes[1].resume()
        assert client.replies(2) == [2, 3]


@pytest.mark.slow
def test_wait_returns_the_minimum_over_partitions(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    keys = [key.decode() for key in cluster.keys_led_by(node, 40)]
    with node.raw_client() as client:
        assert client.pipeline(*[f"SET {key} v" for key in keys], "WAIT 2 0")[-1] == 2
        cluster.nodes[2].pause()
        assert client.pipeline(f"SET {keys[0]} v", "WAIT 2 20") == [b"OK", 1]
        assert client.pipeline(f"SET {keys[1]} v", "WAIT 2 20") == [b"OK", 1]
        cluster.nodes[2].resume()
        assert client.pipeline("WAIT 2 0") == [2]


def test_a_client_that_disconnects_during_wait_is_freed(cluster: SimulatedCluster) -> None:
    node = cluster.nodes[0]
    for _ in range(3):
        with node.raw_client() as client:
            client.send_all("WAIT 9 0", "PING", "PING")
            wait_until(node.blocked_clients)
    wait_until(lambda: not node.blocked_clients())


def test_a_deposed_leader_returns_the_count_that_is_certain(cluster: SimulatedCluster) -> None:
    """The quorum that committed the write includes at least one follower."""
    node = cluster.nodes[0]
    key = cluster.key_led_by(node, "lost").decode()
    with node.raw_client() as client:
        assert client.pipeline(f"SET {key} v", "WAIT 2 0") == [b"OK", 2]
        client.send_all("WAIT 9 0")
        wait_until(node.blocked_clients)
        assert cluster.nodes[1].call("CLUSTER", "FAILOVER") == b"OK"
        assert client.replies(1)[0] in (1, 2)
