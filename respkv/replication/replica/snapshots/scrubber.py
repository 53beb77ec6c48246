"""Verifies the files of one replica, and writes again what is still intact in memory."""

import logging
from typing import Final

from respkv.base.groups import group_name
from respkv.base.steps import PAUSED, Work
from respkv.data.keyspace.snapshots.unsaved import lost_values, rewrite_record
from respkv.data.log.damage import LogDamaged
from respkv.data.log.snapshot import read_snapshot
from respkv.data.storage.chunk_files import verifying
from respkv.data.storage.compaction import scrubbing
from respkv.data.storage.damage import (
    RecordDamaged,
    RecordLost,
    RecordUnreadable,
    Unreadable,
    blames_file,
    damage_in,
    is_shortage,
)
from respkv.data.storage.table import Table
from respkv.data.storage.volume import copies_of
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.checkpointer import Checkpointer, Reason
from respkv.replication.replica.snapshots.damage_recovery import DamageRecovery
from respkv.replication.replica.snapshots.digests import ALWAYS_DIGESTED_BYTES
from respkv.replication.replica.snapshots.job import Job
from respkv.replication.replica.snapshots.saved_states import SavedStates

logger = logging.getLogger("respkv")

RETRY_MS: Final = 5_000  # of an urgent pass, and of a leadership transfer
Loss = tuple[int, LogDamaged, bytes | None]  # with the database, and the key if it is known


class Scrubber:
    """Runs one pass at a time. A routine pass spends `NodeStorage.scrub_credit`."""

    def __init__(
        self,
        replica: Replica,
        saved: SavedStates,
        checkpointer: Checkpointer,
        recovery: DamageRecovery,
    ) -> None:
        self.job = Job(replica.runtime)
        self.damage: LogDamaged | None = None  # of a record that nothing can replace now
        self.losses: list[Loss] = []  # the values that a standalone server goes on without
        self._loss_counts = 0, 0  # of the lost records, and of their changes
        self._replica = replica
        self._saved = saved
        self._checkpointer = checkpointer
        self._recovery = recovery
        self._storage = replica.runtime.storage
        self.is_urgent = False
        self._urgent_after_ms = 0
        self._transfer_after_ms = 0
        self._checked = replica.store  # by the last pass
        self._lost: LogDamaged | None = None  # the first such record of this pass
        self._rewritten: set[str] = set()  # the files that this pass has reported

    def tick(self) -> None:
        """Continue a pass; run one at full speed if another reader has met damage."""
        now_ms = self._replica.runtime.monotonic_ms()
        if self._replica.state.is_lost or self._checked.is_closed:
            self.damage = None
        elif self.damage is not None:
            self._turn_to_peers(self.damage, now_ms)
        if self._saved.is_suspect and self.damage is None and now_ms >= self._urgent_after_ms:
            self.is_urgent = True
            if not self.job.is_running:
                self._saved.is_suspect = False
                self._urgent_after_ms = now_ms + RETRY_MS
                self._checkpointer.request(Reason.SPACE)  # the record may be dead by now
                self.start()
        self._heal_masked()
        if self._storage.may_have_lost_keys and not self._replica.state.is_lost:
            self._follow_losses()
        self.job.wake()

    def _follow_losses(self) -> None:
        """A checkpoint makes each change final, and lets an export avoid a deleted record."""
        keyspace = self._replica.keyspace
        count = sum([len(table.lost) for table in keyspace.tables()])
        if (count, self._storage.volume.loss_changes) != self._loss_counts:
            self._loss_counts = count, self._storage.volume.loss_changes
            known, self.losses = len(self.losses), lost_values(keyspace)
            self._storage.damage_found += max(len(self.losses) - known, 0)
            self._checkpointer.request(Reason.SPACE)

    def _heal_masked(self) -> None:
        """Replace the files for which a reader has had to use the mirror."""
        masked = self._storage.volume.masked
        for name in list(masked):
            if name in self._replica.store.indexes or name == self._saved.base.checkpoint:
                self._rewrite(masked.pop(name))

    def checking_for_save(self) -> Work[None]:
        """Find the damage that would keep the next checkpoint from opening, or from being written."""
        replica, store = self._replica, self._replica.store
        yield from self._checking_files()
        if replica.is_sole_voter and replica.keyspace.used_bytes() <= ALWAYS_DIGESTED_BYTES:
            # Its digest reads every record, and must know which are lost.
            steps = scrubbing(store, replica.keyspace.tables(), self._check_records)
            while (
                not (store.is_closed or replica.state.is_lost)
                and (step := next(steps, None)) is not None
            ):
                yield step
        self._check_record_files()

    def _checking_files(self) -> Work[None]:
        """Verify all that opening the last checkpoint needs, and request a new one if necessary."""
        replica, saved, volume = self._replica, self._saved, self._storage.volume
        store = replica.store

        def names() -> list[str]:
            if store.is_closed or replica.state.is_lost or saved.is_closed:
                return []
            manifests = [saved.base.checkpoint] if saved.has_checkpoint(saved.base) else []
            lost = {damage.file for _, damage, _ in self.losses}
            attachments = [at for at in store.attachments if volume.path(at) not in lost]
            return [*manifests, *store.indexes, *attachments]

        for name in names():
            held = saved.file_set.files_of(name)  # of a manifest, which can be replaced
            try:
                is_mirrored = yield from verifying(volume, name)
                if not is_mirrored and held == saved.file_set.files_of(name):
                    self._checkpointer.request(Reason.MIRROR)
            except LogDamaged as damage:
                if name in names() and held == saved.file_set.files_of(name):
                    self._rewrite(damage)
            except OSError as error:
                if not is_shortage(error):
                    raise
        copies = {copy for name in names() for copy in copies_of(name)}
        if not all(map(volume.size_of, copies)):
            self._checkpointer.request(Reason.MIRROR)

    def _check_record_files(self) -> None:
        """Have compaction save the records of files that were deleted or truncated."""
        if not self._replica.state.is_lost:
            for damage in self._replica.store.condemn_incomplete():
                self._rewrite(damage)

    def start(self) -> None:
        """Begin a pass, unless one is running."""
        replica, store = self._replica, self._replica.store
        if not self.job.is_running:
            self._lost, self._rewritten, self._checked = None, set(), store
            self.job.start(
                self._pacing(self._checking()),
                lambda: not (store.is_closed or replica.state.is_lost or self._saved.is_closed),
                self._ended,
            )

    def _ended(self) -> None:
        self.is_urgent = False

    def _pacing(self, work: Work[None]) -> Work[None]:
        try:
            for step in work:
                yield step
                if isinstance(step, int) and not self.is_urgent:
                    self._storage.scrub_credit -= step
                while self._storage.scrub_credit < 0 and not self.is_urgent:
                    yield PAUSED
        except OSError as error:
            if not is_shortage(error):
                raise

    def _checking(self) -> Work[None]:
        replica = self._replica
        yield from self._checking_snapshot()
        yield from self._checking_files()
        for step in scrubbing(replica.store, replica.keyspace.tables(), self._check_records):
            yield step
            if self._lost is not None:
                break
        if self._lost is None:
            self.damage, self._saved.has_unreadable_record = None, False
            self._check_record_files()
        elif (yield from self._recovery.preparing_rebuild(self._lost)):
            self._recovery.begin(self._lost)
        else:  # the other keys stay available until another replica leads
            self._storage.damage_found += self.damage is None
            self.damage = self._lost

    def _checking_snapshot(self) -> Work[None]:
        saved, volume, state = self._saved, self._storage.volume, self._saved.base
        if state.name not in volume.fs.names(volume.directory):
            return
        try:
            yield from map(len, read_snapshot(volume.fs, volume.directory, state.name))
        except (LogDamaged, OSError) as error:
            damage = damage_in(error, volume.path(state.name))
            self._rewrite(damage)
            if blames_file(damage) and saved.has_checkpoint(state) and saved.has_snapshot(state):
                if isinstance(damage, Unreadable):  # it may be the only intact copy
                    saved.export(state, True, lambda _: None)
                    return
                saved.remove_snapshot(state)

    def _check_records(self, table: Table, positions: list[int]) -> None:
        self._recovery.is_scrubbing = True
        try:
            for position in positions:
                try:
                    table.read(position)
                except RecordDamaged as error:
                    if not blames_file(error.damage):
                        return
                    if rewrite_record(self._replica.keyspace, table, position):
                        self._rewrite(error.damage)
                    elif not isinstance(error, RecordLost):
                        self._lost = self._lost or error.damage
                        self._saved.has_unreadable_record |= isinstance(error, RecordUnreadable)
        finally:
            self._recovery.is_scrubbing = False

    def _rewrite(self, damage: LogDamaged) -> None:
        if not blames_file(damage):
            return
        self._checkpointer.request(Reason.REWRITE)
        if damage.file not in self._rewritten:
            self._rewritten.add(damage.file)
            self._storage.damage_found += 1
            partition = self._replica.partition
            logger.error(
                "%s: %s; writing its data again", group_name(partition), damage.description
            )

    def _turn_to_peers(self, damage: LogDamaged, now_ms: int) -> None:
        """A leader transfers first, so the last of several damaged replicas goes on serving.

        It cannot export a snapshot. If a majority needs one, it can neither commit nor transfer.
        """
        replica, raft = self._replica, self._replica.raft
        if raft.leader_id not in (0, raft.node_id) or raft.majority_needs_snapshot():
            self._storage.damage_found -= 1  # the recovery counts it
            self._recovery.begin(damage)
        elif replica.leads and now_ms >= self._transfer_after_ms:
            unfit = raft.node_id, *raft.skips.halted_peers(), *raft.silent_peers()
            targets = [voter for voter in raft.voters if voter not in unfit]
            if targets and not replica.is_script_running():
                self._transfer_after_ms = now_ms + RETRY_MS
                raft.transfer(targets[now_ms // RETRY_MS % len(targets)])
                replica.log_writer.touch(replica)
