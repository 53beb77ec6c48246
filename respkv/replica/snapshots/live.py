"""Writes a snapshot of a replica's own keyspace, where memory is too short for a second copy.

The replica applies nothing meanwhile, so writes to its partition wait. It still votes, appends and
sends heartbeats.
"""

from typing import Final

from respkv.log.files import FileSystem
from respkv.log.snapshot import SnapshotWriter
from respkv.replica.log_writer import LogWriter
from respkv.replica.replica import Replica
from respkv.steps import Steps

WAITS_MAX: Final = 1_000  # steps until a batch that has run ahead of the log must be committed


def pausing(replica: Replica) -> Steps[bool]:
    """Stop applying; return whether the keyspace now holds exactly the applied entries.

    Each step yields 0, and only waits. `resume` must follow, whatever the result.
    """
    replica.wants_pause = True
    for _ in range(WAITS_MAX):
        if replica.is_paused:
            break
        yield 0
    return not replica.is_ahead


def resume(replica: Replica, log_writer: LogWriter) -> None:
    """Apply entries again."""
    replica.wants_pause = False
    log_writer.touch(replica)


def writing(replica: Replica, fs: FileSystem, directory: str) -> Steps[bool]:
    """Write a paused replica's snapshot, a chunk each step; return whether it is durable.

    It is not if a leader's snapshot or DEBUG RELOAD replaces the keyspace in between.

    Raises:
        OSError: the file cannot be written.
    """
    keyspace = replica.keyspace
    writer = SnapshotWriter(
        fs, directory, replica.partition, replica.applied_index, replica.applied_term
    )
    try:
        for chunk in keyspace.dump():
            writer.write(chunk)
            yield len(chunk)
            if replica.keyspace is not keyspace:
                return False
        writer.finish()
    finally:
        writer.close()
    return True
