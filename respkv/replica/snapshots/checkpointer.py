"""Takes one replica's checkpoints, and truncates its log behind them."""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.keyspace.snapshots.checkpoints import KeyspaceCheckpoint
from respkv.keyspace.snapshots.unsaved import dirty_bytes, rewrite_files
from respkv.log.snapshot import SnapshotName, snapshot_name
from respkv.log.spares import is_disk_full
from respkv.replica.replica import Replica
from respkv.replica.snapshots.job import Job
from respkv.replica.snapshots.saved_states import SavedStates
from respkv.semantics import CHECKPOINT_SEMANTICS
from respkv.steps import PAUSED, Work
from respkv.storage.damage import is_shortage

logger = logging.getLogger("respkv")

ALWAYS_DIGESTED_BYTES: Final = 1 << 20  # of data; such a digest takes milliseconds
COMMIT_WAIT_MS: Final = 5_000  # for a speculatively executed batch
DELETION_WAIT_MS: Final = 5_000  # for followers to take a mass deletion
FOLLOWER_WAIT_MS: Final = 1_000  # of a checkpoint that someone waits for
# In place of an index, a leader first announces this. All replicas then begin no routine checkpoint
# for a while, since those are due at the same time, and a busy follower would miss the index.
DIGEST_SOON: Final = -1
DIGEST_NOTICE_MS: Final = 1_000


class Checkpointer:
    """Runs one checkpoint at a time: begin between two entries, write, wait for followers, record."""

    def __init__(self, replica: Replica, saved: SavedStates) -> None:
        self.job = Job(replica.runtime)
        # Reasons for a checkpoint, whatever the size of the log:
        self.is_wanted = False  # a follower waits for it
        self.frees_space = False
        self.reclaim_index = -1  # at which the `Reclaimer` asked; a later flush cancels that
        self.must_rewrite = False  # the last one is damaged
        self._wants_digest = False
        self.rewritten_bytes = 0  # by the last one; see `KeyspaceCheckpoint.writing`
        self.dirty_bytes = 0  # in the cache, when the last one began
        self.is_sending = False  # a snapshot, whose receiver will need the log after it
        self._replica = replica
        self._saved = saved
        self._storage = replica.runtime.storage
        self._checkpoint: KeyspaceCheckpoint | None = None  # while it is written
        self._requests: list[Callable[[bool], None]] = []  # for the next checkpoint
        self._served: list[Callable[[bool], None]] = []  # by the running one
        self._requested_ms = 0
        self._held_until_ms = 0  # see `DIGEST_SOON`
        self._is_urgent = False
        self._is_rewriting = False
        self._peak_bytes = 0  # of the data, since the last mass deletion
        self._deletion_index = self._deletion_ms = 0
        self._leader_index = 0  # at which the leader takes a digest

    @property
    def keeps_snapshots(self) -> bool:
        """Whether the node may still go back to a release that reads only snapshot files."""
        return self._replica.raft.semantics < CHECKPOINT_SEMANTICS

    def request_digest(self) -> None:
        """As the leader, have the replicas compare their digests soon."""
        replica = self._replica
        if replica.leads and not replica.is_sole_voter and not self._wants_digest:
            self._wants_digest = True
            if not self._is_small():
                self._held_until_ms = replica.runtime.monotonic_ms() + DIGEST_NOTICE_MS
                self._storage.on_digest_begun(replica.partition, DIGEST_SOON)

    def is_due(self, is_log_long: bool) -> bool:
        """Return whether the node should call `save`."""
        reclaims = self.reclaim_index >= self._replica.keyspace.local.flushed_index
        has_reason = self.is_wanted or (
            (is_log_long or reclaims or self.frees_space or self.must_rewrite or self._wants_digest)
            and self._replica.runtime.monotonic_ms() >= self._held_until_ms
            and not self.job.is_running
        )
        return has_reason and self._is_useful() and self._is_possible() and not self._awaits_split()

    def _awaits_split(self) -> bool:
        replica = self._replica
        is_copying = replica.keyspace.split.halves is not None
        return is_copying or self._storage.is_log_needed(replica.partition)

    def _is_small(self) -> bool:
        return self._replica.keyspace.used_bytes() <= ALWAYS_DIGESTED_BYTES

    def _is_useful(self) -> bool:
        """Return whether a checkpoint would shorten the log or the next start, or free files."""
        replica, saved = self._replica, self._saved
        if replica.applied_index != saved.base.index:
            return replica.applied_index > saved.base.index
        if not saved.base.index or saved.is_inherited or saved.base.index in saved.pinned:
            return False
        return (
            self.must_rewrite
            or replica.store.retired_bytes > 0
            or not saved.has_checkpoint(saved.base)
        )

    def _is_possible(self) -> bool:
        """Return whether the state is right, apart from a speculatively executed batch."""
        replica = self._replica
        # After a restart, a replica must know whether it has skipped the entry that a VOID names.
        has_voids = any([by > replica.applied_index for by in replica.raft.voids.values()])
        lacks_file = any([file.is_condemned for file in replica.store.records.files.values()])
        return not (lacks_file or replica.lost_state or replica.awaits_record or has_voids)

    def save(self, then: Callable[[bool], None], is_urgent: bool) -> None:
        """Save all that is applied by now, and call `then` with whether that has succeeded.

        Unless it is urgent, `then` does not wait while followers delay the truncation of the log.
        """
        if self.job.is_running and not (is_urgent or self.is_wanted):
            then(True)  # it has begun one with its leader
            return
        self._requests.append(then)
        self._requested_ms = self._replica.runtime.monotonic_ms()
        self._is_urgent |= is_urgent or self.is_wanted
        self._begin_if_due()

    def hurry(self) -> None:
        """Make a running checkpoint urgent, so that it soon replaces the last one."""
        self._is_urgent |= self.job.is_running

    def follow(self, index: int) -> None:
        """Take a digest at the same entry as the leader, unless it is too late for that."""
        held_ms = 3 * DIGEST_NOTICE_MS if index == DIGEST_SOON else 0
        self._held_until_ms = self._replica.runtime.monotonic_ms() + held_ms
        self._leader_index = index
        self._begin_if_due()

    def tick(self) -> None:
        """Check again what a checkpoint waits for."""
        self.job.wake()
        if self._requests or self._leader_index:
            self._begin_if_due()

    def _begin_if_due(self) -> None:
        replica = self._replica
        if self._saved.is_closed:
            self._leader_index = 0
        follows = replica.applied_index == self._leader_index > self._saved.base.index
        if replica.applied_index >= self._leader_index:
            self._leader_index = 0
        if (self._requests or follows) and not self.job.is_running:
            if self._saved.is_closed or not self._is_useful():
                self._answer_requests(True)
            elif not self._is_possible():
                self._refuse("its state is being replaced")
            elif self._awaits_split():
                self._requested_ms = replica.runtime.monotonic_ms()
                if not self._is_urgent:
                    self._answer_requests(True)
            elif not replica.is_ahead:
                self._begin(follows)
            elif replica.runtime.monotonic_ms() - self._requested_ms > COMMIT_WAIT_MS:
                self._refuse("a script's writes are not committed")
        replica.after_entry = self._begin_if_due if self._requests or self._leader_index else None

    def _refuse(self, why: str) -> None:
        if self._requests:
            logger.warning("no checkpoint of partition %d: %s", self._replica.partition, why)
        self._answer_requests(False)

    def _answer_requests(self, ok: bool) -> None:
        self._served, self._requests = self._requests, []
        self._answer_served(ok)

    def _answer_served(self, ok: bool) -> None:
        served, self._served = self._served, []
        self._is_urgent &= bool(self._requests)
        for then in served:
            then(ok)

    def _begin(self, follows: bool) -> None:
        replica, keyspace, store = self._replica, self._replica.keyspace, self._replica.store
        name = snapshot_name(replica.partition, replica.applied_index, replica.applied_term)
        state = SnapshotName(name)
        is_cheap = self.keeps_snapshots or self._is_small()
        takes_digest = follows or is_cheap or (self._wants_digest and replica.leads)
        self._served, self._requests = self._requests, []
        self.is_wanted = self.frees_space = self._wants_digest = False
        self.reclaim_index = -1
        self._is_rewriting, self.must_rewrite = self.must_rewrite, False
        if self._is_rewriting:
            rewrite_files(keyspace)
        self.dirty_bytes = dirty_bytes(keyspace)
        self._checkpoint = KeyspaceCheckpoint(keyspace)
        self.job.start(
            self._saving(self._checkpoint, state, takes_digest, is_cheap),
            lambda: not (store.is_closed or replica.lost_state or self._saved.is_closed),
            partial(self._ended, state),
        )
        if takes_digest and replica.leads:
            self._storage.on_digest_begun(state.partition, state.index)

    def _saving(
        self,
        checkpoint: KeyspaceCheckpoint,
        state: SnapshotName,
        takes_digest: bool,
        awaits_digest: bool,
    ) -> Work[None]:
        needs_file = self.keeps_snapshots
        try:
            self.rewritten_bytes = yield from checkpoint.writing(state.checkpoint)
            if not needs_file:
                self._storage.raise_format()
        except OSError as error:
            if isinstance(error, FileNotFoundError):
                self._saved.is_suspect = True
            elif not is_shortage(error):
                raise
            why = "not enough disk space" if is_disk_full(error) else error
            logger.error("checkpoint of partition %d failed: %s", state.partition, why)
            self.must_rewrite |= self._is_rewriting
            self._answer_served(False)
            return
        self._close_checkpoint()
        if state.index > self._saved.base.index:
            digests: list[str] = []
            if takes_digest:
                replaced = self._replica.keyspaces_replaced
                self._saved.export(
                    state, needs_file, partial(self._digested, state, replaced, digests)
                )
            while awaits_digest and not digests:
                yield PAUSED
            if awaits_digest and not digests[0] and (needs_file or self._saved.is_suspect):
                self.must_rewrite |= self._is_rewriting
                self._answer_served(False)
                return
            yield from self._truncating(state)
        if self._is_rewriting:
            self._storage.damage_repairs += 1
            logger.info("partition %d is repaired", state.partition)
        self._answer_served(True)

    def _digested(
        self, state: SnapshotName, replaced: int, digests: list[str], digest: str
    ) -> None:
        digests.append(digest)
        self.job.wake()
        if digest and self._replica.keyspaces_replaced == replaced:
            logger.info(
                "snapshot of partition %d at index %d is durable, digest %s",
                state.partition,
                state.index,
                digest,
            )
            self._storage.on_digest(state.partition, state.index, digest)

    def _truncating(self, state: SnapshotName) -> Work[None]:
        while self._is_needed_by_followers(state.index):
            if not self._is_urgent:
                self._answer_served(True)
            yield PAUSED
        yield from self._storage.before_truncating(state.partition, state.index)
        self.record(state, b"", self.job.wake)
        while self._saved.durable_index < state.index:
            yield PAUSED
        logger.debug(
            "checkpoint of partition %d at index %d is durable", state.partition, state.index
        )

    def _is_needed_by_followers(self, index: int) -> bool:
        """Return whether to keep the entries up to `index`, to spare a follower a transfer."""
        raft, storage = self._replica.raft, self._storage
        behind = self._followers_behind(index)
        lagging = behind.keys() - raft.silent_peers()
        if self._is_urgent or self._is_rewriting or self.must_rewrite:
            waited_ms = self._replica.runtime.monotonic_ms() - self._requested_ms
            return bool(lagging) and waited_ms < FOLLOWER_WAIT_MS
        if lagging or self.is_sending:  # loading a large value makes a follower silent
            return storage.waits_for_lagging and not self._is_deletion_stuck()
        # A new leader's match is 0. A follower that is known to need a transfer gains nothing.
        may_catch_up = any([not 0 < match < raft.log.base_index for match in behind.values()])
        return may_catch_up and storage.waits_for_silent

    def watch_size(self) -> None:
        """Notice a mass deletion. A follower with a full disk can take it only as a snapshot."""
        replica, used = self._replica, self._replica.keyspace.used_bytes()
        self._peak_bytes = max(self._peak_bytes, used)
        if used + self._storage.volume.file_bytes_min < self._peak_bytes * 3 // 4:
            self._peak_bytes, self._deletion_index = used, replica.applied_index
            self._deletion_ms = replica.runtime.monotonic_ms()
        self.frees_space |= not self.job.is_running and self._is_deletion_stuck()

    def _is_deletion_stuck(self) -> bool:
        raft, index = self._replica.raft, self._deletion_index
        waited_ms = self._replica.runtime.monotonic_ms() - self._deletion_ms
        if index <= self._saved.base.index or waited_ms < DELETION_WAIT_MS:
            return False
        return bool(self._followers_behind(index).keys() - raft.silent_peers())

    def _followers_behind(self, index: int) -> dict[int, int]:
        """Return the match index of each follower that lacks the entry `index`."""
        raft = self._replica.raft
        matches = {peer: raft.last_index - lag for peer, lag in raft.lags().items()}
        return {peer: match for peer, match in matches.items() if match < index}

    def record(self, state: SnapshotName, configuration: bytes, then: Callable[[], None]) -> None:
        """Let the log begin after a saved state; call `then` once that is durable."""
        replica, saved = self._replica, self._saved
        if state.index >= saved.base.index:
            saved.base = state

        def durable() -> None:
            if state.index > saved.durable_index and not saved.is_closed:
                replica.log_writer.wal.recycle(None if self._is_urgent else saved.file_set.obsolete)
                saved.durable_index = replica.snapshot_index = state.index
                replica.log_writer.touch(replica)  # lets it compact its in-memory log
                saved.remove_older()
            then()

        replica.log_writer.add_snapshot(
            state.partition, state.index, state.term, durable, configuration
        )

    def _close_checkpoint(self) -> None:
        checkpoint, self._checkpoint = self._checkpoint, None
        if checkpoint is not None:
            checkpoint.close()

    def _ended(self, state: SnapshotName) -> None:
        self._close_checkpoint()
        if state.index > self._saved.base.index and state.index not in self._saved.pinned:
            self._saved.file_set.remove_manifest(state.checkpoint)
        self._requests, self._served = self._served + self._requests, []  # if it was abandoned
        self._requested_ms = self._replica.runtime.monotonic_ms()
        self._begin_if_due()
