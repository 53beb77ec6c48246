"""A replica's states on disk. Each is a checkpoint, a snapshot file, or both."""

import errno
import logging
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from respkv.base.groups import group_name
from respkv.base.steps import PAUSED, Steps, Work
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.checkpoints import opening_checkpoint
from respkv.data.keyspace.snapshots.state import load_state_incrementally
from respkv.data.log.damage import LogDamaged
from respkv.data.log.directory import CHECKPOINTS_VERSION, write_identity
from respkv.data.log.snapshot import (
    INHERITED_INDEX,
    SnapshotName,
    checkpoints,
    original_names,
    read_snapshot,
    snapshots,
)
from respkv.data.log.spares import is_disk_full
from respkv.data.storage.damage import RecordDamaged, blames_file, is_shortage
from respkv.data.storage.manifest import read_manifest
from respkv.data.storage.volume import FileSet
from respkv.replication.replica.runtime import Runtime
from respkv.replication.replica.snapshots.export import DAMAGED, exporting
from respkv.replication.replica.snapshots.hooks import ChildExport
from respkv.replication.replica.snapshots.job import Job

logger = logging.getLogger("respkv")

IN_PROCESS_BYTES: Final = 4 << 20  # exporting a smaller checkpoint costs less than a process does


def loading_state(backing: Backing, state: SnapshotName, databases: int) -> Steps[Keyspace]:
    """Open a saved state with a new backing; index 0 is the empty state.

    Raises:
        LogDamaged, RecordDamaged: it is damaged.
        FileNotFoundError: it does not exist.
    """
    assert backing.store is not None
    fs, directory = backing.store.volume.fs, backing.store.volume.directory
    if not state.index:
        return Keyspace(databases, backing)
    if state.checkpoint in original_names(fs, directory):
        keyspace = yield from opening_checkpoint(backing, state.checkpoint)
    else:
        keyspace = yield from load_state_incrementally(snapshot_chunks(backing, state), backing)
    backing.store.records.check_vital()
    return keyspace


def snapshot_chunks(backing: Backing, state: SnapshotName) -> Iterator[bytes]:
    """Yield the chunks of a snapshot file; raise OSError once the backing's disk is full."""
    assert backing.store is not None
    records, volume = backing.store.records, backing.store.volume
    for chunk in read_snapshot(volume.fs, volume.directory, state.name):
        if records.is_backlogged() and not records.flush():
            why = f"No space left to load {state.name}, which needs about its own size again"
            raise volume.failure or OSError(errno.ENOSPC, why, volume.directory)
        yield chunk
        records.check_vital()


class SavedStates:
    """Exports a replica's checkpoints, and removes the states that it no longer needs."""

    def __init__(
        self,
        runtime: Runtime,
        file_set: FileSet,
        base: SnapshotName,
        is_child: bool,
        export_in_child: ChildExport | None,
    ) -> None:
        self.base = base  # the log begins after it, once the WAL's record of that is durable
        self.durable_index = base.index  # of the last such record whose segments are recycled
        self.pinned: list[int] = []  # the indexes of the states that are being read
        self.abandoned: dict[int, SnapshotName] = {}  # checkpoints that only a pin keeps
        self.file_set = file_set
        self.is_closed = False
        self.is_suspect = False  # a reader has met damage, which the scrubber will locate
        self.has_unreadable_record = False  # an export would fail, and no rebuild would help
        self.job = Job(runtime)
        self.snapshot_used_ms: int | None = runtime.monotonic_ms()  # None: there is no such file
        self._runtime = runtime
        self._volume = file_set.volume
        self._exports: deque[tuple[SnapshotName, bool, Callable[[str], None]]] = deque()
        self._digest: str | None = None  # of the running export; "" if it has failed
        self._has_child = False
        self._is_split_off = is_child
        self._export_in_child = export_in_child

    @property
    def is_inherited(self) -> bool:
        """Whether the base is the state that only the parent's log can produce."""
        return self._is_split_off and self.base.index == INHERITED_INDEX

    def has_checkpoint(self, state: SnapshotName) -> bool:
        """Return whether a state exists as a checkpoint."""
        return state.checkpoint in self.file_set.manifests()

    def has_snapshot(self, state: SnapshotName) -> bool:
        """Return whether a state exists as a snapshot file, which then stays for a while."""
        self.snapshot_used_ms = self._runtime.monotonic_ms()
        return state.name in self._volume.fs.names(self._volume.directory)

    def manifest_bytes(self) -> int:
        """Return the size of the last manifest, which has the state outside the databases."""
        return self._volume.size_of(self.base.checkpoint)

    def raising_format(self) -> Work[None]:
        """Make releases without checkpoints refuse the directory; run before the log needs one."""
        storage, volume = self._runtime.storage, self._volume
        while storage.is_raising_format:  # for another partition
            yield PAUSED
        if not storage.has_new_format:
            storage.is_raising_format = True
            try:
                yield partial(write_identity, volume.fs, volume.directory, CHECKPOINTS_VERSION)
            finally:
                storage.is_raising_format = False
            storage.has_new_format = True

    def remove_older(self) -> None:
        """Remove the states before the durable one, unless they are pinned."""
        fs, directory, partition = self._volume.fs, self._volume.directory, self.base.partition
        for state in snapshots(fs, directory, partition):
            if state.index < self.durable_index and state.index not in self.pinned:
                self.remove_snapshot(state)
        on_disk = [state.checkpoint for state in checkpoints(fs, directory, partition)]
        # A manifest that was missing at the start holds files too.
        for state in map(SnapshotName, sorted({*on_disk, *self.file_set.manifests()})):
            if state.index < self.durable_index and state.index not in self.pinned:
                self.file_set.remove_manifest(state.checkpoint)

    def remove_snapshot(self, state: SnapshotName) -> None:
        """Free the name of a snapshot file now, and its space on a thread.

        That of the base stays unless the directory has its checkpoint, even if it is damaged.
        """
        names = original_names(self._volume.fs, self._volume.directory)
        if state.name == self.base.name and state.checkpoint not in names:
            return
        obsolete = f"{state.name}.old.new"
        self._volume.fs.rename(self._volume.path(state.name), self._volume.path(obsolete))
        self.file_set.obsolete.append(obsolete)

    def unpin(self, index: int) -> None:
        """Undo one `pinned.append`."""
        self.pinned.remove(index)
        if index < self.durable_index:
            self.remove_older()
        if index in self.abandoned:
            self.remove_unless_used(self.abandoned.pop(index))

    def remove_unless_used(self, state: SnapshotName) -> None:
        """Remove a checkpoint that has not become the base, once it is not pinned."""
        if state.index > self.base.index:
            if state.index in self.pinned:
                self.abandoned[state.index] = state
            else:
                self.file_set.remove_manifest(state.checkpoint)

    def with_snapshot(self, state: SnapshotName, then: Callable[[bool], None]) -> None:
        """Call `then` with whether a snapshot file exists or could be written; it may open it."""
        if self.has_snapshot(state):
            then(True)
        else:
            self.export(state, True, lambda digest: then(bool(digest)))

    def export(self, state: SnapshotName, writes_file: bool, then: Callable[[str], None]) -> None:
        """Call `then` with the result of `exporting`, or "" if that fails or the state is gone."""
        if self.is_closed or not self.has_checkpoint(state):
            then("")
            return
        self.pinned.append(state.index)
        self._exports.append((state, writes_file, then))
        self._start_export()

    def _start_export(self) -> None:
        if self._exports and not self.job.is_running:
            state, writes_file, _ = self._exports[0]
            self._digest = None
            work = self._exporting(state, f"{state.name}.export.new" if writes_file else "")
            self.job.start(work, lambda: self._has_child or not self.is_closed, self._exported)

    def _exporting(self, state: SnapshotName, target: str) -> Work[None]:
        fs, path, in_child = self._volume.fs, self._volume.path, self._export_in_child
        held = self.file_set.files_of(state.checkpoint)  # a running checkpoint may replace it
        self.file_set.hold(held)
        try:
            manifest = read_manifest(self._volume, state.checkpoint)
            size = sum([live_bytes for _, live_bytes, *_ in manifest.tables.values()])
            if in_child is None or (size <= IN_PROCESS_BYTES and not manifest.attachments):
                files = FileSet(self._volume, state.partition)  # its damage is not the live state's
                self._digest = yield from exporting(files, state, target)
            else:
                self._has_child = True
                in_child(state, target, self._child_ended)
                while self._has_child:
                    yield PAUSED
            if target and self._digest:
                fs.rename(path(target), path(state.name))
                self.snapshot_used_ms = self._runtime.monotonic_ms()
                yield partial(fs.sync_directory, self._volume.directory)
        except (LogDamaged, RecordDamaged) as error:
            damage = error if isinstance(error, LogDamaged) else error.damage
            logger.error(
                "snapshot of %s failed: %s", group_name(state.partition), damage.description
            )
            self._digest = ""
            self.is_suspect |= blames_file(damage)
        except OSError as error:
            if not is_shortage(error):
                raise
            why = "not enough disk space or inodes" if is_disk_full(error) else error
            logger.error("snapshot of %s failed: %s", group_name(state.partition), why)
            self._digest = ""
        finally:
            self.file_set.release(held)
        if target and not self._digest:
            yield partial(fs.remove, path(target))

    def _child_ended(self, digest: str) -> None:
        if digest == DAMAGED:
            digest, self.is_suspect = "", True
        self._digest, self._has_child = digest, False
        self.job.wake()

    def _exported(self) -> None:
        state, has_written, _ = self._exports[0]
        digest = "" if self.is_closed else self._digest or ""
        served = [each for each in self._exports if each[0] is state and each[1] == has_written]
        for request in served:
            self._exports.remove(request)
        for _, _, then in served:
            then(digest)
            self.unpin(state.index)
        self._start_export()
