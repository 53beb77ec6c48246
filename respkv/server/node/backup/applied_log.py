"""Reads the entries that a replica has applied, from Raft's cache or from the WAL."""

from contextlib import closing
from itertools import islice

from respkv.base.entry import NOOP, Entry
from respkv.data.keyspace.snapshots.chunk_format import read_clock_offset, read_header
from respkv.data.log.entry_index import READ_ENTRIES_MAX
from respkv.data.log.snapshot import (
    INHERITED_INDEX,
    SnapshotName,
    checkpoints,
    original_names,
    read_snapshot,
    snapshots,
)
from respkv.data.storage.manifest import owner_chunks
from respkv.data.storage.volume import Volume
from respkv.replication.replica.replica import Replica


def applied_entries(replica: Replica, first: int, last: int) -> list[Entry]:
    """Return some of the applied entries first..last; none if a snapshot has replaced the first.

    An entry that the replica skipped as a poison entry comes without its payload.

    Raises:
        LogDamaged: the entries have changed on disk since they were written.
    """
    log, last = replica.raft.log, min(last, replica.applied_index)
    # Until an installed snapshot is recorded, the WAL may hold entries that never committed.
    if first > last or replica.awaits_record:
        return []
    if first > log.evicted_index:
        entries = log.slice(first, min(last, first + READ_ENTRIES_MAX - 1))
    else:
        wal = replica.log_writer.wal
        entries = wal.read(replica.partition, first, min(last, log.evicted_index))
    skipped = replica.poison.skipped
    if not skipped:
        return entries
    return [entry.without_payload() if entry.index in skipped else entry for entry in entries]


def anchor_at(replica: Replica, index: int) -> Entry | None:
    """Return an entry with the term and time of an applied index; None if they are not known.

    Raises:
        LogDamaged: the entry or the saved state is damaged.
    """
    if index == 0:
        return Entry(0, 0, 0, b"", NOOP)
    if replica.is_child and index == INHERITED_INDEX:
        return Entry(1, index, 0, b"", NOOP)  # only the parent's log has the time
    for entry in applied_entries(replica, index, index):
        return entry
    volume = replica.store.volume
    for find in (checkpoints, snapshots):
        for state in find(volume.fs, volume.directory, replica.partition):
            if state.index == index:
                return Entry(state.term, index, clock_of(volume, state)[0], b"", NOOP)
    return None


def clock_of(volume: Volume, state: SnapshotName) -> tuple[int, int]:
    """Return a saved state's log time, and the offset of Unix time from it, in milliseconds.

    Raises:
        LogDamaged: the state is damaged.
    """
    if state.checkpoint in original_names(volume.fs, volume.directory):
        chunks, offset_at = owner_chunks(volume, state.checkpoint), 2
    else:
        chunks, offset_at = read_snapshot(volume.fs, volume.directory, state.name), 1
    with closing(chunks):
        header, *others = islice(chunks, offset_at + 1)
    has_offset = others and others[-1][:1] == b"O"
    return read_header(header)[0], read_clock_offset(others[-1]) if has_offset else 0
