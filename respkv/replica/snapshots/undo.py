"""Undoes a script that has reached a limit, by rebuilding the keyspace without its writes.

The log ends before the script's batch, so the saved state and the log give the keyspace from before
that batch. The replica counts as running the script meanwhile: it keeps its leadership, its applied
index and the replies of the wave's earlier batches, and clients only wait.
"""

from collections.abc import Iterator
from typing import Final

from respkv.clock import TimeSlice
from respkv.entry import Entry
from respkv.errors import InvariantViolation
from respkv.keyspace.cache.backing import Backing
from respkv.keyspace.keyspace import Keyspace
from respkv.log.snapshot import SnapshotName
from respkv.replica.execution.replay import EntryReplay
from respkv.replica.replica import Replica
from respkv.replica.snapshots.saved_states import loading_state
from respkv.steps import Steps

FREED_PER_STEP: Final = 1_000
SLICE_MS: Final = 5


def rebuilding_to_end(replica: Replica, state: SnapshotName, backing: Backing) -> Steps[Keyspace]:
    """Return a new keyspace with a saved state and all later entries, committed or not.

    Raises:
        LogDamaged, OSError: a file cannot be read.
    """
    yield from _freeing_dropped(replica.keyspace)  # two indexes may not fit into the memory limit
    keyspace = yield from loading_state(backing, state, replica.initial_databases)
    keyspace.node = replica.keyspace.node  # a split in progress needs the files of its child
    time_slice = TimeSlice(replica.runtime, SLICE_MS)
    for entry in _entries_after(replica, state.index):
        is_void = entry.index in replica.raft.skips.voids
        replay = EntryReplay(
            keyspace, entry.without_payload() if is_void else entry, None, None, time_slice
        )
        is_finished = False
        while not is_finished:
            time_slice.begin()
            is_finished = replay.run()
            yield from _freeing_dropped(keyspace)
            yield 0
        child, keyspace.split_off = keyspace.split_off, None
        if child is not None:  # the first run of this entry has started it
            child.drop_data()
            yield from _freeing_dropped(child)
    return keyspace


def _freeing_dropped(keyspace: Keyspace) -> Steps[None]:
    while keyspace.free_some(FREED_PER_STEP):
        yield 0


def _entries_after(replica: Replica, index: int) -> Iterator[Entry]:
    log = replica.raft.log
    while index < log.last_index:
        if index < log.evicted_index:
            entries = replica.log_writer.wal.read(replica.partition, index + 1, log.evicted_index)
        else:
            entries = [log.at(index + 1)]
        if not entries:
            raise InvariantViolation(f"entry {index + 1} is needed, but a snapshot has replaced it")
        index += len(entries)
        yield from entries
