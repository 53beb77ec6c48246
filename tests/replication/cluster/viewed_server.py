"""`respkv server` in cluster mode with a fixed cluster view, read from a file.

    python -m tests.replication.cluster.viewed_server VIEW.json OPTIONS OF respkv server

Leaders change only by CLUSTER FAILOVER, and a single replica backs all partitions.
"""

import json
import logging
import sys
from functools import partial
from pathlib import Path

from respkv.cli.server import parse_arguments
from respkv.data.keyspace.keyspace import Keyspace
from respkv.replication.cluster.view import ClusterView, NodeInfo
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.server.daemon import life_cycle
from respkv.server.daemon.serve import serve
from respkv.server.network.peer.protocol import PeerCounters
from respkv.server.node.cluster_service import Follower, Link, PublishCounters
from respkv.server.node.mode import StandaloneMode
from respkv.server.node.node import Node


def read_view(path: Path) -> ClusterView:
    """Return the view that a file describes; see `tests.replication.cluster.views`."""
    described = json.loads(path.read_text())
    view = ClusterView(described["own"], len(described["leaders"]), 3)
    for number, fields in described["nodes"].items():
        up = fields.pop("up", True)
        view.nodes[int(number)] = NodeInfo(**fields)
        view.nodes[int(number)].up = up
    for partition, leader in enumerate(described["leaders"]):
        view.set_leader(partition, leader, 7)
        view.voters[partition] = tuple(view.nodes)
    return view


class FakeCluster:
    """A fake cluster service over a fixed view, which never contacts another node."""

    counters = PeerCounters()
    counters.messages_sent, counters.messages_received = 12, 34
    publications = PublishCounters(0, 0, 0)

    def __init__(self, node: Node, view: ClusterView) -> None:
        self.view = view
        self._node = node

    def transfer(self, partition: int, to: int, forced: bool) -> None:
        self.view.set_leader(partition, to, self.view.terms[partition] + (2 if forced else 1))

    def keyspace(self, partition: int) -> Keyspace | None:
        led = self.view.leaders[partition] == self.view.own_number
        return self._node.replica.keyspace if led else None

    def followers(self) -> list[Follower]:
        return []

    def replication_offset(self, number: int) -> int:
        return 0

    def ring_id(self, number: int) -> str:
        return self.view.nodes[number].node_id

    def last_received_ms(self, number: int) -> int:
        return 0

    def links(self) -> list[Link]:
        others = [number for number in self.view.nodes if number != self.view.own_number]
        return [Link(number, to, 1_000_000, 0) for number in others for to in (True, False)]


class ViewedMode(StandaloneMode):
    """A standalone server that reports the fake cluster. No real mode has both."""

    def __init__(self, cluster: FakeCluster, manager: SnapshotManager) -> None:
        super().__init__(manager)
        self.cluster, self.view, self.links = cluster, cluster.view, cluster.links


def main(arguments: list[str]) -> None:
    """Serve until SIGTERM."""
    view = read_view(Path(arguments[0]))
    config = parse_arguments(arguments[1:])
    logging.basicConfig(level=logging.INFO)

    def begun(node: Node) -> None:
        viewed = partial(ViewedMode, FakeCluster(node, view))
        node.enter(viewed(node.snapshot_managers()[0]))
        life_cycle.StandaloneMode = viewed  # for the replica that the node then loads

    serve(config, begun=begun)


if __name__ == "__main__":
    main(sys.argv[1:])
