"""Replaces the state of a replica whose files are damaged. Its log, term and vote stay."""

import logging
import shlex
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Final

from respkv.base.groups import group_name
from respkv.base.steps import PAUSED, Work
from respkv.data.log.damage import LogDamaged
from respkv.data.log.snapshot import SnapshotName, read_snapshot
from respkv.data.storage.damage import DERIVED, Unreadable, is_read_error
from respkv.data.storage.manifest import read_manifest
from respkv.data.storage.volume import RECORDS, Volume, owner_of
from respkv.replication.consensus.restrictions import STATE_LOST
from respkv.replication.replica.core.keyspace_state import DIVERGED, UNDOING
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.snapshots.job import Job
from respkv.replication.replica.snapshots.saved_states import SavedStates

logger = logging.getLogger("respkv")

REBUILD_INTERVAL_MS: Final = 60_000  # damage that returns sooner is not cured by a rebuild
LEADERLESS_TICKS: Final = 50  # doubles with each attempt
LEADERLESS_TICKS_MAX: Final = 600
INSTALLED_PER_BYTE: Final = 2.25  # of a snapshot: the file, its records and their index
# After a read error. The pause doubles with each attempt; a sole voter stops after about 30 s.
RETRY_MS_MIN: Final = 200
RETRY_MS_MAX: Final = 10_000
SOLE_RETRIES_MAX: Final = 8
RECEIVED_BYTES_PER_MS: Final = 1_000  # a slower transfer may be interrupted by a retry


def salvage_advice(directory: str) -> str:
    """Return the next step for damaged data that has no other replica."""
    return (
        "There is no other replica. With the server stopped, restore the file or a backup, or run "
        f"'respkv wal salvage {shlex.quote(directory)}', which changes nothing and shows the ways "
        "to recover"
    )


def read_error_advice(directory: str) -> str:
    """Return the next step for a file that a node without peers cannot read."""
    return (
        f"Nothing in {directory} was given up. Check the disk and the kernel log, and start the "
        "server again. If the error persists, see docs/troubleshooting.md#read-errors"
    )


class DamageRecovery:
    """Rebuilds from intact local files, or asks the leader, or gives up a key, or stops the node."""

    def __init__(self, replica: Replica, saved: SavedStates, rebuild: Callable[[], None]) -> None:
        self.job = Job(replica.runtime)
        self.is_scrubbing = False  # the scrubber handles the damage that its reads find
        self.lacks_space = False  # for the last snapshot that a leader has offered
        self._replica = replica
        self._saved = saved
        self._volume = saved.file_set.volume
        self._rebuild = rebuild
        self._rebuild_after_ms = 0
        self._ticks = 0  # since another replica was the leader
        self._campaign_ticks = LEADERLESS_TICKS
        self._damaged_snapshot: SnapshotName | None = None  # it was read, and is wrong
        self._has_served = False
        self._retries = 0  # since reads last worked for a while
        self._failed_ms = 0  # when the state was last given up
        self._retry_ms: int | None = None  # None: no read error keeps the replica waiting
        saved.file_set.survives_read_error = self._survives_read_error
        saved.file_set.on_damage = self._read_failed
        saved.file_set.accepts_loss = self._accepts_loss
        if replica.state.damage is not None:  # at startup
            self.begin(replica.state.damage)

    def close(self) -> None:
        """Ignore further damage, and break the reference cycles through the callbacks."""
        self._saved.file_set.on_damage = self._saved.file_set.accepts_loss = None
        self._saved.file_set.survives_read_error = None
        self._rebuild = lambda: None

    @property
    def has_peers(self) -> bool:
        """Whether another node could lead the partition."""
        return self._replica.raft.voters != [self._replica.raft.node_id]

    def _is_standalone(self) -> bool:
        replica = self._replica
        return replica.raft.is_alone and not (replica.partition or replica.keyspace.node.in_cluster)

    def _survives_read_error(self) -> bool:
        """Return whether the running read can fail alone, with nothing half done or logged.

        A member of a group gives its state up instead, so that another replica serves the key.
        """
        replica, context = self._replica, self._replica.keyspace.context
        if replica.state.is_lost or context.applying or not self._is_standalone():
            return False
        if replica.state.value == UNDOING:  # the read may be that of a replay
            return False
        if context.effects is not None and (replica.script_has_written or not context.in_script):
            return False
        self._saved.is_suspect |= not self.is_scrubbing  # the scrubber raises the alarm
        return True

    def _accepts_loss(self, damage: LogDamaged) -> bool:
        """Return whether to go on without a value, because no other replica or file has it."""
        if not self._may_lose(damage):
            return False
        storage, saved = self._replica.runtime.storage, self._saved
        if damage.why != DERIVED:
            if saved.has_snapshot(saved.base) and self._damaged_snapshot is not saved.base:
                return False
            saved.is_suspect |= not self.is_scrubbing  # its neighbours may be damaged too
        storage.may_have_lost_keys = storage.checks_keys = True
        return True

    def _may_lose(self, damage: LogDamaged) -> bool:
        """Only bytes that were read and are wrong are given up, and only in a complete file."""
        saved, name = self._saved, damage.file.rpartition("/")[2]
        if isinstance(damage, Unreadable) or not self._is_standalone():
            return False
        if damage.why == DERIVED:
            return True
        try:
            manifest = read_manifest(self._volume, saved.base.checkpoint)
        except LogDamaged, OSError:
            return False
        if name in manifest.records:
            return damage.offset < manifest.records[name][1] <= self._volume.size_of(name)
        return name in manifest.attachments and self._volume.size_of(name) > 0

    def _was_rebuilt_lately(self) -> bool:
        return self._replica.runtime.monotonic_ms() < self._rebuild_after_ms

    def _read_failed(self, damage: LogDamaged) -> None:
        if not (self._replica.state.is_lost or self.is_scrubbing):
            self.begin(damage)

    def begin(self, damage: LogDamaged) -> None:
        """Stop using the state at once, even within a command, and replace it afterwards."""
        replica = self._replica
        self._has_served |= replica.serving
        replica.mark_damaged(damage)
        if not self.job.is_running:
            replica.runtime.storage.damage_found += 1
            self._start(self._replacing(damage))

    def _start(self, work: Work[None]) -> None:
        replica, saved = self._replica, self._saved
        self.job.start(
            work, lambda: replica.state.damage is not None and not saved.is_closed, self._rebuild
        )

    def _replacing(self, damage: LogDamaged) -> Work[None]:
        replica, runtime = self._replica, self._replica.runtime
        while replica.is_script_running():
            replica.end_script()
            yield PAUSED
        replica.give_up_proposals()
        if runtime.monotonic_ms() - self._failed_ms > REBUILD_INTERVAL_MS:
            self._retries = 0
        self._failed_ms, self._retry_ms = runtime.monotonic_ms(), None
        may_pass = isinstance(damage, Unreadable)
        if may_pass and not self.has_peers:
            replica.abandon_proposals()  # a discarded script would meet the same record again
        if (yield from self.preparing_rebuild(damage)) or (
            self._may_lose(damage) and not self._was_rebuilt_lately()
        ):
            self._rebuild_after_ms = runtime.monotonic_ms() + REBUILD_INTERVAL_MS
            replica.state.mark_rebuildable()
            action = "rebuilding it from its other files"
        elif self.has_peers:
            replica.poison.halt_before(max(replica.applied_index, 1))
            action = "it is unavailable here until the leader's snapshot is installed"
            if may_pass and not self._saved.is_inherited:
                self._retry_later()
                action += ", or the file can be read"
        elif may_pass and self._has_served and self._retries < SOLE_RETRIES_MAX:
            self._retry_later()
            action = "reading its files again after a pause"
        else:
            runtime.fail(self._with_advice(damage))
            return
        logger.error("%s: %s; %s", group_name(replica.partition), damage.description, action)

    def advice(self, damage: LogDamaged) -> str:
        """Return the next step for the operator of a replica without peers."""
        advise = read_error_advice if is_read_error(damage) else salvage_advice
        return advise(self._volume.directory)

    def _with_advice(self, damage: LogDamaged) -> LogDamaged:
        advice = self.advice(damage)
        if isinstance(damage, Unreadable):
            return Unreadable(damage.file, damage.offset, damage.why, damage.cause, advice)
        return LogDamaged(damage.file, damage.offset, damage.why, advice)

    def _retry_later(self) -> None:
        pause_ms = min(RETRY_MS_MIN << min(self._retries, SOLE_RETRIES_MAX), RETRY_MS_MAX)
        self._retries += 1
        self._failed_ms = self._replica.runtime.monotonic_ms()
        self._retry_ms = self._failed_ms + pause_ms

    def _retrying(self, damage: LogDamaged) -> Work[None]:
        """Rebuild from the local files, unless that would only delay the leader's snapshot."""
        replica, saved, name = self._replica, self._saved, damage.file.rpartition("/")[2]
        is_saved = name in saved.file_set.files_of(saved.base.checkpoint)
        if self.has_peers and is_saved and name.startswith(RECORDS):
            try:
                yield partial(_read_byte, self._volume, damage)
            except OSError:
                self._retry_later()
                return
        if self._is_retry_due():  # a snapshot may have begun to arrive meanwhile
            self._retry_ms = None
            replica.give_up_proposals()
            replica.poison.halt_before(0)
            replica.raft.restrict(STATE_LOST)
            replica.state.mark_rebuildable()

    def _is_retry_due(self) -> bool:
        return (
            self._retry_ms is not None
            and self._replica.runtime.monotonic_ms() >= self._retry_ms
            and isinstance(self._replica.state.damage, Unreadable)
            and not (self._saved.pinned or self._replica.state.value == DIVERGED)
        )

    def preparing_rebuild(self, damage: LogDamaged) -> Work[bool]:
        """Return whether the saved state avoids the damage, if need be as its snapshot file."""
        saved, volume, state = self._saved, self._volume, self._saved.base
        name = damage.file.rpartition("/")[2]
        if not (saved.has_checkpoint(state) and self._is_in_checkpoint(name, damage.offset)):
            exists = not state.index or saved.has_checkpoint(state) or saved.has_snapshot(state)
            return exists and not self._was_rebuilt_lately() and name != state.name
        try:
            yield from map(len, read_snapshot(volume.fs, volume.directory, state.name))
            yield partial(volume.fs.sync_directory, volume.directory)  # an export may not have yet
        except LogDamaged:
            self._damaged_snapshot = state
            return False
        except OSError:
            return False
        if saved.base is not state or not saved.has_snapshot(state):
            return False
        if self._replica.state.is_lost:
            saved.file_set.remove_manifest(state.checkpoint)
        return True

    def _is_in_checkpoint(self, name: str, offset: int) -> bool:
        try:
            manifest = read_manifest(self._volume, self._saved.base.checkpoint)
        except LogDamaged, OSError:
            return True
        if name in manifest.records:
            return offset < manifest.records[name][1]
        return name == manifest.name or name in manifest.files()

    def tick(self) -> None:
        """Without a leader, lead briefly: an intact replica may need this log to be elected.

        Like any halted leader, this one serves nothing, and transfers its leadership.
        """
        self.job.wake()
        replica, raft = self._replica, self._replica.raft
        if replica.serving:  # the replay has ended
            replica.keyspace.unknown_counters.clear()
        if not replica.state.is_lost:
            self._ticks, self._campaign_ticks = 0, LEADERLESS_TICKS
            if replica.serving:
                self._has_served, self._retries = True, self._retries if self.has_peers else 0
        if replica.state.damage is None:
            return
        if self._is_retry_due() and not self.job.is_running:
            self._start(self._retrying(replica.state.damage))
        if not self.has_peers:
            return
        self._ticks = self._ticks + 1 if raft.leader_id in (0, raft.node_id) else 0
        if self._ticks > 2 * self._campaign_ticks:
            self._ticks, self._campaign_ticks = 0, min(self._ticks, LEADERLESS_TICKS_MAX)
            replica.give_up_proposals()
        # If log time is known only to the lost state, a new entry would turn it back.
        if self._ticks >= self._campaign_ticks and raft.log_time_ms != 0:
            raft.allow(STATE_LOST)
        else:
            raft.restrict(STATE_LOST)

    def make_room(self, snapshot_bytes: int) -> bool:
        """Return whether a leader's snapshot fits on the disk, together with its records.

        If it fits only in place of this replica's outdated or damaged state, that is deleted first.
        A state that has diverged or cannot be read now may be the right one, and stays.
        """
        replica, saved, volume = self._replica, self._saved, self._volume
        missing = int(INSTALLED_PER_BYTE * snapshot_bytes) - volume.fs.free_bytes(volume.directory)
        if missing <= 0:
            self.lacks_space = False
            if self._retry_ms is not None:
                now_ms = replica.runtime.monotonic_ms()
                received_ms = now_ms + RETRY_MS_MIN + snapshot_bytes // RECEIVED_BYTES_PER_MS
                self._retry_ms = max(self._retry_ms, received_ms)
            return True
        if not self.lacks_space:
            self.lacks_space = True
            logger.error(
                "%s: the leader's snapshot needs %d more bytes of disk space",
                group_name(replica.partition),
                missing,
            )
        is_settled = not (saved.pinned or saved.file_set.obsolete or self.job.is_running)
        may_be_right = replica.state.value == DIVERGED or is_read_error(replica.state.damage)
        if is_settled and not may_be_right and missing <= self._own_bytes():
            why = "its data was deleted to make room for the leader's snapshot"
            replica.mark_damaged(LogDamaged(volume.path(saved.base.checkpoint), 0, why))
            replica.give_up_proposals()
            replica.poison.halt_before(max(replica.applied_index, 1))
            replica.drop_keyspace()
            for manifest in saved.file_set.manifests():
                saved.file_set.remove_manifest(manifest)
        return False

    def _own_bytes(self) -> int:
        names = self._volume.fs.names(self._volume.directory)
        own = [name for name in names if owner_of(name) == self._replica.partition]
        return sum(map(self._volume.size_of, own)) + self._saved.manifest_bytes()


def _read_byte(volume: Volume, damage: LogDamaged) -> None:
    """Raise OSError unless the place of a read error can be read; for any thread."""
    with closing(volume.fs.open(damage.file)) as file:
        if not file.read_at(damage.offset, 1):
            raise OSError("the file is truncated")
