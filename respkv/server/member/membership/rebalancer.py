"""Rebalancing: each partition's leader changes its Raft configuration to match the topology.

A node that gains a replica opens an empty one and catches up as a learner. A node that loses a
replica deletes it, and persists only its term, its vote and its last log position.
"""

import logging
from collections.abc import Callable
from typing import Any, Final

from respkv.base.errors import NotLeader, NotReady
from respkv.base.groups import group_name
from respkv.base.steps import Steps
from respkv.replication.cluster.health import CATCHING_UP, VOTE, Condition, Health, condition_of
from respkv.replication.cluster.placement.partition import config_epoch_of
from respkv.replication.cluster.topology import METADATA, Topology
from respkv.replication.cluster.view import ClusterView
from respkv.replication.consensus.configuration import Configuration
from respkv.replication.consensus.reconfiguration import (
    next_configuration,
    with_consent_of_each_half,
)
from respkv.replication.replica.replica import Replica
from respkv.server.member.multiraft.cluster_file import DeletedReplicaState, Membership
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.runtime.node_runtime import NodeRuntime

logger = logging.getLogger("respkv")

TRANSFER_TICKS: Final = 5  # before leadership is offered to another follower
DELETE_GRACE_TICKS: Final = 20  # grace period for the clients of a replica that is to be deleted


def replica_condition(health: Health, leader: Replica, number: int) -> Condition:
    """Return the condition of a node's replica. Its leader sees a lag before the node reports it."""
    condition, raft = health.of(number, leader.partition), leader.raft
    if number == raft.node_id:
        is_behind = raft.persisted_index < raft.configuration_index
    else:
        is_behind = not raft.has_caught_up(number)
    return condition_of(CATCHING_UP) if is_behind and condition.abilities & VOTE else condition


class Rebalancer:
    """Moves replicas: adds learners, promotes them, deletes removed replicas."""

    def __init__(
        self,
        partitions: Partitions,
        runtime: NodeRuntime,
        membership: Membership,
        first_voters: dict[int, list[int]],
        has_dependent_child: Callable[[int], bool],
        before_deletion: Callable[[], None],
    ) -> None:
        """`first_voters` maps each partition to its initial voters.

        A replica is not deleted while `has_dependent_child` holds for its partition.
        """
        self._has_dependent_child = has_dependent_child
        self._before_deletion = before_deletion
        self._partitions = partitions
        self._view: ClusterView = partitions.view
        self._runtime = runtime
        self._membership = membership
        self._first_voters = first_voters
        self._busy: set[int] = set()  # partitions that are being opened or deleted
        self._followed: Topology | None = None  # a topology that the local replicas already match
        self._ticks = 0
        self._released: dict[tuple[int, int], int] = {}  # by partition and epoch: tick first seen
        self._probed: set[int] = set()  # partitions whose disks were tested for the current move

    def tick(self, topology: Topology) -> None:
        """Advance the reconfiguration of partitions led here, and open or delete local replicas."""
        self._ticks += 1
        self._probed = {at for at in self._probed if topology.placements[at].wanted}
        for replica in self._partitions.unsettled(topology):
            split = replica.keyspace.split
            if split.halves is None and split.partitions <= topology.partitions:
                self._advance(replica.partition, replica, topology)
        if topology is not self._followed:
            self._follow(topology)

    def _follow(self, topology: Topology) -> None:
        """Open and delete local replicas as the topology requires."""
        own = self._view.own_number
        for partition, placement in topology.placements.items():
            if partition in self._busy or self._has_dependent_child(partition):
                continue
            replica = self._partitions.groups.get(partition)
            if replica is None and placement.holds(own):
                self._busy.add(partition)
                self._runtime.run_steps(self._open(partition))
            elif replica is not None and self._may_delete(replica, placement.others.get(own, 0)):
                self._delete(partition, replica)
        if not (
            self._busy
            or any([own in placement.others for placement in topology.placements.values()])
        ):
            self._followed = topology

    def _advance(self, partition: int, replica: Replica, topology: Topology) -> None:
        raft, placement = replica.raft, topology.placements[partition]
        current, health = raft.configuration, self._view.health()
        next_config = next_configuration(
            current,
            placement.target(),
            topology.members,
            lambda number: replica_condition(health, replica, number).rank,
            lambda number: placement.others.get(number) == 0,
            lambda number: bool(replica_condition(health, replica, number).abilities & VOTE),
        )
        if next_config is None:
            return
        dropped = set(current.voters).difference(next_config.all_voters())
        if placement.wanted and partition not in self._probed and dropped & health.up():
            # An idle disk hangs unnoticed. Only voters that store this entry count as caught up.
            if self.propose(partition, replica, current):
                self._probed.add(partition)
            return
        own = self._view.own_number
        if own not in next_config.all_voters():
            staying = [number for number in next_config.voters if number in current.voters]
            candidates = health.best_leaders(partition, staying, next_config.voters)
            if candidates:
                raft.transfer(candidates[self._ticks // TRANSFER_TICKS % len(candidates)])
                self._runtime.log_writer.touch(replica)
                return
        next_config = with_consent_of_each_half(current, next_config)
        next_config.replacements = current.replacements
        self.propose(partition, replica, next_config)

    def propose(self, partition: int, replica: Replica, configuration: Configuration) -> bool:
        """Propose a partition's next configuration; return False if Raft cannot accept it now."""
        try:
            replica.raft.propose_configuration(configuration)
        except NotReady, NotLeader:
            return False
        logger.info("%s: %r", group_name(partition), configuration)
        self._runtime.log_writer.touch(replica)
        return True

    # --- local replicas ----------------------------------------------------------------------

    def recover(self, partition: int) -> Steps[None]:
        """Open a replica: recover it from disk, or create an empty one."""
        left = self._membership.deleted_replicas.get(partition)
        yield from self._partitions.open(partition, self._first_voters.get(partition, []), left)

    def _open(self, partition: int) -> Steps[None]:
        if partition not in self._partitions.groups:  # a split may have opened it meanwhile
            yield from self.recover(partition)
        self._busy.discard(partition)
        self._runtime.log_writer.touch(self._partitions.groups[partition])

    def _delete(self, partition: int, replica: Replica) -> None:
        raft = replica.raft
        last_term, last_index = max((raft.log.last_term, raft.last_index), raft.promised_end)
        try:
            self._membership.persist_deleted_replica(
                partition, DeletedReplicaState(raft.term, raft.vote, last_term, last_index)
            )
        except OSError:
            return  # the disk is full: retry on a later tick
        self._before_deletion()
        replica.leave()
        replica.doubt_writes()
        self._busy.add(partition)
        logger.info(
            "%s: deleting the local replica, which has moved to another node", group_name(partition)
        )
        self._partitions.close(partition, lambda: self._busy.discard(partition))

    def report(self, topology: Topology) -> dict[str, Any]:
        """Return the replica report: new configurations, and replicas deleted from this node.

        The keys are part of the peer protocol; see `MetadataGroup.handle_report`.
        """
        placements = {}
        for replica in self._partitions.unsettled(topology):
            partition, raft = replica.partition, replica.raft
            current, placement = raft.configuration, topology.placements[partition]
            config_epoch = config_epoch_of(raft.term, raft.configuration_index)
            if (
                not current.outgoing
                # Report despite learners: one joining node may wait for another, which becomes a
                # learner only once the topology reflects this configuration.
                and set(current.learners) <= set(placement.target())
                and placement.is_changed_by(config_epoch, current.voters, current.learners)
            ):
                placements[partition] = [config_epoch, current.voters, current.learners]
        if topology is self._followed:
            return {"places": placements, "deleted": {}}
        own = self._view.own_number
        deleted = {
            partition: placement.others[own]
            for partition, placement in topology.placements.items()
            if placement.others.get(own)
            and partition not in self._busy
            and (
                partition not in self._partitions.groups or self._serves_replicated_mode(partition)
            )
        }
        return {"places": placements, "deleted": deleted}

    def _may_delete(self, replica: Replica, released: int) -> bool:
        """Return whether a replica was removed at config epoch `released` and not added since.

        Requests in flight on the replica get a grace period to complete.
        """
        raft = replica.raft
        if (
            not 0 < released >= config_epoch_of(raft.log.last_term, raft.configuration_index)
            or replica.leads
            or self._serves_replicated_mode(replica.partition)
        ):
            return False
        first_seen = self._released.setdefault((replica.partition, released), self._ticks)
        return replica.is_settled or self._ticks - first_seen > DELETE_GRACE_TICKS

    def _serves_replicated_mode(self, partition: int) -> bool:
        """Return whether this is replicated mode's data replica, which is never deleted.

        Clients need it as long as the node runs, and a removed node exits soon.
        """
        return partition != METADATA and self._partitions.router is None
