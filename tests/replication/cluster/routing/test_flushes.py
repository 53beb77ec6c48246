"""A flush empties the whole cluster, unless it is sent to a node that holds no replica."""

import pytest

from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.test_adverse_moves import fill, order
from tests.replication.cluster.repair.test_repair import copies, id_of, members

FLUSHES = "FLUSHALL", "FLUSHDB", "flushall async", "FLUSHDB SYNC"


def count(cluster):
    return sum(cluster.at_leader(b"EXISTS", b"key%d" % number) for number in range(10))


@pytest.fixture
def with_spare():
    """One partition on three of four nodes."""
    with SimulatedCluster("--cluster-partitions", "1", count=4) as cluster:
        fill(cluster, keys=10, size=1)
        yield cluster, cluster.nodes[copies(cluster).index(0)]


def test_a_node_without_replicas_flushes_nothing(with_spare):
    cluster, empty = with_spare
    assert empty.pipeline(*FLUSHES, "FLUSHALL", "FLUSHALL", "DBSIZE") == [b"OK"] * 6 + [0]
    assert "syntax error" in str(empty.call("FLUSHALL", "NOW"))
    assert "EXECABORT" in str(empty.pipeline("MULTI", "FLUSHALL", "EXEC")[2])
    empty.call("EVAL", "return redis.call('FLUSHALL')", "0")
    empty.call("RESPKV.ONCE", "client", "1", "FLUSHALL")
    assert count(cluster) == 10


def test_a_node_that_only_follows_flushes_the_whole_cluster(with_spare):
    cluster, empty = with_spare
    leader = cluster.leader_of(b"key0")
    follower = next(node for node in cluster.nodes if node not in (empty, leader))
    assert follower.call("FLUSHALL") == b"OK"
    assert count(cluster) == 0


@pytest.mark.slow
def test_a_drained_node_flushes_nothing_at_once_and_after_a_restart():
    with SimulatedCluster("--cluster-partitions", "4", count=4) as cluster:
        asked, drained, *_ = cluster.nodes
        fill(cluster, keys=10, size=1)
        client = asked.redis_cluster()
        assert order(asked, "DRAIN", id_of(drained))["moves"]
        wait_until(lambda: not members(asked)["moving"])
        assert drained.pipeline(*FLUSHES) == [b"OK"] * 4
        drained.kill()
        drained.launch()
        wait_until(lambda: drained.machine.booted and drained.call("FLUSHALL") == b"OK")
        cluster.wait_ready()
        assert count(cluster) == 10
        assert len(client.get_primaries()) == 4
        assert client.flushall()
        client.close()
        assert count(cluster) == 0
