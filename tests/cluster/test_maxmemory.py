"""maxmemory in a cluster: each node's limit covers all of its replicas."""

import hiredis
import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedNode
from tests.harness.wait import wait_until

VALUE = b"x" * 1_000


def used_bytes(node: SimulatedNode) -> int:
    return int(node.info("memory")["used_memory"])


def limit(cluster: SimulatedCluster, size: int, policy: str) -> None:
    for node in cluster.nodes:
        argv = ("CONFIG", "SET", "maxmemory", str(size), "maxmemory-policy", policy)
        assert node.call(*argv) == b"OK"


@pytest.mark.slow
def test_leaders_evict_and_every_replica_shrinks(cluster: SimulatedCluster) -> None:
    before = max(map(used_bytes, cluster.nodes))
    size = before + 500_000
    limit(cluster, size, "allkeys-lru")
    with cluster.nodes[0].redis_cluster() as client:
        for number in range(1_500):
            client.set(f"k{number}", VALUE)
    wait_until(lambda: all(used_bytes(node) <= size for node in cluster.nodes))
    assert 300 < sum(node.call("DBSIZE") for node in cluster.nodes) < 500
    limit(cluster, 0, "noeviction")
    assert min(map(used_bytes, cluster.nodes)) > before + 300_000


def test_reads_that_unpack_small_values_cause_no_refusal(cluster: SimulatedCluster) -> None:
    keys = [f"k{number}" for number in range(100)]
    cluster.use_default_page_limits()
    with cluster.nodes[0].redis_cluster() as client:
        for key in keys:
            client.zadd(key, {"a": 1, "b": 2})
        limit(cluster, max(map(used_bytes, cluster.nodes)) + 10_000, "noeviction")
        assert [client.zrank(key, "b") for key in keys] == [1] * len(keys)
        assert all(client.zadd(key, {"c": 3}) for key in keys[:20])
    limit(cluster, 0, "noeviction")


def test_the_leader_refuses_and_others_still_redirect(cluster: SimulatedCluster) -> None:
    limit(cluster, 1, "noeviction")
    first_words = [str(node.call("SET", "k", "v")).split()[0] for node in cluster.nodes]
    assert sorted(first_words) == ["MOVED", "MOVED", "OOM"]
    assert isinstance(cluster.nodes[0].call("LPUSH", "l", "x"), hiredis.ReplyError)
    limit(cluster, 0, "noeviction")
