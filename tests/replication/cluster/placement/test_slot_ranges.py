"""A new cluster lists each master once in CLUSTER SLOTS, as a new Redis Cluster does."""

import pytest

from tests.harness.simulated import SimulatedCluster


@pytest.mark.parametrize(("count", "seed"), [(3, 1), (3, 2), (4, 3)])
def test_each_master_of_a_new_cluster_has_one_row(count: int, seed: int) -> None:
    with SimulatedCluster(count=count, seed=seed) as cluster:
        masters = [row[2][1] for row in cluster.nodes[0].call("CLUSTER", "SLOTS")]
        assert sorted(masters) == [node.port for node in cluster.nodes]
