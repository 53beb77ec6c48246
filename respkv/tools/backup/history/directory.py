"""Finds what one data directory holds of each partition, without changing it.

Unlike recovery, this never gives up: a directory may be damaged, a copy of a running node, or only a
snapshot file. Each unbroken run of batches is a candidate log, and so is each saved state alone.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass

from respkv.base import file_names
from respkv.base.entry import Entry
from respkv.base.steps import Steps
from respkv.base.system import system
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.halves import SplitState
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import load_state_incrementally
from respkv.data.log.damage import LogDamaged
from respkv.data.log.directory import has_identity, holds_data, refuse_missing_log, state_file
from respkv.data.log.entry_index import EntryIndex
from respkv.data.log.file_io import RealFile
from respkv.data.log.files import join
from respkv.data.log.filesystem import RealFileSystem, wait_for_lock
from respkv.data.log.records import (
    BATCH_HEADER,
    Batch,
    Dropped,
    LoggedEntry,
    SnapshotMark,
    unpack_records,
)
from respkv.data.log.recovery import recover
from respkv.data.log.segment import SegmentFile, read_damaged_segment, segment_names
from respkv.data.log.snapshot import (
    MIRROR_PREFIX,
    OUTVOTED_PREFIX,
    SnapshotName,
    original_names,
    read_snapshot,
    snapshot_name,
)
from respkv.replication.cluster.initial_cluster import InitialCluster
from respkv.replication.cluster.topology import METADATA, Topology
from respkv.server.member.multiraft import cluster_file
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.history.checkpoint import CheckpointReader, Loss
from respkv.tools.backup.log_range import SPLIT_OFF, LogRange


class ReadOnlyFileSystem(RealFileSystem):
    """Opens files only for reading, and never syncs them."""

    def open(self, path: str, create: bool = False) -> RealFile:
        """Open a file for reading."""
        return RealFile(system.open(path, os.O_RDONLY))

    def read_disk(self, path: str) -> bytes:
        """Return a file's contents."""
        with open(path, "rb") as file:
            return file.read()


class SavedState:
    """A snapshot file or a checkpoint. Its methods raise `LogDamaged` if no key can be read."""

    def __init__(self, directory: str, file: str) -> None:
        self.name = SnapshotName(file.removeprefix(OUTVOTED_PREFIX))
        self._file = file
        self._fs = ReadOnlyFileSystem()
        self._directory = directory
        self._first_chunks: list[bytes] = []
        self.split = SplitState()  # known after `verify`
        self.checkpoint: CheckpointReader | None = None
        if file == self.name.checkpoint:
            self.checkpoint = CheckpointReader(self._fs, directory, self.name)

    @property
    def loss(self) -> Loss | None:
        """The keys that `verify` could not read."""
        return self.checkpoint.loss if self.checkpoint else None

    def verify(self) -> LogRange:
        """Read all data once, and return a new range that begins with this state."""
        if not self._first_chunks:
            chunks = self.checkpoint.verify() if self.checkpoint else self._snapshot_chunks()
            kept, follows_part = [], False
            for at, chunk in enumerate(chunks):
                if at < 2 or (chunk[:1] == b"P" and not follows_part):
                    kept.append(chunk)
                follows_part = chunk[:1] == b"+"
            self._first_chunks = kept[:2]
            if kept[-1][:1] == b"P":
                self.split.load(kept[-1])
        log_range = LogRange()
        for number, chunk in enumerate(self._first_chunks):
            log_range.add_snapshot_chunk(self.name.index, self.name.term, chunk, number)
        return log_range

    def loading(self, backing: Backing) -> Steps[Keyspace]:
        """Copy the verified state to a new backing."""
        if self.checkpoint:
            return self.checkpoint.loading(backing)
        return load_state_incrementally(self._snapshot_chunks(), backing)

    def _snapshot_chunks(self) -> Iterable[bytes]:
        return read_snapshot(self._fs, self._directory, self._file)


@dataclass
class Candidate:
    """What a directory can produce of a partition: a saved state, or none, and later entries."""

    directory: DataDirectory
    partition: int
    state: SavedState | None
    log: EntryIndex | None
    last: tuple[int, int]  # term and index
    is_inherited: bool = False  # the entries follow a split, so they need the parent's log

    @property
    def base_index(self) -> int:
        """The index of the saved state; 0 for the empty state."""
        if self.is_inherited:
            return SPLIT_OFF.entry
        return self.state.name.index if self.state else 0

    @property
    def loss(self) -> Loss | None:
        """The keys that the verified state lacks."""
        return self.state.loss if self.state else None

    def loading(self, backing: Backing) -> Steps[Keyspace]:
        """Copy the saved state to a new backing."""
        assert self.state is not None
        return self.state.loading(backing)

    def note_damage(self, damage: LogDamaged) -> None:
        """Blame the directory, unless this is a checkpoint that a server would have deleted."""
        directory, state = self.directory, self.state
        if not (state and state.checkpoint and directory.is_obsolete(state.name)):
            directory.damage = directory.damage or describe_damage(damage)

    def entries(self) -> Iterator[Entry]:
        """Yield the entries after the saved state."""
        if self.log is not None:
            yield from self.log.read_all(self.base_index + 1, self.log.last_index)


class DataDirectory:
    """The directory of a stopped node, or one saved state. It is locked until `resources` closes.

    Raises:
        BackupError: the path is neither, or a server is running there.
        UnknownFormat: a newer release wrote it.
        OSError: it cannot be read.
    """

    def __init__(self, path: str, resources: ExitStack) -> None:
        self.fs = ReadOnlyFileSystem()
        self.path = path.rstrip("/") or "/"
        self.initial_cluster: InitialCluster | None = None
        self.damage = ""  # why a server would refuse to start on it
        self.has_log = False
        self.topology: Topology | None = None  # may lack the newest child
        self._needed: set[str] = set()  # the states after which the log begins
        self.torn: list[str] = []  # the segments that end in an unreadable batch; see `candidates`
        patterns = [file_names.STATE]
        if os.path.isdir(path):
            self._lock(resources)
            names = original_names(self.fs, self.path)
            self._inspect()
        elif os.path.exists(path):
            self.path, names = os.path.dirname(path) or ".", [os.path.basename(path)]
            patterns.append(file_names.OUTVOTED)
        else:
            raise BackupError(f"{path} does not exist; give a node's data directory (its --dir)")
        self._states = [
            SavedState(self.path, name)
            for name in names
            if any([pattern.fullmatch(name) for pattern in patterns])
            and not name.startswith(MIRROR_PREFIX)
        ]
        if not (self.has_log or self._states):
            raise BackupError(
                f"{path} holds no WAL and no snapshot of respkv; give a node's data directory "
                "(its --dir). For a backup, omit --from-dir"
            )

    def _lock(self, resources: ExitStack) -> None:
        try:
            fd = system.open(join(self.path, "lock"), os.O_RDONLY)
        except FileNotFoundError:
            return
        resources.callback(os.close, fd)
        if wait_for_lock(fd):
            raise BackupError(
                f"{self.path} is in use by a running server: stop it first, or copy its data with "
                "respkv backup create"
            )

    def _inspect(self) -> None:
        fs, path = self.fs, self.path
        self.has_log = bool(segment_names(fs, path))
        try:
            if cluster_file.FILE in fs.names(path):
                self.initial_cluster = cluster_file.initial_cluster_in(fs, path)
                self.topology = cluster_file.stored_membership(fs, path)[1]
            if has_identity(fs, path) and not self.has_log:
                refuse_missing_log(fs, path, identity=True)
            for number, found in recover(fs, path).partitions.items():
                name = snapshot_name(number, found.snapshot_index, found.snapshot_term)
                self._needed.add(name)
                if found.snapshot_index and not self._is_inherited(number, found.snapshot_index):
                    state_file(fs, path, SnapshotName(name))
        except LogDamaged as damage:
            self.damage = describe_damage(damage)

    def _is_inherited(self, partition: int, index: int) -> bool:
        initial = self.initial_cluster.partitions if self.initial_cluster else METADATA
        return initial <= partition < METADATA and index == SPLIT_OFF.entry

    def is_obsolete(self, state: SnapshotName) -> bool:
        """Return whether the log is intact, and does not begin after this state."""
        return self.has_log and not self.damage and state.name not in self._needed

    def candidates(self) -> Iterator[Candidate]:
        """Yield all that the saved states and the logs can produce, not yet verified."""
        for state in self._states:
            if (name := state.name).partition != METADATA:
                yield Candidate(self, name.partition, state, None, (name.term, name.index))
        for log in self._logs() if self.has_log else ():
            if log.partition == METADATA or log.last_index == log.base_index:
                continue
            last = _term_at(log, log.last_index), log.last_index
            if log.base_index == 0:
                yield Candidate(self, log.partition, None, log, last)
            elif self._is_inherited(log.partition, log.base_index):
                yield Candidate(self, log.partition, None, log, last, is_inherited=True)
            for state in self._states:
                if state.name.partition == log.partition and _continues(log, state.name):
                    yield Candidate(self, log.partition, state, log, last)

    def _logs(self) -> Iterator[EntryIndex]:
        """Yield the log of each partition in each unbroken run of batches."""
        logs: dict[int, EntryIndex] = {}
        next_lsn = 0
        for name in segment_names(self.fs, self.path):
            segment = read_damaged_segment(self.fs, self.path, name)
            file = SegmentFile(self.fs, join(self.path, name), segment.salt)
            for batch in segment.batches:
                if batch.lsn != next_lsn:
                    yield from logs.values()
                    logs = {}
                next_lsn = batch.lsn + 1
                _index_batch(logs, file, batch)
            if segment.salt and _has_batch_header(file, segment.end):
                self.torn.append(file.path)
        yield from logs.values()


def node_directories(path: str) -> list[str]:
    """Return the subdirectories with data if `path` is the --dir of `--processes`, or else itself."""
    fs = ReadOnlyFileSystem()
    if not os.path.isdir(path) or holds_data(fs, path):
        return [path]
    names = sorted(filter(file_names.PROCESS_DIRECTORY.fullmatch, os.listdir(path)))
    paths = [os.path.join(path, name) for name in names]
    return [each for each in paths if os.path.isdir(each) and holds_data(fs, each)] or [path]


def describe_damage(damage: LogDamaged) -> str:
    """Return what is damaged, without the advice for a server."""
    where = f" at byte {damage.offset}" if os.path.isfile(damage.file) else ""
    return f"{damage.file} is damaged{where}: {damage.why}"


def _has_batch_header(segment: SegmentFile, offset: int) -> bool:
    with closing(segment.fs.open(segment.path)) as file:
        header = file.read_at(offset, BATCH_HEADER.size)
    return len(header) == BATCH_HEADER.size and BATCH_HEADER.unpack(header)[2] == segment.salt


def _index_batch(logs: dict[int, EntryIndex], file: SegmentFile, batch: Batch) -> None:
    """Add a batch's entries. Unlike in recovery, entries that a snapshot covers stay readable."""
    for record in unpack_records(batch.records):
        if isinstance(record, LoggedEntry):
            if record.partition not in logs:
                logs[record.partition] = EntryIndex(record.partition)
            logs[record.partition].add(record.entry.index, file, batch.offset)
        elif isinstance(record, Dropped) or (isinstance(record, SnapshotMark) and record.restarts):
            logs.pop(record.partition, None)


def _term_at(log: EntryIndex, index: int) -> int:
    return log.read(index, index)[0].term


def _continues(log: EntryIndex, snapshot: SnapshotName) -> bool:
    if not log.base_index <= snapshot.index < log.last_index:
        return False
    return snapshot.index == log.base_index or _term_at(log, snapshot.index) == snapshot.term
