"""Moves copies to where the register wants them: each partition's leader changes its voters.

A node that is to have a copy opens an empty one and learns. A node that has lost its place deletes
its copy, and keeps only what it has promised as a voter.
"""

import logging
from typing import Any, Final

from respkv.cluster.topology import METADATA, Register, stamp_of
from respkv.cluster.view import ClusterView
from respkv.consensus.configuration import Configuration
from respkv.consensus.reconfiguration import next_configuration
from respkv.errors import NotLeader, NotReady
from respkv.node.multiraft.cluster_file import Left, Membership
from respkv.node.multiraft.partitions import Partitions
from respkv.node.runtime.asyncio_runtime import NodeRuntime
from respkv.replica.replica import Replica
from respkv.steps import Steps

logger = logging.getLogger("respkv")

HAND_OVER_TICKS: Final = 5  # until another follower is asked to lead
PATIENCE_TICKS: Final = 20  # for clients of a copy that is to be deleted


class Moving:
    """One node's part in it."""

    def __init__(
        self,
        partitions: Partitions,
        runtime: NodeRuntime,
        membership: Membership,
        first_voters: dict[int, list[int]],
    ) -> None:
        """`first_voters`: those that each partition was created with."""
        self._partitions = partitions
        self._view: ClusterView = partitions.view
        self._runtime = runtime
        self._membership = membership
        self._first_voters = first_voters
        self._busy: set[int] = set()  # partitions that are being opened or deleted
        self._followed: Register | None = None  # it asks nothing more of the copies here
        self._ticks = 0
        self._released: dict[tuple[int, int], int] = {}  # when each was first seen

    def tick(self, register: Register) -> None:
        """Go a step further wherever this node leads, and with its own copies."""
        self._ticks += 1
        for replica in self._partitions.unsettled(register):
            self._advance(replica.partition, replica, register)
        if register is not self._followed:
            self._follow(register)

    def _follow(self, register: Register) -> None:
        """Open and delete copies here."""
        own = self._view.own_number
        for partition, place in register.places.items():
            if partition in self._busy:
                continue
            copy = self._partitions.groups.get(partition)
            if copy is None and place.holds(own):
                self._busy.add(partition)
                self._runtime.run_steps(self._opening(partition))
            elif copy is not None and self._may_delete(copy, place.others.get(own, 0)):
                self._delete(partition, copy)
        if not (self._busy or any([own in place.others for place in register.places.values()])):
            self._followed = register

    def _advance(self, partition: int, replica: Replica, register: Register) -> None:
        raft, place = replica.raft, register.places[partition]
        now = raft.configuration
        following = next_configuration(
            now,
            place.target(),
            register.members,
            lambda number: place.others.get(number) == 0,
            raft.has_caught_up,
        )
        if following is None:
            return
        own = self._view.own_number
        if own not in following.all_voters():
            takers = [number for number in following.voters if number in now.voters]
            if takers:
                raft.transfer(takers[self._ticks // HAND_OVER_TICKS % len(takers)])
                self._runtime.log_writer.touch(replica)
                return
        following.replacements = now.replacements
        self.propose(partition, replica, following)

    def propose(self, partition: int, replica: Replica, configuration: Configuration) -> bool:
        """Propose a partition's next configuration; return whether that was possible now."""
        try:
            replica.raft.propose_configuration(configuration)
        except (NotReady, NotLeader):
            return False
        logger.info("partition %d: %r", partition, configuration)
        self._runtime.log_writer.touch(replica)
        return True

    # --- this node's own copies --------------------------------------------------------------

    def recovering(self, partition: int) -> Steps[None]:
        """Open a copy: that of the last start, or a new one."""
        left = self._membership.left.get(partition)
        yield from self._partitions.open(partition, self._first_voters[partition], left)

    def _opening(self, partition: int) -> Steps[None]:
        yield from self.recovering(partition)
        self._busy.discard(partition)
        self._runtime.log_writer.touch(self._partitions.groups[partition])

    def _delete(self, partition: int, replica: Replica) -> None:
        raft = replica.raft
        last_term, last_index = max((raft.log.last_term, raft.last_index), raft.left_at)
        try:
            self._membership.keep_left(partition, Left(raft.term, raft.vote, last_term, last_index))
        except OSError:
            return  # the disk is full: later
        replica.leave()
        self._busy.add(partition)
        logger.info("partition %d: deleting the copy here, others have it", partition)
        self._partitions.close(partition, lambda: self._busy.discard(partition))

    def told(self, register: Register) -> dict[str, Any]:
        """Return what the register has to learn from this node: see `Metadata.take_told`."""
        places = {}
        for replica in self._partitions.unsettled(register):
            partition, raft = replica.partition, replica.raft
            now, place = raft.configuration, register.places[partition]
            stamp = stamp_of(raft.term, raft.configuration_index)
            if (
                not now.outgoing
                # A newcomer may wait for another one, which learns once the register knows of this.
                and set(now.learners) <= set(place.target())
                and place.is_news(stamp, now.voters, now.learners)
            ):
                places[partition] = [stamp, now.voters, now.learners]
        if register is self._followed:
            return {"places": places, "deleted": {}}
        own = self._view.own_number
        deleted = {
            partition: place.others[own]
            for partition, place in register.places.items()
            if place.others.get(own)
            and partition not in self._busy
            and (partition not in self._partitions.groups or self._is_of_one_server(partition))
        }
        return {"places": places, "deleted": deleted}

    def _may_delete(self, replica: Replica, released: int) -> bool:
        """Return whether a copy is of no use any more: it was released, and has not come back since.

        Clients get a while for what they have asked of it.
        """
        raft = replica.raft
        if (
            not 0 < released >= stamp_of(raft.log.last_term, raft.configuration_index)
            or replica.leads
            or self._is_of_one_server(replica.partition)
        ):
            return False
        first_seen = self._released.setdefault((replica.partition, released), self._ticks)
        return replica.is_settled or self._ticks - first_seen > PATIENCE_TICKS

    def _is_of_one_server(self, partition: int) -> bool:
        """Return whether clients need this copy as long as the node runs: it ends soon."""
        return partition != METADATA and self._partitions.router is None
