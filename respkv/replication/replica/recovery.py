"""Rebuilds a replica at startup from its checkpoint or snapshot, and its recovered WAL state."""

from respkv.base.steps import Steps, complete
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.log.damage import LogDamaged
from respkv.data.log.partition import RecoveredPartition
from respkv.data.log.snapshot import (
    INHERITED_INDEX,
    SnapshotName,
    checkpoints,
    original_names,
    snapshot_name,
    snapshots,
)
from respkv.data.log.wal import Wal
from respkv.data.storage.damage import Unreadable, damage_in
from respkv.data.storage.manifest import read_manifest
from respkv.data.storage.volume import FileSet, Volume, copies_of, owner_of
from respkv.replication.consensus.configuration import Configuration, decode_configuration
from respkv.replication.consensus.raft import Raft
from respkv.replication.replica.core.base import ReplicaParts
from respkv.replication.replica.log_writer import LogWriter
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.runtime import Peers, Runtime
from respkv.replication.replica.snapshots.saved_states import loading_state


def recovering_replica(
    wal: Wal,
    log_writer: LogWriter,
    runtime: Runtime,
    peers: Peers,
    partition: int,
    node_id: int,
    voters: list[int],
    databases: int,
    is_child: bool = False,
) -> Steps[Replica]:
    """Open the partition's saved state in steps, and return its replica.

    The replica reads the entries after the snapshot from disk once they are known to be committed.
    `voters` are the partition's initial voters. If the saved state is missing or corrupt, the
    replica is marked as damaged, and its `SnapshotManager` recovers it or stops the node. The child
    of a split may have none yet, and waits for its parent to replay the split.
    """
    found = wal.recovered.get(partition) or RecoveredPartition(partition)
    index, term = found.snapshot_index, found.snapshot_term
    inherits = is_child and index == INHERITED_INDEX
    state = SnapshotName(snapshot_name(partition, 0 if inherits else index, term))
    backing = runtime.storage.new_backing(partition)
    assert backing.store is not None
    file_set, damage = backing.store.file_set, None
    try:
        _finish_publishing(file_set.volume, state)
        _prepare_loading(file_set, state)
        keyspace = yield from loading_state(backing, state, databases)
    except (LogDamaged, OSError) as error:
        damage = damage_in(error, file_set.volume.directory)
        backing.close()
        keyspace = Keyspace(databases, backing.another())
        _keep_damaged(file_set, state)
    else:  # a crash may have prevented or undone their removal
        volume = file_set.volume
        for older in snapshots(volume.fs, volume.directory, partition):
            if older.index < index:
                volume.fs.remove(volume.path(older.name))
        _remove_unused(file_set, state)  # the replay needs the space
    raft = Raft(
        node_id,
        voters,
        found.term,
        found.vote,
        found.snapshot_index,
        found.snapshot_term,
        found.outline,
        runtime.rng,
        _configuration(found),
        on_disk=True,
    )
    raft.advance_log_time(keyspace.now_ms)
    replica = Replica(
        ReplicaParts(partition, raft, keyspace, (index, term), log_writer, runtime, peers)
    )
    replica.is_child, replica.initial_databases = is_child, databases
    if inherits:
        replica.state.mark_lost()
    if damage is not None:
        replica.mark_damaged(damage)
    return replica


def _keep_damaged(file_set: FileSet, state: SnapshotName) -> None:
    """Hold all files until the state is replaced: a damaged manifest does not tell its own."""
    names = original_names(file_set.volume.fs, file_set.volume.directory)
    own = [name for name in names if owner_of(name) == file_set.owner]
    # A state that is only a snapshot file must not pass for a checkpoint.
    if state.checkpoint in names or (state.index and state.name not in names):
        file_set.add_manifest(state.checkpoint, own)
    for other in checkpoints(file_set.volume.fs, file_set.volume.directory, state.partition):
        file_set.add_manifest(other.checkpoint, own)
    file_set.find_obsolete()


def _finish_publishing(volume: Volume, state: SnapshotName) -> None:
    """Make a lone mirror the manifest, if a crash may have come between their two renames.

    The log refers to a checkpoint that early only if a snapshot file has the same state. The
    scrubber writes a new mirror.
    """
    names = volume.fs.names(volume.directory)
    manifest, mirror = copies_of(state.checkpoint)
    if state.name in names and mirror in names and manifest not in names:
        volume.fs.rename(volume.path(mirror), volume.path(manifest))
        volume.fs.sync_directory(volume.directory)


def _prepare_loading(file_set: FileSet, state: SnapshotName) -> None:
    """Hold the files of the state's checkpoint, or else make room to load its snapshot file."""
    volume = file_set.volume
    names = original_names(volume.fs, volume.directory)
    if state.checkpoint in names:
        file_set.add_manifest(state.checkpoint, read_manifest(volume, state.checkpoint).files())
    elif state.index and state.name not in names:
        why = f"the log starts after {state.checkpoint} or {state.name}, which is missing"
        raise Unreadable(volume.directory, 0, why)
    else:  # loading may need the space of an interrupted attempt
        _remove_unused(file_set, state)


def _remove_unused(file_set: FileSet, state: SnapshotName) -> None:
    """Remove all checkpoints but that of `state`, and the files that nothing holds."""
    for other in checkpoints(file_set.volume.fs, file_set.volume.directory, state.partition):
        if other.name != state.name:
            file_set.remove_manifest(other.checkpoint)
    file_set.find_obsolete()
    complete(file_set.deleting())


def _configuration(found: RecoveredPartition) -> Configuration | None:
    """Return the configuration as of the snapshot, or None if it is still the initial one."""
    known = [payload for index, payload in found.configurations if index <= found.snapshot_index]
    return decode_configuration(known[-1]) if known else None
