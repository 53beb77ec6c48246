"""`cluster shard` turns a replicated deployment into a cluster while clients use it."""

import pytest

from tests.cluster.split.splits import partitions_at, shard
from tests.harness.simulated import SimulatedReplicatedCluster

KEYS = [b"key:%d" % number for number in range(20)]


def fill(cluster):
    cluster.nodes[0].pipeline(*[("SET", key, key) for key in KEYS])


def assert_filled(cluster):
    assert [cluster.at_leader(b"GET", key) for key in KEYS] == KEYS


@pytest.mark.parametrize(("count", "partitions", "replicas"), [(1, 2, 2), (5, 8, 24)])
def test_every_node_gets_its_share(count, partitions, replicas):
    with SimulatedReplicatedCluster(count=count) as cluster:
        fill(cluster)
        shard(cluster)
        shard(cluster)
        assert_filled(cluster)
        assert partitions_at(cluster.nodes[0]) == partitions
        assert len(cluster.leaders()) == count
        cluster.advance(1)
        assert sum(len(node.machine.partitions) for node in cluster.nodes) == replicas
