"""Reads a checkpoint to compute its digest, or to write it as a snapshot file.

This uses only files, so it can run in a child process. It verifies every record on the way.
"""

from contextlib import closing
from typing import Final

from respkv.base.steps import Work
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.snapshots.checkpoints import opening_checkpoint
from respkv.data.keyspace.snapshots.chunk_format import Digest
from respkv.data.keyspace.snapshots.state import dump_state, state_digest_chunks
from respkv.data.log.snapshot import SnapshotName, snapshot_head
from respkv.data.storage.chunk_files import writing_file
from respkv.data.storage.volume import FileSet

# How a child process reports a damaged checkpoint: its exit status, and in place of the digest.
DAMAGED_STATUS: Final = 3
DAMAGED: Final = "damaged"
WRITTEN: Final = "written"  # in place of a digest that nobody needs


def exporting(file_set: FileSet, state: SnapshotName, target: str) -> Work[str]:
    """Return the digest of a checkpoint, or write its snapshot to `target` and return `WRITTEN`.

    Raises:
        LogDamaged, RecordDamaged: the checkpoint is damaged.
        OSError: the file cannot be written.
    """
    with closing(Backing(file_set)) as backing:
        keyspace = yield from opening_checkpoint(backing, state.checkpoint)
        if target:
            chunks = dump_state(keyspace)
            yield from writing_file(file_set.volume, target, chunks, snapshot_head(state))
            return WRITTEN
        digest = Digest()
        for chunk in state_digest_chunks(keyspace):
            digest.add(chunk)
            yield len(chunk)
        return digest.value().hex()
