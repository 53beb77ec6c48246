"""The metadata group's leader has partitions split when added nodes need them."""

import logging
from typing import Any, Final

from respkv.cluster.initial_cluster import RING_PLACEMENT, Member
from respkv.cluster.ring import partitions_for
from respkv.cluster.topology import Topology
from respkv.config import Config
from respkv.keyspace.snapshots.split import split_obstacle
from respkv.node.multiraft.cluster_file import Membership
from respkv.node.multiraft.partitions import Partitions
from respkv.semantics import SPLIT_SEMANTICS

logger = logging.getLogger("respkv")

FEED_IS_ON: Final = "the change feed is on, and its readers may not follow a split"


class AutomaticSplits:
    """Plans and stops the splits that no operator has requested."""

    def __init__(self, partitions: Partitions, config: Config, membership: Membership) -> None:
        self._partitions = partitions
        self._config = config
        self._membership = membership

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
        """Return whether the feed was turned on after the next split was planned."""
        return topology.is_next_split_automatic and self._has_feed()

    def stop_for_feed(self, topology: Topology) -> None:
        """Drop the remaining splits if they must stop."""
        if self.must_stop(topology):
            logger.info("splits stop at %d partitions: %s", topology.partitions, FEED_IS_ON)
            topology.stop_splits()

    def _has_feed(self) -> bool:
        return any([each.keyspace.has_feed for each in self._partitions.replicas.values()])

    def _obstacle(self) -> str:
        if self._is_count_set():
            return "cluster-partitions was set"
        if self._partitions.view.semantics < SPLIT_SEMANTICS:
            return "respkv cluster upgrade has not been run"
        if self._has_feed():
            return FEED_IS_ON
        replicas = self._partitions.replicas.values()
        return max([split_obstacle(each.keyspace) for each in replicas], default="")

    def _is_count_set(self) -> bool:
        initial = self._membership.initial_cluster
        assert initial is not None
        if initial.is_count_set or self._config["cluster-partitions"]:
            return True
        # Older releases did not record it, but a number other than their default tells.
        is_older = initial.placement_version == RING_PLACEMENT and not initial.databases
        return is_older and initial.partitions != partitions_for(len(initial.members))
