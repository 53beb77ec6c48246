"""Writes a snapshot from a replica's live keyspace, when memory is too low for a second copy.

The replica applies nothing in the meantime, so writes to its partition wait. It still votes,
appends and sends heartbeats.
"""

from typing import Final

from respkv.keyspace.snapshots.state import dump_state
from respkv.log.files import FileSystem
from respkv.log.snapshot import SnapshotWriter
from respkv.replica.log_writer import LogWriter
from respkv.replica.replica import Replica
from respkv.steps import Steps

WAITS_MAX: Final = 1_000  # steps to wait for a speculatively executed batch to commit


def pausing(replica: Replica) -> Steps[bool]:
    """Pause applying; return whether the keyspace now reflects exactly the applied entries.

    Each step only waits, and yields 0. The caller must call `resume`, whatever the result.
    """
    replica.wants_pause = True
    for _ in range(WAITS_MAX):
        if replica.is_paused:
            break
        yield 0
    return not replica.is_ahead


def resume(replica: Replica, log_writer: LogWriter) -> None:
    """Resume applying entries."""
    replica.wants_pause = False
    log_writer.touch(replica)


def writing(replica: Replica, fs: FileSystem, directory: str) -> Steps[bool]:
    """Write a paused replica's snapshot, one chunk per step; return whether it is durable.

    The snapshot is abandoned if a leader's snapshot or DEBUG RELOAD replaces the keyspace.

    Raises:
        OSError: the file cannot be written.
    """
    keyspace = replica.keyspace
    writer = SnapshotWriter(
        fs, directory, replica.partition, replica.applied_index, replica.applied_term
    )
    try:
        for chunk in dump_state(keyspace):
            writer.write(chunk)
            yield len(chunk)
            if replica.keyspace is not keyspace:
                return False
        writer.finish()
    finally:
        writer.close()
    return True
