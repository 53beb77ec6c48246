"""Simulated deployments of each mode."""

from collections.abc import Iterator

import pytest

from respkv.data.keyspace import keyspace
from respkv.data.keyspace.watch import recent_changes
from tests.data.watch.helpers import SHORT_RING
from tests.harness.simulated import (
    SimulatedCluster,
    SimulatedNode,
    SimulatedReplicatedCluster,
    SimulatedServer,
)


@pytest.fixture(params=["standalone", "leader", "follower", "cluster"])
def node(request: pytest.FixtureRequest) -> Iterator[SimulatedNode]:
    """A node that serves the slot of `KEY`."""
    options = "--enable-debug-command", "yes"
    if request.param == "standalone":
        with SimulatedServer(*options) as server:
            yield server.nodes[0]
    elif request.param == "cluster":
        with SimulatedCluster(*options, "--cluster-partitions", "1") as cluster:
            yield next(each for each in cluster.nodes if each.machine.groups[0].leads)
    else:
        with SimulatedReplicatedCluster(*options) as nodes:
            yield nodes.leader() if request.param == "leader" else nodes.followers()[0]


@pytest.fixture
def short_ring(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep only `SHORT_RING` recent changes."""
    monkeypatch.setattr("tests.simulation.model.limits.CHANGES_KEPT", SHORT_RING)
    for module in (keyspace, recent_changes):
        monkeypatch.setattr(module, "CHANGES_KEPT", SHORT_RING)
