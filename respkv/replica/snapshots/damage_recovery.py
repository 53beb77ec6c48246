"""Replaces the state of a replica whose files are damaged. Its log, term and vote stay."""

import logging
import shlex
from collections.abc import Callable
from typing import Final

from respkv.log.damage import LogDamaged
from respkv.log.snapshot import read_snapshot
from respkv.replica.replica import Replica
from respkv.replica.snapshots.job import Job
from respkv.replica.snapshots.saved_states import SavedStates
from respkv.steps import PAUSED, Work
from respkv.storage.damage import DERIVED
from respkv.storage.manifest import read_manifest
from respkv.storage.volume import owner_of

logger = logging.getLogger("respkv")

REBUILD_INTERVAL_MS: Final = 60_000  # damage that returns sooner is not cured by a rebuild
LEADERLESS_TICKS: Final = 50  # doubles with each attempt
LEADERLESS_TICKS_MAX: Final = 600
INSTALLED_PER_BYTE: Final = 2.25  # of a snapshot: the file, its records and their index


def salvage_advice(directory: str) -> str:
    """Return the next step for damaged data that has no other replica."""
    return (
        "There is no other replica. With the server stopped, restore the file or a backup, or run "
        f"'respkv wal salvage {shlex.quote(directory)}', which changes nothing and shows the ways "
        "to recover"
    )


class DamageRecovery:
    """Rebuilds from intact local files, or asks the leader, or gives up a key, or stops the node."""

    def __init__(self, replica: Replica, saved: SavedStates, rebuild: Callable[[], None]) -> None:
        self.job = Job(replica.runtime)
        self.is_scrubbing = False  # the scrubber handles the damage that its reads find
        self._replica = replica
        self._saved = saved
        self._volume = saved.file_set.volume
        self._rebuild = rebuild
        self._rebuild_after_ms = 0
        self._has_reported_space = False
        self._ticks = 0  # since another replica was the leader
        self._campaign_ticks = LEADERLESS_TICKS
        saved.file_set.on_damage = self._read_failed
        saved.file_set.accepts_loss = self._accepts_loss
        if replica.state.damage is not None:  # at startup
            self.begin(replica.state.damage)

    def close(self) -> None:
        """Ignore further damage, and break the reference cycles through the callbacks."""
        self._saved.file_set.on_damage = self._saved.file_set.accepts_loss = None
        self._rebuild = lambda: None

    @property
    def has_peers(self) -> bool:
        """Whether another node could lead the partition."""
        return self._replica.raft.voters != [self._replica.raft.node_id]

    def _accepts_loss(self, damage: LogDamaged) -> bool:
        """Return whether to go on without a value, because no other replica or file has it."""
        if not self._may_lose(damage):
            return False
        storage, saved = self._replica.runtime.storage, self._saved
        if damage.why != DERIVED:
            if saved.has_snapshot(saved.base) and not self._was_rebuilt_lately():
                return False
            saved.is_suspect |= not self.is_scrubbing  # its neighbours may be damaged too
        storage.may_have_lost_keys = storage.checks_keys = True
        return True

    def _may_lose(self, damage: LogDamaged) -> bool:
        """A missing or short record file is never given up: the operator may still have it."""
        replica, saved, name = self._replica, self._saved, damage.file.rpartition("/")[2]
        if not replica.raft.is_alone or replica.partition or replica.keyspace.node.in_cluster:
            return False
        if damage.why == DERIVED:
            return True
        try:
            manifest = read_manifest(self._volume, saved.base.checkpoint)
        except (LogDamaged, OSError):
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
        replica.mark_damaged(damage)
        if not self.job.is_running:
            replica.runtime.storage.damage_found += 1
            self.job.start(
                self._replacing(damage),
                lambda: replica.state.damage is not None and not self._saved.is_closed,
                self._rebuild,
            )

    def _replacing(self, damage: LogDamaged) -> Work[None]:
        replica, runtime = self._replica, self._replica.runtime
        while replica.is_script_running():
            replica.end_script()
            yield PAUSED
        replica.give_up_proposals()
        if (yield from self.preparing_rebuild(damage)) or (
            self._may_lose(damage) and not self._was_rebuilt_lately()
        ):
            self._rebuild_after_ms = runtime.monotonic_ms() + REBUILD_INTERVAL_MS
            replica.state.mark_rebuildable()
            action = "rebuilding it from its other files"
        elif not self.has_peers:
            advice = salvage_advice(self._volume.directory)
            runtime.fail(LogDamaged(damage.file, damage.offset, damage.why, advice))
            return
        else:
            replica.poison.halt_before(max(replica.applied_index, 1))
            action = "it is unavailable here until the leader's snapshot is installed"
        logger.error("partition %d: %s; %s", replica.partition, damage.description, action)

    def preparing_rebuild(self, damage: LogDamaged) -> Work[bool]:
        """Return whether the saved state avoids the damage, if need be as its snapshot file."""
        saved, volume, state = self._saved, self._volume, self._saved.base
        name = damage.file.rpartition("/")[2]
        if not (saved.has_checkpoint(state) and self._is_in_checkpoint(name, damage.offset)):
            exists = not state.index or saved.has_checkpoint(state) or saved.has_snapshot(state)
            return exists and not self._was_rebuilt_lately() and name != state.name
        try:
            yield from map(len, read_snapshot(volume.fs, volume.directory, state.name))
        except (LogDamaged, OSError):
            return False
        if saved.base is not state or not saved.has_snapshot(state):
            return False
        if self._replica.state.is_lost:
            saved.file_set.remove_manifest(state.checkpoint)
        return True

    def _is_in_checkpoint(self, name: str, offset: int) -> bool:
        try:
            manifest = read_manifest(self._volume, self._saved.base.checkpoint)
        except (LogDamaged, OSError):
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
        if replica.state.damage is None:
            self._ticks, self._campaign_ticks = 0, LEADERLESS_TICKS
            return
        self._ticks = self._ticks + 1 if raft.leader_id in (0, raft.node_id) else 0
        if self._ticks > 2 * self._campaign_ticks:
            self._ticks, self._campaign_ticks = 0, min(self._ticks, LEADERLESS_TICKS_MAX)
            replica.give_up_proposals()
        # If log time is known only to the lost state, a new entry would turn it back.
        raft.may_campaign = self._ticks >= self._campaign_ticks and raft.log_time_ms != 0

    def make_room(self, snapshot_bytes: int) -> bool:
        """Return whether a leader's snapshot fits on the disk, together with its records.

        If it fits only in place of this replica's outdated state, that is deleted first.
        """
        replica, saved, volume = self._replica, self._saved, self._volume
        missing = int(INSTALLED_PER_BYTE * snapshot_bytes) - volume.fs.free_bytes(volume.directory)
        if missing <= 0:
            self._has_reported_space = False
            return True
        if not self._has_reported_space:
            self._has_reported_space = True
            logger.error(
                "partition %d: the leader's snapshot needs %d more bytes of disk space",
                replica.partition,
                missing,
            )
        is_settled = not (saved.pinned or saved.file_set.obsolete or self.job.is_running)
        if is_settled and missing <= self._own_bytes():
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
