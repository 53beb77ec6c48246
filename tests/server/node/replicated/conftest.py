"""The simulated nodes that the tests of replicated mode share."""

from collections.abc import Iterator

import pytest

from tests.harness.simulated import SimulatedReplicatedCluster


@pytest.fixture
def group() -> Iterator[SimulatedReplicatedCluster]:
    """Three simulated nodes in replicated mode."""
    with SimulatedReplicatedCluster() as three:
        yield three
