"""maxmemory in a cluster: each node's limit covers all of its replicas."""

import hiredis
import pytest

from respkv.server.member.multiraft.read_reports import REPORT_BYTES_MAX
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster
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


@pytest.mark.slow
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


@pytest.mark.slow
def test_the_leader_refuses_and_others_still_redirect(cluster: SimulatedCluster) -> None:
    limit(cluster, 1, "noeviction")
    first_words = [str(node.call("SET", "k", "v")).split()[0] for node in cluster.nodes]
    assert sorted(first_words) == ["MOVED", "MOVED", "OOM"]
    assert isinstance(cluster.nodes[0].call("LPUSH", "l", "x"), hiredis.ReplyError)
    limit(cluster, 0, "noeviction")


SESSIONS = [f"{{t}}session:{number}" for number in range(20)]
PAGES = [f"{{t}}page:{number}" for number in range(100)]


def fill_and_read_sessions(cluster: SimulatedCluster, writer, reader) -> None:
    """Write the sessions, then 100 other keys, and then read the sessions with READONLY."""
    for keys in SESSIONS, PAGES:
        writer.pipeline(*[("SET", key, VALUE, "EX", "1000") for key in keys])
        cluster.advance(1)
    assert reader.pipeline("READONLY", *[("MGET", *SESSIONS)] * 3)[-1] == [VALUE] * len(SESSIONS)
    cluster.advance(0.3)


def sessions_after_evictions(cluster: SimulatedCluster, leader: SimulatedNode) -> int:
    size = used_bytes(leader) - 40 * len(VALUE)
    assert leader.call("CONFIG", "SET", "maxmemory", str(size)) == b"OK"
    wait_until(lambda: used_bytes(leader) <= size)
    return leader.call("EXISTS", *SESSIONS)


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["allkeys-lru", "volatile-lfu"])
@pytest.mark.parametrize("has_failover", [False, True])
def test_eviction_knows_the_reads_of_another_node(policy: str, has_failover: bool) -> None:
    with SimulatedReplicatedCluster("--maxmemory-policy", policy) as cluster:
        leader = cluster.leader()
        fill_and_read_sessions(cluster, leader, leader if has_failover else cluster.followers()[0])
        if has_failover:
            leader.kill()
            cluster.wait_settled()
        assert sessions_after_evictions(cluster, cluster.leader()) == len(SESSIONS)


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["allkeys-lfu", "volatile-lru"])
def test_eviction_knows_readonly_reads_at_a_follower(policy: str) -> None:
    with SimulatedCluster("--maxmemory-policy", policy) as cluster:
        leader = cluster.leader_of(b"t")
        follower = next(node for node in cluster.nodes if node is not leader)
        fill_and_read_sessions(cluster, leader, follower)
        assert sessions_after_evictions(cluster, leader) == len(SESSIONS)


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["allkeys-lru", "volatile-lfu"])
def test_eviction_knows_the_reads_right_after_a_change_of_policy(policy: str) -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        leader.pipeline(*[("SET", key, VALUE, "EX", "1000") for key in SESSIONS + PAGES])
        cluster.advance(5)
        replies = follower.pipeline(
            ("CONFIG", "SET", "maxmemory-policy", policy), *[("MGET", *SESSIONS)] * 3
        )
        assert replies == [b"OK", *[[VALUE] * len(SESSIONS)] * 3]
        cluster.advance(0.3)
        assert sessions_after_evictions(cluster, leader) == len(SESSIONS)


@pytest.mark.slow
def test_a_report_of_reads_is_bounded_and_later_reads_make_up_for_it() -> None:
    keys = [letter * (REPORT_BYTES_MAX // 3) for letter in "abcd"]
    with SimulatedReplicatedCluster("--maxmemory-policy", "allkeys-lru") as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        leader.pipeline(*[("SET", key, "v") for key in keys])
        cluster.advance(5)
        for read, known in (keys, 2), (keys[2:], 4):
            follower.call("MGET", *read)
            cluster.advance(0.3)
            idle = leader.pipeline(*[("OBJECT", "IDLETIME", key) for key in keys])
            assert idle.count(0) == known
