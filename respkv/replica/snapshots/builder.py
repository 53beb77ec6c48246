"""Builds a snapshot in the background, from the previous snapshot and the closed WAL segments.

The builder reads only files, never the server's memory, so it can run as a separate process. It
recomputes the server's state by replay, which also verifies that the log produces that state.
"""

from collections.abc import Generator, Iterator
from typing import Final

from respkv.errors import InvariantViolation
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.snapshots.chunk_format import Digest
from respkv.keyspace.snapshots.dump_digest import DumpDigest
from respkv.keyspace.snapshots.state import (
    dump_state,
    load_state_incrementally,
    state_digest_chunks,
)
from respkv.log.files import FileSystem
from respkv.log.script_mark import ScriptMark
from respkv.log.snapshot import SnapshotWriter, read_snapshot, snapshots
from respkv.replica.apply.replay import apply_entry
from respkv.replica.legacy.script_marks import ScriptMarks
from respkv.replica.snapshots.closed_log import ClosedLog
from respkv.steps import FREED_AT_ONCE, Steps

ENTRIES_PER_STEP: Final = 64
LOADED_BYTES_PER_STEP: Final = 16 << 20
WRITTEN_BYTES_PER_STEP: Final = 64 << 10  # each container is a chunk, and may be much smaller


def load_latest(
    fs: FileSystem, directory: str, partition: int, index: int, databases: int
) -> Steps[tuple[Keyspace, int, int]]:
    """Load the newest snapshot at or before `index`; return keyspace, index and term."""
    usable = [found for found in snapshots(fs, directory, partition) if found.index <= index]
    if not usable:
        return Keyspace(databases), 0, 0
    newest = usable[-1]
    keyspace = yield from load_state_incrementally(read_snapshot(fs, directory, newest.name))
    return keyspace, newest.index, newest.term


class SnapshotBuilder:
    """Builds the snapshots of `partitions` from the same closed segments, one at a time.

    `mark` records which script is running. A `paranoid` builder, which the simulator uses, writes
    each chunk separately, and verifies the digest with a second walk over the keys.
    """

    def __init__(
        self,
        fs: FileSystem,
        directory: str,
        segments: list[str],
        partitions: list[int],
        databases: int,
        mark: ScriptMark | None = None,
        paranoid: bool = False,
    ) -> None:
        self.is_replaying = False  # the next step reads or applies the log
        self._fs = fs
        self._directory = directory
        self._log = ClosedLog(fs, directory, segments, partitions)
        self._databases = databases
        self._mark = mark
        self._paranoid = paranoid
        # Kept until the next build, so that a process can exit without freeing each key
        self._keyspace: Keyspace | None = None

    def build(self, partition: int, index: int, term: int) -> Generator[None, None, bytes]:
        """Write the snapshot as of entry (index, term), yielding between slices of work.

        The generator returns the digest of that state, which equals the server's at that entry.

        Raises:
            LogDamaged: the previous snapshot or a segment is damaged.
            InvariantViolation: the segments do not lead to (index, term).
        """
        self._keyspace, self.is_replaying = None, False
        keyspace, at, last_term = yield from self._loading(partition, index)
        self._keyspace, self.is_replaying = keyspace, True
        yield
        if at < index:
            yield from self._log.scanning()
            marks = None if self._mark is None else ScriptMarks(partition, self._mark)
            for entry in self._log.entries(partition, at, index):
                apply_entry(keyspace, entry, marks)
                while keyspace.free_some(FREED_AT_ONCE):  # or lazily freed data would accumulate
                    pass
                at, last_term = entry.index, entry.term
                if at % ENTRIES_PER_STEP == 0:
                    yield
        if (at, last_term) != (index, term):
            raise InvariantViolation(
                f"the closed segments end at {last_term}.{at}, not {term}.{index}"
            )
        self.is_replaying = False
        writer = SnapshotWriter(self._fs, self._directory, partition, index, term)
        digest = yield from self._writing(keyspace, writer)
        if self._paranoid:
            yield from _verifying(keyspace, digest)
        writer.finish()
        return digest

    def _loading(
        self, partition: int, index: int
    ) -> Generator[None, None, tuple[Keyspace, int, int]]:
        steps = load_latest(self._fs, self._directory, partition, index, self._databases)
        size = 0
        while True:
            try:
                size += next(steps)
            except StopIteration as end:
                loaded: tuple[Keyspace, int, int] = end.value
                return loaded
            if size >= LOADED_BYTES_PER_STEP:
                size = 0
                yield

    def _writing(self, keyspace: Keyspace, writer: SnapshotWriter) -> Generator[None, None, bytes]:
        """Write the keyspace's chunks, and return its digest."""
        digest = DumpDigest(keyspace)
        chunks: list[bytes] = []
        size = 0
        for chunk in dump_state(keyspace):
            digest.add(chunk)
            chunks.append(chunk)
            size += len(chunk)
            if size >= WRITTEN_BYTES_PER_STEP or self._paranoid:
                writer.write(*chunks)
                chunks, size = [], 0
                yield
        if chunks:
            writer.write(*chunks)
        return digest.value()


def _verifying(keyspace: Keyspace, found: bytes) -> Iterator[None]:
    digest = Digest()
    for chunk in state_digest_chunks(keyspace):
        digest.add(chunk)
        yield
    if digest.value() != found:
        raise InvariantViolation("the digest of the dump differs from that of the keyspace")
