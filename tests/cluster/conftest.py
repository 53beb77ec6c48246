"""Cluster fixtures: a simulated cluster per test, and three server processes per module."""

from collections.abc import Iterator

import pytest

from tests.harness.local_cluster import Trio
from tests.harness.simulated import SimulatedCluster


@pytest.fixture(scope="module")
def shared_trio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trio]:
    with Trio(tmp_path_factory.mktemp("trio")) as three:
        yield three
        assert three.errors_logged() == []


@pytest.fixture
def trio(shared_trio: Trio) -> Trio:
    """Three server processes in cluster mode, settled and empty."""
    shared_trio.wait_settled()
    assert [node.call("FLUSHALL") for node in shared_trio.nodes] == [b"OK"] * 3
    assert [node.call("DBSIZE") for node in shared_trio.nodes] == [0] * 3
    return shared_trio


@pytest.fixture
def cluster() -> Iterator[SimulatedCluster]:
    """Three simulated nodes in cluster mode."""
    with SimulatedCluster() as three:
        yield three
