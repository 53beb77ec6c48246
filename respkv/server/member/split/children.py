"""Starts the replicas that splits create, and keeps their parents' logs until they are saved."""

import logging
from collections.abc import Callable
from functools import partial
from typing import Any

from respkv.base.steps import finish
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.log.snapshot import INHERITED_INDEX
from respkv.data.storage.volume import FileSet
from respkv.replication.cluster.topology import Topology
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.checkpointer import Reason
from respkv.replication.replica.snapshots.damage_recovery import LEADERLESS_TICKS
from respkv.replication.replica.snapshots.job import Job
from respkv.replication.replica.snapshots.manager import freeing
from respkv.server.member.multiraft.cluster_file import Membership
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")


class Children:
    """Until its first checkpoint, a child's state exists only as its parent's log."""

    def __init__(
        self,
        node: Node,
        partitions: Partitions,
        membership: Membership,
        topology: Callable[[], Topology],
    ) -> None:
        self._node = node
        self._partitions = partitions
        self._view = partitions.view
        self._membership = membership
        self._topology = topology
        self._starting = partitions.split_off
        self._file_sets: dict[int, FileSet] = {}  # of upper halves, by child
        self._deletion = Job(node.runtime)

    def tick(self, reports: dict[int, dict[str, Any]]) -> None:
        """Save new children, and have the leader's snapshot replace a state that is lost."""
        for report in reports.values():
            if reported := report.get("unsaved") or report.get("child"):
                self._start_without_state(*reported)
        for child in self._unsaved():
            checkpointer = self._partitions.snapshot_managers[child.partition].checkpointer
            if not child.state.is_lost:
                if checkpointer.is_due(is_log_long=True):
                    checkpointer.save(lambda _: None, is_urgent=True)
            elif not (child.state.needs_snapshot or self._will_inherit(child.partition)):
                child.mark_diverged()
            elif (parent := self._source_of(child)) is not None:  # its leader may lack the entries
                parent.raft.learn_committed(*child.raft.configuration_at(INHERITED_INDEX).origin)
                parent.log_writer.touch(parent)
            elif child.raft.silent_ticks() >= LEADERLESS_TICKS:
                self._replay_split(child)
        for number, file_set in self._file_sets.items():
            has_owner = number in self._partitions.replicas
            if file_set.obsolete and not (has_owner or self._deletion.is_running):
                self._deletion.start(file_set.deleting(), lambda: True, lambda: None)

    def report(self) -> dict[str, list[int]]:
        """Return the part of the replica report with a child that the topology lacks."""
        child = self._partitions.replicas.get(self._topology().partitions)
        if child is None or not child.applied_index:
            return {}
        state = "child" if child.snapshot_index > INHERITED_INDEX else "unsaved"
        return {state: [child.partition, *child.raft.voters]}

    def _unsaved(self) -> list[Replica]:
        if self._view.partitions == self._view.layout.initial:
            return []
        return [
            each
            for each in self._partitions.replicas.values()
            if each.is_child and each.applied_index and each.snapshot_index <= INHERITED_INDEX
        ]

    def is_log_needed(self, partition: int) -> bool:
        """Return whether a child could still need this partition's log to get its first state."""
        unsaved = [*self._starting, *[child.partition for child in self._unsaved()]]
        unsaved += range(self._topology().partitions, self._view.partitions)
        return partition in map(self._view.layout.parent_of, unsaved)

    def has_dependent_child(self, partition: int) -> bool:
        """Return whether a local child does, and may hold committed entries that others lack."""
        with_entries = [each for each in self._unsaved() if each.raft.last_index > INHERITED_INDEX]
        sources = [self._source_of(each) for each in with_entries]
        return partition in [each.partition for each in sources if each is not None]

    def _source_of(self, child: Replica) -> Replica | None:
        """Return the parent, if it can replay the split from its own log without a leader."""
        parent = self._partitions.replicas.get(self._view.layout.parent_of(child.partition))
        origin = child.raft.configuration_at(INHERITED_INDEX).origin
        if (
            parent is None
            or not origin
            or child.state.needs_snapshot
            or parent.state.needs_snapshot
        ):
            return None
        raft, (term, index) = parent.raft, origin
        awaits_void = any([by > max(index, raft.commit_index) for by in raft.skips.voids.values()])
        is_stuck = awaits_void or raft.skips.halted_before or parent.refusals.all_writes
        return parent if raft.term_at(index) == term and not is_stuck else None

    def _replay_split(self, child: Replica) -> None:
        """Rebuild the parent, and with it the child, of which no other replica may have a state."""
        number = child.partition
        manager = self._partitions.snapshot_managers.get(self._view.layout.parent_of(number))
        origin = child.raft.configuration_at(INHERITED_INDEX).origin
        if manager is None or not origin or manager.saved.is_inherited:
            return
        parent = manager.replica
        if (
            manager.saved.base.index < origin[1] <= parent.applied_index
            and self._needs_state(number)
            and not (parent.state.is_lost or parent.poison.halted_before)
            and not (parent.is_script_running() or number in self._starting)
        ):
            logger.warning(
                "partition %d has no leader and no state; replaying its split from partition %d",
                number,
                parent.partition,
            )
            parent.give_up_proposals()

    def _will_inherit(self, number: int) -> bool:
        parent = self._partitions.replicas.get(self._view.layout.parent_of(number))
        if parent is None or parent.raft.skips.halted_before:
            return number in self._starting
        return parent.keyspace.split.partitions <= number or number in self._starting

    def _start_without_state(self, number: int, *voters: int) -> None:
        """A halted parent gets no snapshot before the child is saved, which may need this voter."""
        partitions = self._partitions
        is_missing = number == self._topology().partitions and number not in partitions.replicas
        if not is_missing or self._view.own_number not in voters or self._will_inherit(number):
            return
        finish(partitions.open(number, [], None))
        child = partitions.replicas[number]
        keyspace = Keyspace(1, child.keyspace.backing.another())
        keyspace.split.voters = list(voters)
        partitions.snapshot_managers[number].inherit(keyspace, [])
        child.mark_diverged()

    def _needs_state(self, number: int) -> bool:
        if number in self._membership.deleted_replicas:
            return False
        child = self._partitions.replicas.get(number)
        if child is None:
            placement = self._topology().placements.get(number)
            return placement is None or placement.holds(self._view.own_number)
        is_inherited = self._partitions.snapshot_managers[number].saved.is_inherited
        return not child.applied_index or (child.state.is_lost and is_inherited)

    def backing(self, number: int) -> Backing | None:
        """Return where a split builds the child with this number; None if it is not needed here."""
        if not self._needs_state(number):
            return None
        storage, child = self._node.runtime.storage, self._partitions.replicas.get(number)
        self._file_sets[number] = storage.reserve(number) if child is None else child.store.file_set
        return Backing(self._file_sets[number], storage.budget)

    def parent_split(self, parent: Replica) -> None:
        """Start the child that a replica has just split off, if it belongs on this node."""
        keyspace, parent.keyspace.split_off = parent.keyspace.split_off, None
        checkpointer = self._partitions.snapshot_managers[parent.partition].checkpointer
        checkpointer.request(Reason.SPACE)
        if keyspace is None:
            if parent.keyspace.split.partitions - 1 not in self._partitions.replicas:
                self._node.tracking.invalidate_all()  # this node will not see the child's changes
            return
        self._starting[keyspace.split.partition] = keyspace
        parent.raft.broadcast_commit()  # the child's election needs a second replica
        start = partial(self._start, keyspace, parent, [parent.applied_term, parent.applied_index])
        if checkpointer.job.is_running:  # it ends now, and may have frozen values of the child
            checkpointer.job.when_ended.append(start)
            checkpointer.job.wake()
        else:
            self._node.call_soon(start)

    def _start(self, keyspace: Keyspace, parent: Replica, origin: list[int]) -> None:
        number, partitions = keyspace.split.partition, self._partitions
        self._starting.pop(number, None)
        if not (self._view.own_number in keyspace.split.voters and self._needs_state(number)):
            self._node.tracking.invalidate_all()
            self._node.runtime.run_steps(freeing(keyspace))
            return
        if number not in partitions.replicas:
            finish(partitions.open(number, [], None))
        child = partitions.replicas[number]
        if not child.applied_index:
            child.watch_changes(False)  # no key changes, so clients keep their caches
        partitions.snapshot_managers[number].inherit(keyspace, origin)
        self._node.tracking.update_watching()
        if parent.log_clock.is_set:
            child.log_clock.continue_from(parent.log_clock)
        logger.info("partition %d has split off partition %d", parent.partition, number)
        if parent.leads and not child.raft.term:
            child.raft.campaign()
        partitions.deliver_early_vote(number)
