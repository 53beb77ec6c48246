"""WAL crash recovery: replays the segments, and distinguishes a torn tail from damage.

The numbered rules are those of `DESIGN.md` in this folder.
"""

from respkv.base.groups import group_name
from respkv.base.steps import Steps, finish
from respkv.data.log.damage import LogDamaged
from respkv.data.log.durable_end import read_durable_end
from respkv.data.log.files import FileSystem, join
from respkv.data.log.partition import RecoveredPartition, replay
from respkv.data.log.records import Batch, Dropped, LoggedEntry, SnapshotMark
from respkv.data.log.segment import (
    Segment,
    SegmentFile,
    scan_segment,
    segment_name,
    segment_names,
    segment_number,
)


class Recovery:
    """The result of recovery: the segments in order, the partitions' state and the last LSN.

    The fields are complete once `steps` is exhausted; `recover` runs all steps without yielding.
    """

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self.partitions: dict[int, RecoveredPartition] = {}
        self.last_lsn = 0
        self.durable_lsn = 0  # the highest LSN that any valid header or batch declares durable
        self.segments: list[Segment] = []  # without their batches, which may be large
        self.unused: list[str] = []  # recycled, or created and never used
        self.torn: Segment | None = None  # the segment that may contain remnants of torn batches
        self._last_indexes: dict[int, int] = {}  # of the last entry replayed, by partition
        self._fs = fs
        self._directory = directory
        self._cut: tuple[str, int] | None = None  # file and offset where the valid batches end

    def steps(self) -> Steps[None]:
        """Read and replay the segments, one per step.

        Raises:
            LogDamaged: durable data is missing or corrupt (rules 4 and 11).
            LogUnreadable: the disk has failed to read a file.
        """
        end_lsn, end_segment = read_durable_end(self._fs, self._directory)
        for name in self._newest_run(segment_names(self._fs, self._directory)):
            yield self._replay_segment(name)
        self._verify()
        self._verify_end(end_lsn, end_segment)

    def _newest_run(self, names: list[str]) -> list[str]:
        """Return the newest run of consecutively numbered segments; older ones are unused.

        Several segments are recycled with one directory sync, and a power loss may undo only some
        of their renames. If a segment before the gap was still needed, the first checkpoint after
        the gap reveals it (rule 7).
        """
        first = len(names) - 1
        while first > 0 and segment_number(names[first - 1]) == segment_number(names[first]) - 1:
            first -= 1
        first = max(first, 0)
        self.unused = names[:first]
        return names[first:]

    def _replay_segment(self, name: str) -> int:
        """Read the next segment, replay its batches, and return its size."""
        segment, batches = scan_segment(self._fs, self._directory, name)
        path = join(self._directory, name)
        if segment.stray_lsn > self.last_lsn:
            raise LogDamaged(path, 0, f"batch {segment.stray_lsn} has no segment header")
        if segment.salt:
            self.durable_lsn = max(self.durable_lsn, segment.first_lsn - 1)
        file = SegmentFile(self._fs, path, segment.salt)
        has_batches = is_used = False
        for batch in batches:
            if not has_batches:
                has_batches = True
                is_used = self._cut is None and self._continues(segment)
            self.durable_lsn = max(self.durable_lsn, batch.durable_lsn)
            if is_used:
                self._replay(segment, batch, file)
        for batch in segment.later:
            self.durable_lsn = max(self.durable_lsn, batch.durable_lsn)
        if is_used:
            self.segments.append(segment)
        elif has_batches and segment.first_lsn <= self.last_lsn + 1:
            # No crash leaves this. With a higher LSN, `_verify` names the batch that is missing.
            raise LogDamaged(path, 0, "the segment does not continue the log before it")
        else:
            self.unused.append(name)
        if self._cut is None and (segment.later or not has_batches):
            self._cut = (path, segment.end if segment.salt else 0)
            self.torn = segment if has_batches else None
        segment.later = []
        return segment.size

    def _continues(self, segment: Segment) -> bool:
        if not self.segments or segment.first_lsn == self.last_lsn + 1:
            return True
        # The previous segment has lost its tail: all its batches were durable when this one began.
        last = self.segments[-1]
        self._cut = (join(self._directory, last.name), last.end)
        return False

    def _replay(self, segment: Segment, batch: Batch, file: SegmentFile) -> None:
        try:
            for record in replay(self.partitions, file, batch):
                number = record.partition
                if isinstance(record, LoggedEntry):
                    entry = record.entry
                    partition = self.partitions.get(number)
                    if partition is not None and entry.index == partition.snapshot_index + 1:
                        # Every entry still needed is in this segment or later
                        self._forget(segment, number)
                    elif entry.index <= self._last_indexes.get(number, 0):
                        for earlier in (*self.segments, segment):
                            earlier.note_replaced(number, entry.index)
                    segment.note_entries(number, entry.index)
                    self._last_indexes[number] = entry.index
                elif isinstance(record, Dropped) or (
                    isinstance(record, SnapshotMark) and record.restarts
                ):
                    self._forget(segment, number)
        except ValueError as error:
            raise LogDamaged(file.path, batch.offset, f"batch {batch.lsn}: {error}") from error
        self.last_lsn = batch.lsn

    def _forget(self, segment: Segment, partition: int) -> None:
        for earlier in (*self.segments, segment):
            earlier.forget(partition)

    def _verify(self) -> None:
        if self.durable_lsn > self.last_lsn:
            path, offset = self._cut or (self._directory, 0)
            raise LogDamaged(
                path,
                offset,
                f"batch {self.last_lsn + 1} is missing or corrupt, but later records show that "
                f"batches up to {self.durable_lsn} were durable",
            )
        for number, partition in self.partitions.items():
            if partition.lacks_entries:
                raise LogDamaged(
                    join(self._directory, self.segments[0].name),
                    0,
                    f"{group_name(number)} has no entries before {partition.base_index + 1}",
                )

    def _verify_end(self, lsn: int, segment: int) -> None:
        """Check that the log reaches its recorded end; without any file, see `refuse_missing_log`."""
        if lsn <= self.last_lsn or not (self.segments or self._cut):
            return
        why = (
            f"the log ends with batch {self.last_lsn}, but batches up to {lsn} were durable. "
            "Either they are lost, or this directory was copied while its server was running"
        )
        if self._cut is not None:
            raise LogDamaged(self._cut[0], self._cut[1], why)
        last = self.segments[-1]
        if segment > last.number:
            path = join(self._directory, segment_name(segment))
            raise LogDamaged(path, 0, f"the file is missing: {why}")
        raise LogDamaged(join(self._directory, last.name), last.end, why)


def recover(fs: FileSystem, directory: str) -> Recovery:
    """Recover the log in a directory without yielding.

    Raises:
        LogDamaged: durable data is missing or corrupt.
    """
    recovery = Recovery(fs, directory)
    finish(recovery.steps())
    return recovery
