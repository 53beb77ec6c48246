"""The metadata group's leader has partitions split when added nodes need them."""

import logging
from typing import Any, Final

from respkv.data.keyspace.snapshots.split import split_obstacle
from respkv.replication.cluster.initial_cluster import RING_PLACEMENT, Member
from respkv.replication.cluster.placement.ring import partitions_for
from respkv.replication.cluster.planner import NodeReport
from respkv.replication.cluster.topology import Topology
from respkv.server.member.coordination.node_reports import NodeReports
from respkv.server.member.membership.member import ClusterMember
from respkv.server.member.split.leader import automatic_obstacle

logger = logging.getLogger("respkv")

POLL_TICKS: Final = 10


class AutomaticSplits:
    """Plans and stops the splits that no operator has requested."""

    def __init__(self, member: ClusterMember, reports: NodeReports) -> None:
        self._partitions = member.partitions
        self._config = member.node.config
        self._membership = member.membership
        self._reports = reports
        self._collected: dict[int, NodeReport] = {}
        self._ticks = 0

    def tick(self, topology: Topology) -> None:
        """Ask the other nodes about their obstacles, if the local replicas may not tell."""
        is_needed = topology.is_next_split_automatic or not self._partitions.replicas
        if not is_needed:
            self._collected, self._ticks = {}, 0
            return
        if self._ticks % POLL_TICKS == 0:
            self._reports.collect(self._store)
        self._ticks += 1

    def _store(self, reports: dict[int, NodeReport]) -> None:
        self._collected = reports

    def add(self, topology: Topology, member: Member) -> dict[str, Any]:
        """Add a node. If partitions are too few, return the reply's field `split`.

        Its `obstacle` is empty if they now split.
        """
        is_new = not topology.number_of(member.node_id)
        topology.add(member)
        needed = topology.needed_partitions()
        if not is_new or needed == topology.partitions:
            return {}
        obstacle = ""
        if needed > topology.wanted_partitions:
            obstacle = self._obstacle()
            if not obstacle:
                topology.plan_splits(needed, is_automatic=True)
        return {"split": {"from": topology.partitions, "to": needed, "obstacle": obstacle}}

    def must_stop(self, topology: Topology) -> bool:
        """Return whether the feed or an index has appeared since the next split was planned."""
        return topology.is_next_split_automatic and bool(self._needs_operator())

    def stop_if_needed(self, topology: Topology) -> None:
        """Drop the remaining splits if they must stop."""
        if self.must_stop(topology):
            logger.info(
                "splits stop at %d partitions: %s", topology.partitions, self._needs_operator()
            )
            topology.stop_splits()

    def _needs_operator(self) -> str:
        local = [each.keyspace for each in self._partitions.replicas.values()]
        reports = self._collected.values()
        return automatic_obstacle(
            any([each.has_feed for each in local] + [each.has_feed for each in reports]),
            any([each.indexes.by_name for each in local])
            or any([each.has_indexes for each in reports]),
        )

    def _obstacle(self) -> str:
        if self._is_count_set():
            return "cluster-partitions was set"
        if reason := self._needs_operator():
            return reason
        local = [split_obstacle(each.keyspace) for each in self._partitions.replicas.values()]
        return max(local + [each.split_obstacle for each in self._collected.values()], default="")

    def _is_count_set(self) -> bool:
        initial = self._membership.initial_cluster
        assert initial is not None
        if initial.is_count_set or self._config["cluster-partitions"]:
            return True
        # Older releases did not record it, but a number other than their default tells.
        is_older = initial.placement_version == RING_PLACEMENT and not initial.databases
        return is_older and initial.partitions != partitions_for(len(initial.members))
