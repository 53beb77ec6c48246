"""Reads a checkpoint to compute its digest, and to write it as a snapshot file.

This uses only files, so it can run in a child process. It verifies every record on the way.
"""

from collections.abc import Iterator
from contextlib import closing
from typing import Final

from respkv.keyspace.cache.backing import Backing
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.snapshots.checkpoints import opening_checkpoint
from respkv.keyspace.snapshots.dump_digest import DumpDigest
from respkv.keyspace.snapshots.state import dump_state
from respkv.log.snapshot import SnapshotName, snapshot_head
from respkv.steps import Work
from respkv.storage.chunk_files import writing_file
from respkv.storage.volume import FileSet

# How a child process reports a damaged checkpoint: its exit status, and in place of the digest.
DAMAGED_STATUS: Final = 3
DAMAGED: Final = "damaged"


def exporting(file_set: FileSet, state: SnapshotName, target: str) -> Work[str]:
    """Return the digest of a checkpoint. Write its snapshot to the file `target`, if one is named.

    Raises:
        LogDamaged, RecordDamaged: the checkpoint is damaged.
        OSError: the file cannot be written.
    """
    with closing(Backing(file_set)) as backing:
        keyspace = yield from opening_checkpoint(backing, state.checkpoint)
        digest = DumpDigest(keyspace)
        chunks = _digested(keyspace, digest)
        if target:
            yield from writing_file(file_set.volume, target, chunks, snapshot_head(state))
        else:
            yield from map(len, chunks)
        return digest.value().hex()


def _digested(keyspace: Keyspace, digest: DumpDigest) -> Iterator[bytes]:
    for chunk in dump_state(keyspace):
        digest.add(chunk)
        yield chunk
