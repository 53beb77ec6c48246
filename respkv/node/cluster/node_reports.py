"""Asks the reachable nodes whom they reach and how much room they have, before a repair or split."""

import json
import sys
from collections.abc import Callable
from typing import Final

from respkv.cluster.repair.plan import NodeReport
from respkv.keyspace.snapshots.split import split_obstacle
from respkv.keyspace.snapshots.unsaved import dirty_bytes
from respkv.node.multiraft.partitions import Partitions
from respkv.node.node import Node
from respkv.replica.snapshots.damage_recovery import INSTALLED_PER_BYTE
from respkv.wire.reply import Reply

REPORT: Final = b"NODE-REPORT"  # needs `REPAIR_SEMANTICS`; the reply is a `NodeReport` as JSON


class NodeReports:
    """Times the reachability of peers, answers with this node's report, and collects all."""

    def __init__(self, node: Node, partitions: Partitions) -> None:
        self._node = node
        self._partitions = partitions
        self._view = partitions.view
        self._since: dict[int, tuple[bool, int]] = {}  # whether a node is up, and since when
        partitions.node_calls.handlers[REPORT] = lambda _, argv, answered: answered(
            json.dumps(self._own_report()).encode()
        )

    def tick(self) -> None:
        """Note the peers that have failed or returned."""
        for number, peer in self._view.nodes.items():
            if number not in self._since or self._since[number][0] != peer.up:
                self.restart_timer(number)

    def restart_timer(self, number: int) -> None:
        """Count a node's present state from now."""
        self._since[number] = self._view.nodes[number].up, self._node.runtime.monotonic_ms()

    def unchanged_ms(self, number: int) -> int:
        """Return for how long a node has been reachable, or unreachable."""
        was_up, since_ms = self._since.get(number, (None, 0))
        is_current = was_up == self._view.nodes[number].up
        return self._node.runtime.monotonic_ms() - since_ms if is_current else 0

    def collect(self, done: Callable[[dict[int, NodeReport]], None]) -> None:
        """Call `done` with the reports of the nodes that answer, including this one."""

        def answered(replies: dict[int, Reply]) -> None:
            done({at: _decoded(each) for at, each in replies.items() if isinstance(each, bytes)})

        nodes = [self._view.own_number, *self._view.reachable_peers()]
        self._partitions.node_calls.call(nodes, [REPORT], answered)

    def _own_report(self) -> NodeReport:
        runtime, view = self._node.runtime, self._view
        sizes, obstacle = {}, ""
        for partition, replica in self._partitions.replicas.items():
            keyspace, manager = replica.keyspace, self._partitions.snapshot_managers[partition]
            stored = manager.live_bytes() + dirty_bytes(keyspace)
            sizes[partition] = [keyspace.used_bytes(), int(INSTALLED_PER_BYTE * stored)]
            if replica.leads or not view.live_leader(partition):  # a follower may lag
                obstacle = obstacle or split_obstacle(keyspace)
        used = sum([memory for memory, _ in sizes.values()])
        volume, is_full = runtime.storage.volume, runtime.storage.is_full or runtime.wal.full
        room = [
            (self._node.config["maxmemory"] or sys.maxsize) - used,
            -1 if is_full else volume.fs.free_bytes(volume.directory),
        ]
        down_ms = {at: self.unchanged_ms(at) for at, peer in view.nodes.items() if not peer.up}
        has_feed = any([each.keyspace.has_feed for each in self._partitions.replicas.values()])
        return NodeReport(down_ms, sizes, room, obstacle, has_feed)


def _decoded(reply: bytes) -> NodeReport:
    down_ms, sizes, room, obstacle, has_feed, *_ = json.loads(reply)
    return NodeReport(
        {int(number): ms for number, ms in down_ms.items()},
        {int(partition): size for partition, size in sizes.items()},
        room,
        obstacle,
        has_feed,
    )
