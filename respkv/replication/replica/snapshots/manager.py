"""Sends and installs a partition's snapshots, and owns the rest of its work on saved states."""

import logging
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final

from respkv.base.entry import Entry
from respkv.base.errors import CommittedEntryConflict, InvariantViolation
from respkv.base.groups import group_name
from respkv.base.steps import Steps, Work
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import load_state_incrementally
from respkv.data.keyspace.snapshots.unsaved import detached_bytes
from respkv.data.log.damage import LogDamaged
from respkv.data.log.snapshot import INHERITED_INDEX, SnapshotName, all_names, snapshot_name
from respkv.data.log.spares import is_disk_full
from respkv.data.storage.damage import damage_in, is_shortage
from respkv.replication.consensus.configuration import Configuration, decode_configuration
from respkv.replication.consensus.raft import LEADER
from respkv.replication.replica.core.keyspace_state import DIVERGED, UNDOING
from respkv.replication.replica.execution.undo import FREED_PER_STEP, freeing_dropped, replaying
from respkv.replication.replica.protocol.snapshot_transfer import (
    SnapshotAck,
    SnapshotChunk,
    SnapshotSender,
)
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.checkpointer import Checkpointer, Reason
from respkv.replication.replica.snapshots.damage_recovery import DamageRecovery
from respkv.replication.replica.snapshots.digests import Digests
from respkv.replication.replica.snapshots.hooks import CheckpointHooks
from respkv.replication.replica.snapshots.job import Job
from respkv.replication.replica.snapshots.log_retention import LogRetention
from respkv.replication.replica.snapshots.outvoted import OutvotedState
from respkv.replication.replica.snapshots.reclaimer import Reclaimer
from respkv.replication.replica.snapshots.saved_states import (
    SavedStates,
    loading_state,
    snapshot_chunks,
)
from respkv.replication.replica.snapshots.scrubber import Scrubber
from respkv.replication.replica.snapshots.transfer_files import IncomingSnapshot, OutgoingSnapshot

logger = logging.getLogger("respkv")

EXPORT_RETRY_MS: Final = 5_000
RECEIVE_RETRY_MS: Final = 5_000  # after the disk was full
SILENT_TICKS_MAX: Final = 100  # then a transfer gives up its file, and the log after it


class SnapshotManager:
    """Manages the saved states of one replica, which has not applied anything yet."""

    def __init__(self, replica: Replica, hooks: CheckpointHooks) -> None:
        self.partition = replica.partition
        self.installed = 0  # snapshots installed from a leader
        self.transfers = 0  # snapshots that this replica has begun to send
        base = snapshot_name(replica.partition, replica.applied_index, replica.applied_term)
        self.saved = SavedStates(
            replica.runtime,
            replica.store.file_set,
            SnapshotName(base),
            replica.is_child,
            hooks.export_in_child,
        )
        self._digests = Digests(replica, self.saved, hooks)
        self._retention = LogRetention(replica, self.saved)
        self.checkpointer = Checkpointer(replica, self.saved, self._digests, self._retention, hooks)
        self.reclaimer = Reclaimer(replica, self.saved, self.checkpointer, self._retention)
        self._hooks = hooks
        self.replica = replica
        self._fs = replica.store.volume.fs
        self._directory = replica.store.volume.directory
        self._waiting_peers: dict[int, None] = {}  # for a snapshot file
        self._is_exporting = False
        self._export_after_ms = 0
        self._senders: dict[int, SnapshotSender[OutgoingSnapshot]] = {}
        self._receiver: IncomingSnapshot | None = None
        self._receive_after_ms = 0
        self._loading = Job(replica.runtime)  # receives or opens a state to replace the replica's
        self.recovery = DamageRecovery(replica, self.saved, self._rebuild_if_lost)
        self.scrubber = Scrubber(replica, self.saved, self.checkpointer, self.recovery)
        self.outvoted = OutvotedState(self.saved)
        if replica.state.value == DIVERGED:  # the last process may not have had the time
            self.outvoted.keep(self.live_bytes())

    @property
    def damage(self) -> LogDamaged | None:
        """The damage that this replica cannot repair by itself."""
        return self.replica.state.damage or self.scrubber.damage

    def close(self, then: Callable[[], None]) -> None:
        """Stop when the replica leaves this node; call `then` once nothing uses its files."""
        self.saved.is_closed = True
        self.recovery.close()
        for sender in self._senders.values():
            sender.source.close()
        self.checkpointer.tick()
        self._when_idle(then)

    def _when_idle(self, then: Callable[[], None]) -> None:
        jobs = self.checkpointer.job, self.saved.job, self.reclaimer.compaction, self._loading
        for job in (*jobs, self.recovery.job, self.scrubber.job):
            if job.is_running:
                job.when_ended.append(lambda: self._when_idle(then))
                job.wake()
                return
        then()

    def remove_all(self) -> None:
        """Free the memory and the files of a partition that has left this node."""
        file_set = self.saved.file_set
        self.replica.runtime.run_steps(freeing(self.replica.keyspace))
        for manifest in file_set.manifests():
            file_set.remove_manifest(manifest)
        path = file_set.volume.path
        for name in all_names(self._fs, self._directory, self.partition):
            obsolete = f"{name}.{self._fs.random_salt():x}.new"  # the partition may come back
            with suppress(FileNotFoundError):
                self._fs.rename(path(name), path(obsolete))
                file_set.obsolete.append(obsolete)
        self.reclaimer.delete_obsolete()

    def voter_rank(self) -> int:
        """Return how many voters have a lower id than this node."""
        raft = self.replica.raft
        return len([voter for voter in raft.voters if voter < raft.node_id])

    def live_bytes(self) -> int:
        """Return the size of the partition's data on disk."""
        records = sum([table.live_bytes for table in self.replica.keyspace.tables()])
        attached = sum(self.replica.store.attachments.values())
        return records + attached - detached_bytes(self.replica.keyspace)

    def request_digest(self) -> None:
        """As the leader, have the replicas compare their digests soon."""
        replica, checkpointer = self.replica, self.checkpointer
        if replica.leads and not (replica.is_sole_voter or Reason.DIGEST in checkpointer.reasons):
            checkpointer.request(Reason.DIGEST)
            self._digests.announce()

    def follow_digest(self, index: int) -> None:
        """Take a digest at the same entry as the leader, unless it is too late for that."""
        self._digests.follow(index)
        self.checkpointer.begin_if_due()

    def inherit(self, keyspace: Keyspace, origin: list[int]) -> None:
        """Give a child its first state, as a snapshot would; again, if it was lost unsaved."""
        replica, configuration = (
            self.replica,
            Configuration(keyspace.split.voters, [], origin=origin),
        )
        state = SnapshotName(snapshot_name(self.partition, INHERITED_INDEX, 1))
        if replica.raft.install_snapshot(state.index, state.term, keyspace.now_ms, configuration):
            replica.snapshot_installed(keyspace, state.index, state.term)
            self.checkpointer.record(state, configuration.encode(), replica.snapshot_recorded)
        else:
            if replica.state.needs_snapshot:  # a halt before a poison entry stays
                replica.poison.halt_before(0)
            replica.state_rebuilt(keyspace, state.index, state.term)

    def _load(self, state: SnapshotName, loading: Callable[[Backing], Work[None]]) -> None:
        """Run work that reads a saved state, and may give the replica a new keyspace."""
        backing = self.replica.keyspace.backing.another()
        self.saved.pinned.append(state.index)

        def ended() -> None:
            if self.replica.keyspace.backing is not backing:
                backing.close()
            self.saved.unpin(state.index)

        self._loading.start(loading(backing), lambda: not self.saved.is_closed, ended)

    def _rebuild_if_lost(self) -> None:
        replica = self.replica
        if replica.state.is_lost and not (
            replica.state.needs_snapshot
            or replica.state.undo is not None
            or self.saved.is_inherited
            or self._loading.is_running
            or self.checkpointer.job.is_running
        ):
            self._load(self.saved.base, partial(self._rebuilding, self.saved.base))

    def _rebuilding(self, state: SnapshotName, backing: Backing) -> Work[None]:
        """Reopen the last saved state, after damage or a speculation that did not commit."""
        replica = self.replica
        try:
            keyspace = yield from loading_state(backing, state, replica.initial_databases)
        except (LogDamaged, OSError) as error:
            self.recovery.begin(damage_in(error, self._directory))
            return
        if not replica.state.needs_snapshot:
            replica.state_rebuilt(keyspace, state.index, state.term)

    def _undo_if_due(self) -> None:
        """A checkpoint that is being written ends first, since it may replace the saved state."""
        replica, state = self.replica, self.saved.base
        if replica.state.undo is None or self._loading.is_running:
            return
        if replica.state.is_lost:
            replica.end_undo(None)
        elif not self.saved.is_inherited:
            if not self.checkpointer.job.is_running:
                self._load(state, partial(self._undoing, state))
        else:  # only the parent's log has the state of a new child
            replica.end_undo(None)
            replica.give_up_proposals()

    def _undoing(self, state: SnapshotName, backing: Backing) -> Work[None]:
        replica = self.replica
        keyspace: Keyspace | None = None
        try:
            yield from freeing_dropped(replica.keyspace)  # two indexes may not fit into memory
            keyspace = yield from loading_state(backing, state, replica.initial_databases)
            keyspace.node = replica.keyspace.node  # a split in progress needs its child's files
            yield from replaying(keyspace, self._entries_after(state.index), replica.runtime)
        except (LogDamaged, OSError) as error:
            self.recovery.begin(damage_in(error, self._directory))
        else:
            if replica.state.value == UNDOING:
                replica.end_undo(keyspace)
        finally:
            if keyspace is not None and keyspace is not replica.keyspace:
                keyspace.release_data()  # a replayed split has other stores than `backing`

    def _entries_after(self, index: int) -> Iterator[Entry]:
        replica, log = self.replica, self.replica.raft.log
        while index < log.last_index:
            if index < log.evicted_index:
                entries = replica.log_writer.wal.read(
                    replica.partition, index + 1, log.evicted_index
                )
            else:
                entries = [log.at(index + 1)]
            if not entries:
                raise InvariantViolation(
                    f"entry {index + 1} is needed, but a snapshot has replaced it"
                )
            index += len(entries)
            for entry in entries:
                yield entry.without_payload() if entry.index in replica.raft.skips.voids else entry

    # --- sending -----------------------------------------------------------------------------

    def sending(self) -> tuple[int, int]:
        """Return (acknowledged bytes, total bytes) of the snapshot transfers in flight.

        The total is an estimate while a snapshot is being exported.
        """
        senders = self._senders.values()
        arrived = sum([sender.offset for sender in senders])
        expected = len(self._waiting_peers) * self.live_bytes()
        return arrived, expected + sum([sender.source.size for sender in senders])

    def is_intact(self) -> bool:
        """Return whether the state is neither known nor suspected to be wrong or damaged."""
        replica, scrubber = self.replica, self.scrubber
        is_wrong = replica.poison.halted_before != 0 and not replica.poison.is_stuck
        is_suspect = self.saved.is_suspect or scrubber.is_urgent or scrubber.damage is not None
        return not (replica.state.is_lost or is_wrong or is_suspect)

    def chunks_in_flight(self, peer: int) -> int:
        """Return how many chunks of a snapshot that peer has yet to acknowledge."""
        return self._senders[peer].chunks_in_flight() if peer in self._senders else 0

    def tick(self) -> None:
        """Advance one tick: start any needed rebuild or transfer, and ask after overdue chunks."""
        raft = self.replica.raft
        replica = self.replica
        self.checkpointer.tick()
        self.reclaimer.tick()
        self.recovery.tick()
        self.scrubber.tick()
        self._undo_if_due()
        self._rebuild_if_lost()
        if self._receiver is not None or self._loading.is_running:
            replica.poison.postpone_retry()
        for peer, index in raft.skips.halted_peers().items() if raft.role == LEADER else ():
            if self.saved.base.index >= index:
                self._waiting_peers[peer] = None
            elif replica.applied_index >= index:
                self.checkpointer.request(Reason.TRANSFER)
            elif raft.last_index < index:  # see `Raft.ask_for_snapshot`
                raft.pad(index)
                replica.log_writer.touch(replica)
        for peer in replica.pop_snapshot_peers():
            self._waiting_peers[peer] = None
        if self._waiting_peers:
            self._serve_waiting_peers()
        if (
            self._receiver is not None
            and self._receiver.state.index <= replica.last_valid_index
            and not self._loading.is_running
        ):
            self._abandon_receiver()
        for peer, sender in list(self._senders.items()):
            sender.silent_ticks = sender.silent_ticks + 1 if peer in raft.silent_peers() else 0
            # Check the role, not `serving`: a new leader may need this follower before it can
            # serve.
            if (
                raft.role != LEADER
                or not raft.is_member(peer)
                or sender.silent_ticks > SILENT_TICKS_MAX
            ):
                self._stop_sending(peer, False)
            elif not sender.tick():
                self._send(sender)  # the rate limit may have held it back
            elif not sender.offset and sender.source.index < self.saved.base.index:
                self._stop_sending(peer, False)  # the follower may have room for the newer one
            else:
                replica.peers.send(sender.ask(raft.node_id, raft.term))

    def _serve_waiting_peers(self) -> None:
        """Start transfers. A snapshot file is written only once a follower that needs it responds."""
        raft, state = self.replica.raft, self.saved.base
        for peer in list(self._waiting_peers):
            if raft.role != LEADER or not raft.is_member(peer) or peer in self._senders:
                del self._waiting_peers[peer]
            elif state.index < raft.log.base_index or self.saved.is_inherited:
                self.checkpointer.request(Reason.TRANSFER)  # a sole voter discards applied entries
            elif peer in raft.silent_peers() or self._is_exporting or self.scrubber.is_urgent:
                continue
            elif self.saved.has_snapshot(state):
                del self._waiting_peers[peer]
                self._start_sending(peer, state)
            elif self.replica.runtime.monotonic_ms() >= self._export_after_ms:
                self._is_exporting = True
                self.saved.with_snapshot(state, self._exported)

    def _exported(self, ok: bool) -> None:
        self._is_exporting = False
        if not ok:
            self.checkpointer.hurry()  # it would wait for the follower that waits for this export
            self._export_after_ms = self.replica.runtime.monotonic_ms() + EXPORT_RETRY_MS

    def _start_sending(self, peer: int, state: SnapshotName) -> None:
        raft = self.replica.raft
        source = OutgoingSnapshot(self.replica.runtime, state)
        configuration = raft.configuration_at(source.index).encode()
        sender = SnapshotSender(source, peer, configuration)
        self._senders[peer] = sender
        self.transfers += 1
        logger.info("sending a snapshot of %s to a replica", group_name(self.partition))
        self._retention.is_sending = True
        self._send(sender)

    def _stop_sending(self, peer: int, ok: bool) -> None:
        sender = self._senders.pop(peer)
        sender.source.close()
        self._retention.is_sending = bool(self._senders)
        if ok and sender.source.index < self.replica.raft.log.base_index:
            logger.warning(
                "a follower of %s needs another snapshot, because the log was truncated "
                "during the transfer. If this repeats, raise log-bytes-max and snapshot-log-bytes, "
                "and avoid SAVE meanwhile",
                group_name(self.partition),
            )
        self.replica.raft.snapshot_sent(peer, sender.source.index, ok)
        self.replica.log_writer.touch(self.replica)

    def handle_ack(self, ack: SnapshotAck) -> None:
        """Handle a follower's acknowledgement: finish the transfer, or send the next chunks."""
        sender = self._senders.get(ack.sender)
        raft = self.replica.raft
        if sender is None or ack.index != sender.source.index or ack.term != raft.term:
            return
        if ack.done:
            self._stop_sending(ack.sender, True)
        elif sender.is_discarded(ack):
            self.saved.is_suspect |= sender.sent >= sender.source.size  # perhaps as damaged
            self._stop_sending(ack.sender, False)
        else:
            sender.acknowledged(ack)
            self._send(sender)

    @property
    def is_receiving(self) -> bool:
        """Whether a snapshot from the leader is arriving, or being installed."""
        return self._receiver is not None

    def _send(self, sender: SnapshotSender[OutgoingSnapshot]) -> None:
        """Send the chunks that the window and the rate limit of learners allow."""
        raft, peers = self.replica.raft, self.replica.peers
        if raft.role != LEADER or not sender.may_send():
            return
        is_limited = sender.peer in raft.learners
        others = peers.chunks_in_flight(sender.peer) - sender.chunks_in_flight()
        while (
            sender.may_send(others)
            and (not is_limited or raft.learner_limit.allows())
            and sender.source.fetch(sender.sent, partial(self._send, sender))
        ):
            chunk = sender.next_chunk(raft.node_id, raft.term)
            raft.learner_limit.deduct(len(chunk.data) if is_limited else 0)
            peers.send(chunk)

    # --- receiving ---------------------------------------------------------------------------

    def handle_chunk(self, chunk: SnapshotChunk) -> None:
        """Handle a chunk from the leader, and install the snapshot once it is complete."""
        replica = self.replica
        if (
            self.saved.is_closed
            or chunk.term != replica.raft.term
            or chunk.sender != replica.raft.leader_id
        ):
            return
        if chunk.index <= replica.last_valid_index:
            self._acknowledge(chunk, chunk.size, done=True)
            return
        is_saving_it = chunk.index <= replica.applied_index and self.checkpointer.job.is_running
        if self._loading.is_running or is_saving_it or chunk.index in self.saved.pinned:
            if self._receiver is not None and self._receiver.is_continued_by(chunk):
                self._receiver.add(chunk)  # unacknowledged, so the leader's window bounds these
            return  # the leader asks again later
        if self._hooks.has_dependent_child(self.partition):
            return
        if replica.runtime.monotonic_ms() >= self._receive_after_ms:
            self._receive(chunk)

    def _receive(self, chunk: SnapshotChunk) -> None:
        receiver = self._receiver
        if receiver is None or not receiver.is_continued_by(chunk):
            self._abandon_receiver()
            if chunk.offset:
                self._acknowledge(chunk, 0, done=False)
            if chunk.offset or not self.recovery.make_room(chunk.size):
                return
            state = SnapshotName(snapshot_name(self.partition, chunk.index, chunk.log_term))
            receiver = self._receiver = IncomingSnapshot(self.saved.file_set, state, chunk)
        if receiver.add(chunk):  # the replica may change meanwhile, so the chunk is checked again
            again = partial(self.handle_chunk, chunk)
            self._loading.start(self._storing(receiver), lambda: True, again)
        elif receiver.offset < chunk.size:
            self._acknowledge(chunk, receiver.offset, done=False)
        else:
            self._install(receiver, chunk)

    def _storing(self, receiver: IncomingSnapshot) -> Work[None]:
        try:
            yield from receiver.writing()
        except (LogDamaged, OSError) as error:
            if isinstance(error, OSError) and not is_shortage(error):
                raise
            is_full = isinstance(error, OSError) and is_disk_full(error)
            why = "not enough disk space or inodes" if is_full else error
            logger.error("cannot receive a snapshot of %s: %s", group_name(self.partition), why)
            self._abandon_receiver()
            self._receive_after_ms = self.replica.runtime.monotonic_ms() + RECEIVE_RETRY_MS

    def _abandon_receiver(self) -> None:
        if self._receiver is not None:
            self._receiver.abandon()
            self._receiver = None

    def _install(self, receiver: IncomingSnapshot, chunk: SnapshotChunk) -> None:
        replica, state = self.replica, receiver.state
        receiver.finish()
        self._receiver = None
        self.saved.snapshot_used_ms = replica.runtime.monotonic_ms()
        self._load(state, partial(self._installing, chunk, state))

    def _installing(
        self, chunk: SnapshotChunk, state: SnapshotName, backing: Backing
    ) -> Work[None]:
        """Load a received snapshot, one chunk per step, then install it."""
        replica = self.replica
        yield partial(self._fs.sync_directory, self._directory)
        try:
            keyspace = yield from load_state_incrementally(snapshot_chunks(backing, state), backing)
        except (LogDamaged, OSError) as error:
            self._discard(chunk, state, error)
            return
        index = min(chunk.index, replica.raft.known_commit_index())
        own, theirs = replica.raft.term_at(index), keyspace.terms.term_at(index)
        if own and theirs and own != theirs and replica.keeps_committed():
            self.saved.remove_snapshot(state)
            replica.runtime.fail(CommittedEntryConflict(chunk.sender, index))
            return
        if self.saved.has_checkpoint(state):  # it is wrong, and would be opened instead
            self.saved.file_set.remove_manifest(state.checkpoint)
            yield partial(self._fs.sync_directory, self._directory)
        configuration = decode_configuration(chunk.configuration) if chunk.configuration else None
        # A halted replica needs only the state if its log has the snapshot's entry. After a power
        # loss it may have committed another one, and must then wait for a later snapshot.
        raft, index, term = replica.raft, chunk.index, chunk.log_term
        has_entry = index <= raft.commit_index and raft.term_at(index) in (0, term)
        if raft.role == LEADER or not (
            (raft.skips.halted_before and has_entry)
            or raft.install_snapshot(index, term, keyspace.now_ms, configuration)
        ):
            yield from freeing(keyspace)  # the leader asks again, and learns whether it is needed
            return
        replica.snapshot_installed(keyspace, chunk.index, chunk.log_term)
        self.installed += 1
        logger.info("installed the leader's snapshot of %s", group_name(self.partition))

        def durable() -> None:
            replica.snapshot_recorded()
            self._acknowledge(chunk, chunk.size, done=True)

        self.checkpointer.record(state, chunk.configuration, durable)

    def _discard(
        self, chunk: SnapshotChunk, state: SnapshotName, error: LogDamaged | OSError
    ) -> None:
        """Delete a received snapshot that cannot be loaded; the leader checks its file meanwhile."""
        is_short = isinstance(error, OSError) and is_shortage(error)
        why = error if is_short else damage_in(error, self._directory).description
        logger.error(
            "%s: a snapshot from the leader is discarded: %s", group_name(self.partition), why
        )
        if self.saved.has_snapshot(state):
            self.saved.remove_snapshot(state)
        self._receive_after_ms = self.replica.runtime.monotonic_ms() + RECEIVE_RETRY_MS
        self._acknowledge(chunk, 0, done=False)

    def _acknowledge(self, chunk: SnapshotChunk, offset: int, done: bool) -> None:
        raft = self.replica.raft
        rejected = chunk.offset if chunk.offset > offset and not chunk.data else 0
        self.replica.peers.send(
            SnapshotAck(raft.node_id, chunk.sender, raft.term, chunk.index, offset, done, rejected)
        )


def freeing(keyspace: Keyspace) -> Steps[None]:
    """Release a keyspace's files now, and return the steps that free its memory."""
    empty = Keyspace(1)
    empty.inherit_from(keyspace)
    return (0 for _ in iter(partial(empty.free_some, FREED_PER_STEP), False))
