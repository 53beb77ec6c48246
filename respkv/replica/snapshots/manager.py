"""When a partition's snapshot is due, what it frees, and how a lagging follower gets it."""

from collections.abc import Callable, Iterable

from respkv.consensus.configuration import decode_configuration
from respkv.consensus.raft import LEADER
from respkv.keyspace.keyspace import Keyspace
from respkv.log.files import FileSystem
from respkv.log.snapshot import (
    SnapshotFile,
    SnapshotReceiver,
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
    Pace,
    SnapshotAck,
    SnapshotChunk,
    SnapshotSender,
)
from respkv.replica.replica import Replica
from respkv.replica.runtime import Runtime
from respkv.replica.snapshots import live
from respkv.replica.snapshots.builder import load_latest
from respkv.steps import Steps


class SnapshotJob:
    """What `snapshot_builder.build_snapshot` is asked for."""

    def __init__(self, partition: int, index: int, term: int, segments: list[str]) -> None:
        self.partition = partition
        self.index = index
        self.term = term
        self.segments = segments


def due_snapshots(
    keepers: Iterable["SnapshotKeeper"], wal: Wal, log_bytes_between: int, oldest_only: bool
) -> list["SnapshotKeeper"]:
    """Return those whose next snapshot is wanted.

    If the log has grown enough or room is short, all are due, or those that keep its oldest segment.
    """
    is_long = wal.bytes_held() >= log_bytes_between or wal.is_cramped()
    due = [keeper for keeper in keepers if (is_long or keeper.is_wanted) and keeper.has_news()]
    if due and oldest_only:
        pinning = wal.pinning()
        return [keeper for keeper in due if keeper.is_wanted or keeper.partition in pinning]
    return due


def begin_snapshots(
    keepers: "list[SnapshotKeeper]",
    wal: Wal,
    log_writer: LogWriter,
    start: Callable[[list[SnapshotJob] | None], None],
) -> None:
    """Call `start` with a job for each partition that has news, once its segments are closed.

    It is called with None if the disk has no room for another segment, nor then for snapshots.
    """

    def close_segment() -> None:
        due = [keeper for keeper in keepers if keeper.has_news()]
        if due and not wal.roll():
            start(None)
            return
        segments = wal.closed_segments()
        start([keeper.start(segments) for keeper in due])

    log_writer.call_when_written(close_segment)


class SnapshotKeeper:
    """One partition's snapshots on one node; the node runs the jobs it hands out."""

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
        self.installed = 0  # snapshots taken over from a leader
        self.job: SnapshotJob | None = None  # the one under way
        self._replica = replica
        self._wal = wal
        self._log_writer = log_writer
        self._runtime = runtime
        self._fs = fs
        self._directory = directory
        self._senders: dict[int, SnapshotSender] = {}
        self._receiver: SnapshotReceiver | None = None
        self._is_installing = False
        self._is_rebuilding = False
        self.snapshot_index = replica.raft.log.base_index
        self._log_begins_after = self.snapshot_index  # also counts a record that is not durable yet
        self._saved_bytes = self.data_bytes()  # when the last snapshot was loaded or recorded
        self.is_wanted = False  # as soon as possible: a follower needs it, or states are compared
        self.leader_begun = 0  # the entry that the leader's newest snapshot is taken at
        self.pace = Pace()  # that of the node, for copies that move
        self._is_closed = False
        self._when_built: Callable[[], None] = lambda: None  # called once it is closed

    def close(self, then: Callable[[], None]) -> None:
        """The partition leaves this node: `then` is called once no snapshot of it is under way.

        Until then its builder reads the log and the last snapshot.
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

    def has_news(self) -> bool:
        """Return whether a snapshot would hold more than the last one, or the one under way."""
        applied = self._replica.applied_index
        # The builder learns from the log which entries are void, so it must read that far.
        is_told = all([by <= applied for by in self._replica.raft.voids.values()])
        is_right = not self._replica.is_distrusted
        return self.job is None and applied > self.snapshot_index and is_told and is_right

    def start(self, segments: list[str]) -> SnapshotJob:
        """Return the job for a snapshot of all that is applied now, from these closed segments.

        If a snapshot at the leader's entry frees about as much, it is taken there: then the two can
        be compared.
        """
        replica, index = self._replica, self.leader_begun
        if not self._serves_as_well(index):
            index = replica.applied_index
        self.is_wanted = False
        self.leader_begun = 0
        term = (
            replica.applied_term if index == replica.applied_index else replica.raft.term_at(index)
        )
        self.job = SnapshotJob(replica.partition, index, term, segments)
        return self.job

    def data_bytes(self) -> int:
        """Return about how much memory the partition's keys take."""
        return self._replica.keyspace.used_bytes()

    def copy_bytes(self) -> int:
        """Return about how much data the builder holds: the last snapshot's, later today's."""
        return max(self.data_bytes(), self._saved_bytes)

    def writing_live(self) -> Steps[bool]:
        """Write the snapshot from the replica's own keyspace; return whether its file is durable.

        A step that yields 0 only waits. The replica applies nothing until `ended` is called.

        Raises:
            OSError: the file cannot be written.
        """
        replica = self._replica
        is_ready = yield from live.pausing(replica)
        if not is_ready or self._is_closed or not self.has_news():
            return False
        self.leader_begun = 0
        self.start([])
        return (yield from live.writing(replica, self._fs, self._directory))

    def _serves_as_well(self, index: int) -> bool:
        """Return whether a snapshot at an earlier entry frees about as much of the log."""
        replica = self._replica
        return (
            (self.snapshot_index + replica.applied_index) // 2 <= index <= replica.applied_index
            and index > max(self.snapshot_index, replica.raft.log.base_index)
            and all([by <= index for by in replica.raft.voids.values()])
        )

    def needs(self, job: SnapshotJob) -> bool:
        """Return whether a snapshot under way is of use: a leader's may have overtaken it."""
        return not self._is_closed and job.index > self.snapshot_index

    def ended(self, ok: bool, then: Callable[[], None]) -> None:
        """The job's file is durable, or has failed; `then` is called once the log says so too."""
        job, self.job = self.job, None
        if self._replica.wants_pause and not self._is_closed:
            live.resume(self._replica, self._log_writer)
        if self._is_closed:
            self._when_built()
        elif job is not None and not ok:
            remove_unfinished(self._fs, self._directory, job.partition, job.index, job.term)
        if job is None or not (ok and self.needs(job)) or self._replica.is_distrusted:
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
        """The log durably records a snapshot up to `index`: earlier entries can go."""
        if index <= self.snapshot_index or self._is_closed:
            return
        self.snapshot_index = index
        self._saved_bytes = self.data_bytes()
        self._wal.recycle()
        self._replica.snapshot_index = index
        self._log_writer.touch(self._replica)  # it may forget what the snapshot covers
        if not self._senders:
            remove_older(self._fs, self._directory, self._replica.partition, index)

    def _rebuilding(self) -> Steps[None]:
        """Rebuild the keyspace after a batch has changed it and was never committed."""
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
        """Return how many bytes of snapshots have arrived at followers, of how many under way."""
        senders = self._senders.values()
        arrived = sum([sender.offset for sender in senders])
        return arrived, sum([sender.source.size for sender in senders])

    def tick(self) -> None:
        """One heartbeat interval: start transfers that are asked for, repeat lost chunks."""
        raft = self._replica.raft
        replica = self._replica
        if replica.lost_state and not self._is_rebuilding and not replica.is_distrusted:
            self._is_rebuilding = True
            self._runtime.run_steps(self._rebuilding())
        for peer, index in raft.standing().items() if raft.role == LEADER else ():
            if self.snapshot_index >= index and peer not in self._senders:
                self._start_sending(peer)
            elif self._replica.applied_index >= index > self.snapshot_index:
                self.is_wanted = True
        for peer in self._replica.take_snapshot_peers():
            if peer not in self._senders:
                self._start_sending(peer)
        for peer, sender in list(self._senders.items()):
            # Not `serving`: a leader that does not serve yet may need this very follower.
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
            self.is_wanted = True  # a sole voter forgets entries that no snapshot covers
            raft.snapshot_sent(peer, 0, False)
            return
        source = SnapshotFile(self._fs, self._directory, found[-1])
        configuration = raft.configuration_at(source.index).encode()
        sender = SnapshotSender(source, peer, configuration)
        self._senders[peer] = sender
        self._replica.peers.send(sender.chunk(raft.node_id, raft.term))

    def _stop_sending(self, peer: int, ok: bool) -> None:
        sender = self._senders.pop(peer)
        sender.source.close()
        self._replica.raft.snapshot_sent(peer, sender.source.index, ok)
        self._log_writer.touch(self._replica)

    def take_ack(self, ack: SnapshotAck) -> None:
        """Take a follower's acknowledgement: done, or the next chunk."""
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
        sender.is_held = sender.peer in raft.learners and not self.pace.takes(CHUNK_BYTES)
        if not sender.is_held:
            self._replica.peers.send(sender.chunk(raft.node_id, raft.term))

    # --- receiving ---------------------------------------------------------------------------

    def take_chunk(self, chunk: SnapshotChunk) -> None:
        """Take a chunk from the leader; install the snapshot when it is whole."""
        replica = self._replica
        if chunk.term != replica.raft.term or chunk.sender != replica.raft.leader_id:
            return
        if chunk.index <= replica.true_index:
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
        """Load the file, a chunk a step, then go on from it."""
        replica = self._replica
        keyspace = yield from Keyspace.loading(read_snapshot(self._fs, self._directory, name))
        self._is_installing = False
        if self._is_closed:
            return
        configuration = decode_configuration(chunk.configuration) if chunk.configuration else None
        if (
            replica.raft.role == LEADER
            or not (
                (
                    replica.raft.stands_before  # then only the state is taken: the log has it all, or more
                    and chunk.index <= replica.raft.commit_index
                )
                or replica.raft.install_snapshot(
                    chunk.index, chunk.log_term, keyspace.now_ms, configuration
                )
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
