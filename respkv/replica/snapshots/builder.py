"""Builds a snapshot in the background, from the previous snapshot and the closed WAL segments.

The builder reads only files, never the server's memory, so it can run as a separate process. It
recomputes the server's state by replay, which also verifies that the log produces that state.
"""

from collections.abc import Generator
from typing import Final

from respkv.errors import InvariantViolation
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.snapshot_format import Digest
from respkv.log.files import FileSystem
from respkv.log.script_mark import ScriptMark
from respkv.log.segment import read_entries
from respkv.log.snapshot import SnapshotWriter, read_snapshot, snapshots
from respkv.replica.apply.replay import apply_entry
from respkv.replica.legacy.script_marks import ScriptMarks
from respkv.steps import FREED_AT_ONCE, Steps, finish

ENTRIES_PER_STEP: Final = 64


def load_latest(
    fs: FileSystem, directory: str, partition: int, index: int, databases: int
) -> Steps[tuple[Keyspace, int, int]]:
    """Load the newest snapshot at or before `index`; return keyspace, index and term."""
    usable = [found for found in snapshots(fs, directory, partition) if found.index <= index]
    if not usable:
        return Keyspace(databases), 0, 0
    newest = usable[-1]
    keyspace = yield from Keyspace.load_incrementally(read_snapshot(fs, directory, newest.name))
    return keyspace, newest.index, newest.term


def build_snapshot(
    fs: FileSystem,
    directory: str,
    segments: list[str],
    partition: int,
    index: int,
    term: int,
    databases: int,
    mark: ScriptMark | None = None,
) -> Generator[None, None, bytes]:
    """Write the snapshot as of entry (index, term), yielding between slices of work.

    The generator returns the digest of that state, which equals the server's digest at that entry.
    `mark` records which script is running.

    Raises:
        LogDamaged: the previous snapshot or a segment is damaged.
        InvariantViolation: the segments do not lead to (index, term).
    """
    latest = load_latest(fs, directory, partition, index, databases)
    keyspace, at, last_term = finish(latest)
    yield
    marks = None if mark is None else ScriptMarks(partition, mark)
    for entry in read_entries(fs, directory, segments, partition, at, index):
        apply_entry(keyspace, entry, marks)
        while keyspace.free_some(FREED_AT_ONCE):  # otherwise lazily freed data would accumulate
            pass
        at, last_term = entry.index, entry.term
        if at % ENTRIES_PER_STEP == 0:
            yield
    if (at, last_term) != (index, term):
        raise InvariantViolation(f"the closed segments end at {last_term}.{at}, not {term}.{index}")
    writer = SnapshotWriter(fs, directory, partition, index, term)
    for chunk in keyspace.dump():
        writer.write(chunk)
        yield
    digest = Digest()
    for chunk in keyspace.digest_chunks():
        digest.add(chunk)
        yield
    writer.finish()
    return digest.value()
