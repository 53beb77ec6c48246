"""Sends this node's health to its peers, and measures its lag in time from what they send.

A leader's report names the index that it has applied. The *lag* is the age of the oldest such index
that a local voter has not yet stored and applied, or else the time that the report was on its way.
A node that gets the reports of all its peers late lags too, even if it follows none of them.
"""

import json
from typing import Final

from respkv.data.wire.run import Argv
from respkv.replication.cluster.health import LOADING, OVERLOADED, SERVE, HealthReport, condition_of
from respkv.server.member.multiraft.node_rpc import Answered
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.node import Node

HEALTH: Final = b"HEALTH"  # as JSON: the time, the lag, the applied indexes and a `HealthReport`
INTERVAL_MS: Final = 450  # between reports, unless the health changes
INDEXES_MAX: Final = 200  # kept for one partition; beyond that every second one is dropped


class HealthExchange:
    """Keeps the reports in the view current."""

    def __init__(self, node: Node, partitions: Partitions) -> None:
        self.lag_ms = 0
        self._config = node.config
        self._runtime = node.runtime
        self._partitions = partitions
        self._view = partitions.view
        self._due_ms = 0
        self._pending: dict[int, list[tuple[int, int]]] = {}  # (time, index), by partition
        self._delay_ms: dict[int, int] = {}  # of the last report, by partition
        self._peers: dict[int, tuple[int, int, int]] = {}  # the last report's delay, time and lag
        partitions.node_calls.handlers[HEALTH] = self._handle_report

    def measure_lag(self, unavailable: set[int]) -> None:
        """Update `lag_ms`. A partition that is `unavailable` has no leader to lag behind."""
        now_ms, peers = self._runtime.monotonic_ms(), self._view.reachable_peers()
        self.lag_ms = min([self._peers.get(at, (0, 0, 0))[0] for at in peers], default=0)
        for partition, pending in list(self._pending.items()):
            replica = self._partitions.replicas.get(partition)
            if replica is None or partition in unavailable:
                del self._pending[partition]
                continue
            reached = min(replica.applied_index, replica.raft.persisted_index)
            while pending and min(pending[0][1], pending[-1][1]) <= reached:
                del pending[0]
            lag_ms = now_ms - pending[0][0] if pending else self._delay_ms[partition]
            self.lag_ms = max(self.lag_ms, lag_ms)

    def has_ready_peer(self, since_ms: int = 0, lag_ms_max: float = float("inf")) -> bool:
        """Return whether a peer has reported since then that it is ready, with at most this lag."""
        for number in self._peers.keys() & self._view.reachable_peers():
            _, sent_ms, lag_ms = self._peers[number]
            names = self._view.nodes[number].report.conditions
            is_ready = condition_of(*names).abilities & SERVE and OVERLOADED not in names
            if is_ready and sent_ms >= since_ms and lag_ms <= lag_ms_max:
                return True
        return False

    def publish(self, conditions: list[str], behind: list[int], unindexed: list[int]) -> None:
        """Update this node's report, and send it if it has changed or is due."""
        view, now_ms = self._view, self._runtime.monotonic_ms()
        unreached = [at for at, peer in view.nodes.items() if not peer.up]
        for number in unreached:
            view.nodes[number].report = HealthReport([LOADING])  # until it says otherwise
        zones = self._config["cluster-leader-zones"].split()
        is_outside = bool(zones) and self._config["cluster-zone"] not in zones
        before = view.own.report
        view.own.report = HealthReport(conditions, unreached, behind, is_outside, unindexed)
        if before == view.own.report and now_ms < self._due_ms:
            return
        self._due_ms = now_ms + INTERVAL_MS
        self._note_indexes(view.own_number, now_ms, self._indexes_for(view.own_number))
        # A silent peer may still hear this node, and must learn that its link is cut.
        for peer in [*view.reachable_peers(), *self._partitions.detector.silent]:
            peer_ms = self._runtime.peer_clocks.time_at(peer, now_ms)
            fields = [peer_ms, self.lag_ms, self._indexes_for(peer), *view.own.report]
            self._partitions.node_calls.notify(peer, [HEALTH, json.dumps(fields).encode()])

    def _indexes_for(self, voter: int) -> list[tuple[int, int]]:
        """A leader in a long script replicates nothing, which is not its followers' fault."""
        return [
            (partition, replica.applied_index)
            for partition, replica in self._partitions.replicas.items()
            if replica.leads and voter in replica.raft.voters and not replica.is_script_running()
        ]

    def _handle_report(self, sender: int, argv: Argv, _: Answered) -> None:
        sent_ms, lag_ms, indexes, *report = json.loads(argv[1])
        now_ms = self._runtime.monotonic_ms()
        sent_ms = min(sent_ms or now_ms, now_ms)
        if sender in self._view.nodes:
            self._view.nodes[sender].report = HealthReport(*report[: len(HealthReport._fields)])
            self._peers[sender] = now_ms - sent_ms, sent_ms, lag_ms
            self._note_indexes(sender, sent_ms, indexes)

    def _note_indexes(self, sender: int, sent_ms: int, indexes: list[tuple[int, int]]) -> None:
        applied, delay_ms = dict(indexes), self._runtime.monotonic_ms() - sent_ms
        for partition in self._partitions.replicas:
            if partition in applied:
                pending = self._pending.setdefault(partition, [])
                if len(pending) >= INDEXES_MAX:
                    del pending[1::2]
                pending.append((sent_ms, applied[partition]))
                self._delay_ms[partition] = delay_ms
            elif self._view.leaders[partition] == sender:
                self._pending.pop(partition, None)
