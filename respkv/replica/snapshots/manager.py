"""Schedules a partition's snapshots, compacts the log, and sends and installs snapshots."""

from collections.abc import Callable, Iterable

from respkv.consensus.configuration import decode_configuration
from respkv.consensus.raft import LEADER
from respkv.keyspace.snapshots.state import load_state_incrementally
from respkv.log.files import FileSystem
from respkv.log.snapshot import (
    SnapshotFile,
    SnapshotReceiver,
    newest_bytes,
    read_snapshot,
    remove_all,
    remove_older,
    remove_unfinished,
    snapshots,
)
from respkv.log.wal import Wal
from respkv.replica.log_writer import LogWriter
from respkv.replica.protocol.snapshot_transfer import (
    CHUNK_BYTES,
    RateLimiter,
    SnapshotAck,
    SnapshotChunk,
    SnapshotSender,
)
from respkv.replica.replica import Replica
from respkv.replica.runtime import Runtime
from respkv.replica.snapshots import live
from respkv.replica.snapshots.builder import load_latest
from respkv.replica.snapshots.closed_log import INDEX_BYTES_PER_ENTRY
from respkv.steps import Steps


class SnapshotJob:
    """The arguments for one run of `SnapshotBuilder.build`."""

    def __init__(self, partition: int, index: int, term: int, segments: list[str]) -> None:
        self.partition = partition
        self.index = index
        self.term = term
        self.segments = segments


def due_snapshots(
    managers: Iterable["SnapshotManager"], wal: Wal, log_bytes_between: int, oldest_only: bool
) -> list["SnapshotManager"]:
    """Return the managers whose partitions are due for a snapshot.

    When the log is large enough or disk space is low, every partition with new entries is due; with
    `oldest_only`, only those that pin the oldest segment. A requested snapshot is due regardless.
    """
    is_long = wal.bytes_held() >= log_bytes_between or wal.is_low_on_space()
    due = [
        manager
        for manager in managers
        if (is_long or manager.is_wanted) and manager.has_new_entries()
    ]
    if due and oldest_only:
        pinning = wal.pinning()
        return [manager for manager in due if manager.is_wanted or manager.partition in pinning]
    return due


def begin_snapshots(
    managers: "list[SnapshotManager]",
    wal: Wal,
    log_writer: LogWriter,
    start: Callable[[list[SnapshotJob] | None], None],
) -> None:
    """Close the current segment, then call `start` with a job per partition with new entries.

    `start` receives None if there is no disk space for another segment, and so none for snapshots.
    """

    def close_segment() -> None:
        due = [manager for manager in managers if manager.has_new_entries()]
        if due and not wal.roll():
            start(None)
            return
        segments = wal.closed_segments()
        start([manager.start(segments) for manager in due])

    log_writer.call_when_written(close_segment)


class SnapshotManager:
    """Manages one replica's snapshots; the node runs the build jobs that it returns."""

    def __init__(
        self,
        replica: Replica,
        wal: Wal,
        log_writer: LogWriter,
        runtime: Runtime,
        fs: FileSystem,
        directory: str,
    ) -> None:
        self.partition = replica.partition
        self.installed = 0  # snapshots installed from a leader
        self.job: SnapshotJob | None = None  # the build in progress
        self._replica = replica
        self._wal = wal
        self._log_writer = log_writer
        self._runtime = runtime
        self._fs = fs
        self._directory = directory
        self.transfers = 0  # snapshots that this replica has begun to send
        self._senders: dict[int, SnapshotSender] = {}
        self._receiver: SnapshotReceiver | None = None
        self._is_installing = False
        self._is_rebuilding = False
        self.snapshot_index = replica.raft.log.base_index
        # Includes a snapshot record that is not durable yet
        self._log_begins_after = self.snapshot_index
        self._saved_bytes = self.data_bytes()  # when the last snapshot was loaded or recorded
        self._file_bytes: int | None = None  # of the last snapshot; read when first needed
        # Snapshot as soon as possible, for a follower or the consistency check
        self.is_wanted = False
        self.leader_begun = 0  # index of the leader's newest snapshot
        self.rate_limiter = (
            RateLimiter()
        )  # shared by the node's partitions; limits transfers to learners
        self._is_closed = False
        # Called when a build ends after `close`
        self._when_built: Callable[[], None] = lambda: None

    def close(self, then: Callable[[], None]) -> None:
        """Stop when the replica leaves this node; call `then` once no build is in progress.

        Until then, the builder may still read the log and the last snapshot.
        """
        self._is_closed = True
        for sender in self._senders.values():
            sender.source.close()
        if self._receiver is not None:
            self._receiver.abandon()
        if self.job is None:
            then()
        else:
            self._when_built = then

    def remove_all(self) -> None:
        """Remove the snapshots of a partition that has left this node."""
        remove_all(self._fs, self._directory, self.partition)

    # --- building ----------------------------------------------------------------------------

    def has_new_entries(self) -> bool:
        """Return whether a new snapshot can start now and would cover more than the last one."""
        applied = self._replica.applied_index
        # The builder finds VOID entries in the log, so the snapshot must include all of them.
        voids_applied = all([by <= applied for by in self._replica.raft.voids.values()])
        is_consistent = not self._replica.is_diverged
        return (
            self.job is None and applied > self.snapshot_index and voids_applied and is_consistent
        )

    def start(self, segments: list[str]) -> SnapshotJob:
        """Return the job for a snapshot at the applied index, built from these closed segments.

        If the index of the leader's snapshot frees about as much of the log, use that index
        instead, so that the two digests can be compared.
        """
        replica, index = self._replica, self.leader_begun
        if not self._frees_enough_log(index):
            index = replica.applied_index
        self.is_wanted = False
        self.leader_begun = 0
        term = (
            replica.applied_term if index == replica.applied_index else replica.raft.term_at(index)
        )
        self.job = SnapshotJob(replica.partition, index, term, segments)
        if segments:
            self._wal.hold_segments(self.partition)
        return self.job

    def data_bytes(self) -> int:
        """Return the estimated memory use of the partition's keys."""
        return self._replica.keyspace.used_bytes()

    def copy_bytes(self) -> int:
        """Estimate the builder's peak memory: the larger of the previous and current data."""
        return max(self.data_bytes(), self._saved_bytes)

    def index_bytes(self) -> int:
        """Estimate the builder's memory for the locations of the partition's entries."""
        return INDEX_BYTES_PER_ENTRY * max(0, self._replica.applied_index - self.snapshot_index)

    def file_bytes(self) -> int:
        """Return the size of the last snapshot, 0 if there is none."""
        if self._file_bytes is None:
            self._file_bytes = newest_bytes(self._fs, self._directory, self.partition)
        return self._file_bytes

    def writing_live(self) -> Steps[bool]:
        """Write the snapshot from the live keyspace; return whether its file is durable.

        A step that yields 0 only waits. The replica applies nothing until `ended` is called.

        Raises:
            OSError: the file cannot be written.
        """
        replica = self._replica
        is_ready = yield from live.pausing(replica)
        if not is_ready or self._is_closed or not self.has_new_entries():
            return False
        self.leader_begun = 0
        self.start([])
        return (yield from live.writing(replica, self._fs, self._directory))

    def _frees_enough_log(self, index: int) -> bool:
        """Return whether a snapshot at an earlier entry frees about as much of the log."""
        replica = self._replica
        return (
            (self.snapshot_index + replica.applied_index) // 2 <= index <= replica.applied_index
            and index > max(self.snapshot_index, replica.raft.log.base_index)
            and all([by <= index for by in replica.raft.voids.values()])
        )

    def needs(self, job: SnapshotJob) -> bool:
        """Return whether a build is still useful: a leader's snapshot may have superseded it."""
        return not self._is_closed and job.index > self.snapshot_index

    def ended(self, ok: bool, then: Callable[[], None]) -> None:
        """Finish the current job; on success, record it in the WAL before calling `then`."""
        job, self.job = self.job, None
        self._wal.release_segments(self.partition)
        if self._replica.wants_pause and not self._is_closed:
            live.resume(self._replica, self._log_writer)
        if self._is_closed:
            self._when_built()
        elif job is not None and not ok:
            remove_unfinished(self._fs, self._directory, job.partition, job.index, job.term)
        if job is None or not (ok and self.needs(job)) or self._replica.is_diverged:
            then()
            return
        if self._replica.applied_index < job.index:  # a rebuild still reads the entries before it
            then()
            return
        self._log_begins_after = job.index

        def covered() -> None:
            self._covered(job.index)
            then()

        self._log_writer.add_snapshot(job.partition, job.index, job.term, covered)

    def _covered(self, index: int) -> None:
        """Compact the log, now that the WAL durably records a snapshot up to `index`."""
        if index <= self.snapshot_index or self._is_closed:
            return
        self.snapshot_index = index
        self._saved_bytes = self.data_bytes()
        self._file_bytes = None
        self._wal.recycle()
        self._replica.snapshot_index = index
        self._log_writer.touch(self._replica)  # lets the replica compact its in-memory log
        if not self._senders:
            remove_older(self._fs, self._directory, self._replica.partition, index)

    def _rebuilding(self) -> Steps[None]:
        """Rebuild the keyspace after a speculatively executed batch failed to commit."""
        replica = self._replica
        keyspace, index, term = yield from load_latest(
            self._fs,
            self._directory,
            replica.partition,
            replica.applied_index,
            len(replica.keyspace.databases),
        )
        self._is_rebuilding = False
        # If a newer snapshot has replaced the entries after this one, the next tick loads that.
        if not self._is_closed and index >= self._log_begins_after:
            replica.state_rebuilt(keyspace, index, term)

    # --- sending -----------------------------------------------------------------------------

    def sending(self) -> tuple[int, int]:
        """Return (acknowledged bytes, total bytes) of the snapshot transfers in flight."""
        senders = self._senders.values()
        arrived = sum([sender.offset for sender in senders])
        return arrived, sum([sender.source.size for sender in senders])

    def tick(self) -> None:
        """Advance one tick: start any needed rebuild or transfer, and resend lost chunks."""
        raft = self._replica.raft
        replica = self._replica
        if replica.lost_state and not self._is_rebuilding and not replica.is_diverged:
            self._is_rebuilding = True
            self._runtime.run_steps(self._rebuilding())
        for peer, index in raft.halted_peers().items() if raft.role == LEADER else ():
            if self.snapshot_index >= index and peer not in self._senders:
                self._start_sending(peer)
            elif self._replica.applied_index >= index > self.snapshot_index:
                self.is_wanted = True
        for peer in self._replica.pop_snapshot_peers():
            if peer not in self._senders:
                self._start_sending(peer)
        for peer, sender in list(self._senders.items()):
            # Check the role, not `serving`: a new leader may need this follower before it can
            # serve.
            if raft.role != LEADER or not raft.is_member(peer):
                self._stop_sending(peer, False)
            elif sender.is_held:
                self._send_next(sender)
            elif sender.tick():
                self._replica.peers.send(sender.chunk(raft.node_id, raft.term))

    def _start_sending(self, peer: int) -> None:
        raft = self._replica.raft
        found = snapshots(self._fs, self._directory, self._replica.partition)
        if not found or found[-1].index < raft.log.base_index:
            self.is_wanted = True  # a sole voter discards entries that no snapshot covers
            raft.snapshot_sent(peer, 0, False)
            return
        source = SnapshotFile(self._fs, self._directory, found[-1])
        configuration = raft.configuration_at(source.index).encode()
        sender = SnapshotSender(source, peer, configuration)
        self._senders[peer] = sender
        self.transfers += 1
        self._replica.peers.send(sender.chunk(raft.node_id, raft.term))

    def _stop_sending(self, peer: int, ok: bool) -> None:
        sender = self._senders.pop(peer)
        sender.source.close()
        self._replica.raft.snapshot_sent(peer, sender.source.index, ok)
        self._log_writer.touch(self._replica)

    def handle_ack(self, ack: SnapshotAck) -> None:
        """Handle a follower's acknowledgement: finish the transfer, or send the next chunk."""
        sender = self._senders.get(ack.sender)
        raft = self._replica.raft
        if sender is None or ack.index != sender.source.index or ack.term != raft.term:
            return
        if ack.done:
            self._stop_sending(ack.sender, True)
        elif sender.acknowledged(ack):
            self._send_next(sender)

    def _send_next(self, sender: SnapshotSender) -> None:
        raft = self._replica.raft
        sender.is_held = sender.peer in raft.learners and not self.rate_limiter.try_acquire(
            CHUNK_BYTES
        )
        if not sender.is_held:
            self._replica.peers.send(sender.chunk(raft.node_id, raft.term))

    # --- receiving ---------------------------------------------------------------------------

    def handle_chunk(self, chunk: SnapshotChunk) -> None:
        """Handle a chunk from the leader, and install the snapshot once it is complete."""
        replica = self._replica
        if chunk.term != replica.raft.term or chunk.sender != replica.raft.leader_id:
            return
        if chunk.index <= replica.last_valid_index:
            self._acknowledge(chunk, chunk.size, done=True)
            return
        if self._is_installing:
            return  # the leader sends the chunk again later
        receiver = self._receiver
        if receiver is None or (receiver.index, receiver.term) != (chunk.index, chunk.log_term):
            if receiver is not None:
                receiver.abandon()
            receiver = self._receiver = SnapshotReceiver(
                self._fs, self._directory, replica.partition, chunk.index, chunk.log_term
            )
        if chunk.offset == receiver.offset:
            receiver.write(chunk.data)
        if receiver.offset < chunk.size:
            self._acknowledge(chunk, receiver.offset, done=False)
            return
        receiver.finish()
        self._receiver = None
        self._is_installing = True
        self._runtime.run_steps(self._installing(chunk, receiver.name))

    def _installing(self, chunk: SnapshotChunk, name: str) -> Steps[None]:
        """Load a received snapshot, one chunk per step, then install it."""
        replica = self._replica
        keyspace = yield from load_state_incrementally(
            read_snapshot(self._fs, self._directory, name)
        )
        self._is_installing = False
        if self._is_closed:
            return
        configuration = decode_configuration(chunk.configuration) if chunk.configuration else None
        # A halted replica needs only the state: its log already reaches the snapshot's index.
        if replica.raft.role == LEADER or not (
            (replica.raft.halted_before and chunk.index <= replica.raft.commit_index)
            or replica.raft.install_snapshot(
                chunk.index, chunk.log_term, keyspace.now_ms, configuration
            )
        ):
            self._acknowledge(chunk, chunk.size, done=False)
            return
        replica.snapshot_installed(keyspace, chunk.index, chunk.log_term)
        self.installed += 1
        self._log_begins_after = max(self._log_begins_after, chunk.index)

        def durable() -> None:
            replica.snapshot_recorded()
            self._covered(chunk.index)
            self._acknowledge(chunk, chunk.size, done=True)

        self._log_writer.add_snapshot(
            replica.partition, chunk.index, chunk.log_term, durable, chunk.configuration
        )

    def _acknowledge(self, chunk: SnapshotChunk, offset: int, done: bool) -> None:
        raft = self._replica.raft
        self._replica.peers.send(
            SnapshotAck(raft.node_id, chunk.sender, raft.term, chunk.index, offset, done)
        )
