"""The kinds of node that a client may be connected to, each in a simulated deployment."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from tests.harness.simulated import (
    SimulatedCluster,
    SimulatedNode,
    SimulatedReplicatedCluster,
    SimulatedServer,
)

PLACEMENTS = ("standalone", "leader", "lease", "follower", "cluster", "cluster-lease")


@dataclass
class Placement:
    """The client's node, and all nodes that accept writes to keys with the hash tag `{t}`."""

    cluster: SimulatedCluster
    node: SimulatedNode
    writable: list[SimulatedNode]


@contextmanager
def placed(name: str, *options: str) -> Iterator[Placement]:
    """Start the deployment of one of `PLACEMENTS`."""
    if name.endswith("lease"):
        options += ("--read-consistency", "lease")
    if name == "standalone":
        with SimulatedServer(*options) as server:
            yield Placement(server, server.nodes[0], server.nodes)
    elif name.startswith("cluster"):
        with SimulatedCluster(*options) as cluster:
            leader = cluster.leader_of(b"t")
            yield Placement(cluster, leader, [leader])
    else:
        with SimulatedReplicatedCluster(*options) as group:
            node = group.followers()[0] if name == "follower" else group.leader()
            yield Placement(group, node, group.nodes)
