"""Simulated deployments, each with a proxy."""

import pytest

from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer
from tests.proxy.simulated import SimulatedProxy


@pytest.fixture
def cluster():
    with SimulatedReplicatedCluster() as cluster:
        yield cluster


@pytest.fixture
def server():
    with SimulatedServer() as server:
        yield server


@pytest.fixture
def proxy(server):
    """A proxy of a standalone server."""
    return SimulatedProxy(server)
