"""Reads the entries that a replica has applied, from Raft's cache or from the WAL."""

from contextlib import closing

from respkv.entry import NOOP, Entry
from respkv.keyspace.snapshots.chunk_format import read_header
from respkv.log.entry_index import READ_ENTRIES_MAX
from respkv.log.files import FileSystem
from respkv.log.snapshot import read_snapshot, snapshots
from respkv.replica.replica import Replica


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


def anchor_at(fs: FileSystem, directory: str, replica: Replica, index: int) -> Entry | None:
    """Return an entry with the term and time of an applied index; None if they are not known.

    Raises:
        LogDamaged: the entry or the snapshot is damaged.
    """
    if index == 0:
        return Entry(0, 0, 0, b"", NOOP)
    for entry in applied_entries(replica, index, index):
        return entry
    for snapshot in snapshots(fs, directory, replica.partition):
        if snapshot.index == index:
            with closing(read_snapshot(fs, directory, snapshot.name)) as chunks:
                time_ms = read_header(next(chunks))[0]
            return Entry(snapshot.term, index, time_ms, b"", NOOP)
    return None
