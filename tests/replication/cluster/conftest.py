"""Cluster fixtures: a simulated cluster per test, and three server processes per module."""

from collections.abc import Iterator

import pytest

from tests.harness.local_cluster import LocalCluster
from tests.harness.simulated import SimulatedCluster


@pytest.fixture(scope="module")
def shared_local_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    with LocalCluster(tmp_path_factory.mktemp("local_cluster")) as three:
        yield three
        assert three.errors_logged() == []


@pytest.fixture
def local_cluster(shared_local_cluster: LocalCluster) -> LocalCluster:
    """Three server processes in cluster mode, settled and empty."""
    shared_local_cluster.wait_settled()
    assert [node.call("FLUSHALL") for node in shared_local_cluster.nodes] == [b"OK"] * 3
    assert [node.call("DBSIZE") for node in shared_local_cluster.nodes] == [0] * 3
    return shared_local_cluster


@pytest.fixture
def cluster() -> Iterator[SimulatedCluster]:
    """Three simulated nodes in cluster mode."""
    with SimulatedCluster() as three:
        yield three
