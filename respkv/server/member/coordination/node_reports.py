"""Asks the reachable nodes whom they reach and how much room they have, for the planner."""

import json
import sys
from collections.abc import Callable
from typing import Final

from respkv.data.keyspace.snapshots.split import split_obstacle
from respkv.data.keyspace.snapshots.unsaved import dirty_bytes
from respkv.data.wire.reply import Reply
from respkv.replication.cluster.health import DOWN, Health, HealthReport
from respkv.replication.cluster.planner import Facts, NodeReport
from respkv.replication.cluster.repair.plan import REDIRECT_MS
from respkv.replication.cluster.topology import Topology
from respkv.replication.replica.snapshots.damage_recovery import INSTALLED_PER_BYTE
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.node import Node

REPORT: Final = b"NODE-REPORT"  # the reply is a `NodeReport` as JSON
# A node that has failed this often in this time is unstable, until it has been up for `stable_ms`.
FAILURES_MAX: Final = 3
FAILURES_MS: Final = 300_000
CONNECT_MS: Final = 5_000  # for which a node that was just added does not count as failed


class NodeReports:
    """Times the failures of nodes, answers with this node's report, and collects all."""

    def __init__(self, node: Node, partitions: Partitions) -> None:
        self.stable_ms = 30_000
        self._failures: dict[int, list[int]] = {}  # when a peer's last ones began
        self._node = node
        self._partitions = partitions
        self._view = partitions.view
        self._since: dict[int, tuple[bool, int]] = {}  # whether a node needs repair, and since when
        self._failed_since: dict[int, int] = {}
        partitions.node_calls.handlers[REPORT] = lambda _, argv, answered: answered(
            json.dumps(self._own_report()).encode()
        )

    def tick(self) -> None:
        """Note the nodes that have failed or returned."""
        health, now_ms = self._view.health(), self._node.runtime.monotonic_ms()
        before, self._failed_since = self._failed_since, {}
        for number in self._view.nodes:
            condition = health.of(number)
            if condition.has_failed:
                self._failed_since[number] = before.get(number, now_ms)
            if number not in self._since or self.needs_repair(number) != condition.needs_repair:
                if number in self._since and condition.rank == DOWN:
                    earlier = self._failures.get(number, [])[1 - FAILURES_MAX :]
                    self._failures[number] = [*earlier, now_ms]
                self._since[number] = condition.needs_repair, now_ms

    def needs_repair(self, number: int) -> bool:
        """Return whether a node was unreachable, or without its disk, at the last tick."""
        return number in self._since and self._since[number][0]

    def is_new(self, number: int) -> bool:
        """Return whether a node has just appeared, and may not have had the time to connect."""
        is_unreached = number != self._view.own_number and not self._view.nodes[number].up
        is_recent = self.unchanged_ms(number) < CONNECT_MS
        return is_unreached and is_recent and number not in self._failures

    def unstable(self) -> list[int]:
        """Return the peers that keep failing and returning, as this node sees them."""
        return [
            number
            for number, times in self._failures.items()
            if len(times) == FAILURES_MAX
            and times[-1] - times[0] < FAILURES_MS
            and number in self._view.nodes
            and (self.needs_repair(number) or self.unchanged_ms(number) < self.stable_ms)
        ]

    def failed(self, at_least_ms: int = 0) -> list[int]:
        """Return the nodes that have been in a failed state for this long."""
        failed = self._view.health().failed(self._view.nodes)
        now_ms = self._node.runtime.monotonic_ms()
        return [at for at in failed if now_ms - self._failed_since.get(at, now_ms) >= at_least_ms]

    def facts(
        self, desired: Topology, reports: dict[int, NodeReport], now: Topology | None = None
    ) -> Facts:
        """Return what the planner needs to know for the topology `desired`.

        An operator's request passes the topology of `now`, and does not wait for a node to recover.
        The exception is a node that was just added, which may not have connected yet.
        """
        nodes, failed = self._view.nodes, self.failed(REDIRECT_MS)
        if now is not None:
            arriving = {at for each in now.moving().values() for at in each.wanted}
            failed += [at for at in self.failed() if now.is_voter(at) or at not in arriving]
        known = {
            at: each.report for at, each in nodes.items() if each.up and at in (reports or nodes)
        }
        added = dict.fromkeys(desired.members.keys() - nodes.keys(), HealthReport())
        health = Health(known | added, desired.unstable)
        return Facts(health, set(health.failed(failed)), reports)

    def restart_timer(self, number: int) -> None:
        """Count a node's present state from now."""
        self._since[number] = self.needs_repair(number), self._node.runtime.monotonic_ms()

    def unchanged_ms(self, number: int) -> int:
        """Return for how long `needs_repair` has had its value."""
        now_ms = self._node.runtime.monotonic_ms()
        return now_ms - self._since[number][1] if number in self._since else 0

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
            sizes[partition] = [replica.used_bytes(), int(INSTALLED_PER_BYTE * stored)]
            if replica.leads or not view.live_leader(partition):  # a follower may lag
                obstacle = obstacle or split_obstacle(keyspace)
        used = sum([memory for memory, _ in sizes.values()])
        volume, is_full = runtime.storage.volume, runtime.storage.is_full or runtime.wal.full
        room = [
            (self._node.config["maxmemory"] or sys.maxsize) - used,
            -1 if is_full else volume.fs.free_bytes(volume.directory),
        ]
        down_ms = {at: self.unchanged_ms(at) for at in view.nodes if self.needs_repair(at)}
        has_feed = any([each.keyspace.has_feed for each in self._partitions.replicas.values()])
        receiving = [at for at in sizes if self._partitions.snapshot_managers[at].is_receiving]
        has_indexes = any([each.keyspace.indexes.by_name for each in self._node.replicas()])
        return NodeReport(
            down_ms, sizes, room, obstacle, has_feed, receiving, self.unstable(), has_indexes
        )


def _decoded(reply: bytes) -> NodeReport:
    down_ms, sizes, *others = json.loads(reply)
    return NodeReport(
        {int(number): ms for number, ms in down_ms.items()},
        {int(partition): size for partition, size in sizes.items()},
        *others[: len(NodeReport._fields) - 2],
    )
