"""The leader of a partition logs its split, one step at a time."""

import logging
from typing import Any, Final

from respkv.data.keyspace.halves import Halves
from respkv.data.keyspace.slots import Layout
from respkv.data.keyspace.snapshots.split import split_obstacle
from respkv.data.storage.prefetch import Probe
from respkv.replication.cluster.topology import Topology
from respkv.replication.replica.core.base import internal_command
from respkv.replication.replica.prefetch import PrefetchWait
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.threshold import log_limit
from respkv.server.member.multiraft.partitions import Partitions
from respkv.server.node.node import Node
from respkv.server.node.waiting.drain import DONE, TIMED_OUT, Drain

logger = logging.getLogger("respkv")

FEED_IS_ON: Final = "the change feed is on, and its readers may not follow a split"
HAS_INDEXES: Final = "there are search indexes, which a split rebuilds while searches wait"
STEP_KEYS: Final = 400
STEP_BYTES: Final = 256 << 10
STEPS_AT_ONCE_MAX: Final = 4  # to keep up with writes, whose log cannot be truncated meanwhile
REST_MS_MAX: Final = 20  # after a step, clients get as much time as it took, up to this
DISK_PER_LIVE_BYTE: Final = 2  # the halves, and the log that cannot be truncated meanwhile
FREE_SHARE_OF_LOG: Final = 4  # a running split needs this fraction of the log's size free
ROOM_TICKS: Final = 10  # between checks of the disk space, while no split is planned
DRAIN_MS: Final = 10_000  # after which the drain begins again


class SplitLeader:
    """Has one step in flight. All progress is in the log, so the next leader continues."""

    def __init__(self, node: Node, partitions: Partitions) -> None:
        self.obstacle = ""  # why the next split, which this node would lead, cannot run
        self._node = node
        self._drain: Drain | None = None  # of the parent, before the last step
        self._partitions = partitions
        self._command = internal_command(b"RESPKV.SPLIT")
        self._wait = PrefetchWait(node.runtime)
        self._parent: Replica | None = None
        self._is_automatic = False
        self._serial = 0  # of the batch with the last step
        self._copy_began_ms = 0  # 0 once the rest after that step has begun
        self._is_resting = False
        self._ticks = 0
        self._without_room: list[int] = []

    def report(self, topology: Topology) -> dict[str, list[int]]:
        """Return the part of the replica report with the replicas that lack the space to split."""
        self._ticks += 1
        if topology.is_splitting or self._ticks % ROOM_TICKS == 1:
            volume = self._node.runtime.storage.volume
            free = volume.fs.free_bytes(volume.directory)
            self._without_room = [
                partition
                for partition, replica in self._partitions.replicas.items()
                if replica.refusals.all_writes
                or free < self._needed_bytes(replica)
                or (self._is_log_long(2) and replica.keyspace.split.halves is None)
            ]
        return {"no_room": self._without_room} if self._without_room else {}

    def _is_log_long(self, share: int) -> bool:
        wal = self._node.runtime.wal
        return wal.bytes_held() > log_limit(self._node.config, wal) // share

    def _needed_bytes(self, replica: Replica) -> int:
        if replica.state.is_lost:
            return 0
        if replica.keyspace.split.halves is not None:  # it gives way before the disk is full
            return self._node.runtime.wal.bytes_held() // FREE_SHARE_OF_LOG
        manager = self._partitions.snapshot_managers[replica.partition]
        keyspace = replica.keyspace  # cached values may have no records yet
        in_cache = keyspace.backing.budget.used_bytes + keyspace.databases[0].pinned_bytes()
        cached = min(keyspace.used_bytes(), in_cache)
        return DISK_PER_LIVE_BYTE * max(manager.live_bytes(), cached)

    def tick(self, topology: Topology, reports: dict[int, dict[str, Any]]) -> None:
        """Begin the split that the topology asks for, and abort any other."""
        if self._parent is not None and self._parent.is_draining:
            self.advance()
            return
        child, before, self._parent = topology.partitions, self._parent, None
        is_wanted = child < topology.wanted_partitions
        parent = self._partitions.view.layout.parent_of(child) if is_wanted else -1
        obstacle, self._is_automatic = "", topology.is_next_split_automatic
        for replica in self._partitions.replicas.values():
            split = replica.keyspace.split
            if not replica.serving:
                continue
            if replica.partition == parent and split.partitions <= child:
                obstacle = self._obstacle(replica, topology) or self._disk_obstacle(
                    replica, reports
                )
                self._parent = None if obstacle else replica
            if split.halves is not None and replica is not self._parent:
                replica.log_internal(self._command, b"ABORT")
        if obstacle and obstacle != self.obstacle:
            logger.info("the split of partition %d waits: %s", parent, obstacle)
        self.obstacle = obstacle
        if self._parent is not before:
            self._serial = 0
        if self._parent is not None and self._parent.keyspace.split.halves is None:
            self._log(self._parent, b"BEGIN", topology.initial_partitions, child + 1)
        self.advance()

    def progress(self) -> tuple[int, int]:
        """Return how many keys of how many the split that this node leads has copied."""
        halves = None if self._parent is None else self._parent.keyspace.split.halves
        if halves is None:
            return 0, 0
        return halves.source.size() - halves.keys_left(), halves.source.size()

    def advance(self) -> None:
        """Log the next step if the last one is applied; call it after each turn."""
        replica = self._parent
        if replica is None or not replica.serving or self._serial > replica.proposals.done_serial:
            return
        halves = replica.keyspace.split.halves
        if replica.is_script_running() or replica.state.is_lost:
            return
        if halves is None or halves.keys_left() or not self._may_finish(replica, halves):
            if replica.is_draining:
                replica.draining_term, self._drain = 0, None
                self._node.call_soon(self._partitions.retry_held)
            if halves is not None and halves.keys_left():
                self._copy(replica, halves)
            return
        if self._drain is None or not replica.is_draining or self._drain.state == TIMED_OUT:
            replica.draining_term = replica.leading_term
            self._drain = Drain(self._node.runtime, [replica], [], DRAIN_MS)
        if self._drain.poll() == DONE and not replica.is_reblocking():
            self._drain = None
            self._log(replica, b"FINISH", replica.leading_term, *replica.raft.voters)

    def _copy(self, replica: Replica, halves: Halves) -> None:
        now_ms = self._node.runtime.monotonic_ms()
        is_urgent = self._is_log_long(4)
        if self._copy_began_ms and not is_urgent:
            rest_ms = min(now_ms - self._copy_began_ms, REST_MS_MAX)
            self._copy_began_ms, self._is_resting = 0, True
            self._node.call_later(rest_ms / 1000, self._end_rest)
        if self._is_resting or self._wait.is_waiting:
            return
        probe, count = Probe(), 0
        if halves.source is replica.keyspace.databases[0]:
            replica.keyspace.share_touched()
            steps = min(1 + len(halves.changed) // STEP_KEYS, STEPS_AT_ONCE_MAX)
            steps = STEPS_AT_ONCE_MAX if is_urgent else steps
            count = halves.plan_step(steps * STEP_KEYS, steps * STEP_BYTES, probe)
        if self._wait.needs_probe():
            self._wait.begin(probe, self.advance)
        if not self._wait.is_waiting:
            self._log(replica, b"COPY", count)
            self._copy_began_ms = now_ms

    def _end_rest(self) -> None:
        self._is_resting = False
        self.advance()

    def _log(self, replica: Replica, step: bytes, *numbers: int) -> None:
        if self._serial <= replica.proposals.done_serial:
            self._serial = replica.log_alone(self._command, step, *[b"%d" % n for n in numbers])

    def _obstacle(self, replica: Replica, topology: Topology) -> str:
        if topology.is_next_split_automatic and (reason := _needs_operator(replica)):
            return reason
        may_move = topology.placements[replica.partition].may_move
        if (may_move and replica.keyspace.split.halves is None) or not _has_plain_voters(replica):
            return "its replicas are moving"
        layout = Layout(topology.initial_partitions, topology.partitions + 1)
        return split_obstacle(replica.keyspace, layout)

    def _disk_obstacle(self, replica: Replica, reports: dict[int, dict[str, Any]]) -> str:
        for number in replica.raft.voters:
            node = self._partitions.view.nodes.get(number)
            if node and node.up and replica.partition in reports.get(number, {}).get("no_room", ()):
                return f"node {node.node_id} lacks the disk space for a second copy, or its log needs a checkpoint"
        return ""

    def _may_finish(self, replica: Replica, halves: Halves) -> bool:
        if self._is_automatic and _needs_operator(replica):  # since the last tick
            return False
        return _has_plain_voters(replica) and not split_obstacle(replica.keyspace, halves.layout)


def automatic_obstacle(has_feed: bool, has_indexes: bool) -> str:
    """Return why only an operator may begin a split; empty if added nodes may."""
    return FEED_IS_ON if has_feed else HAS_INDEXES if has_indexes else ""


def _needs_operator(replica: Replica) -> str:
    return automatic_obstacle(replica.keyspace.has_feed, bool(replica.keyspace.indexes.by_name))


def _has_plain_voters(replica: Replica) -> bool:
    configuration = replica.raft.configuration
    is_changing = configuration.learners or configuration.outgoing
    return replica.raft.configuration_is_committed and not is_changing
