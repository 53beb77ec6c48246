"""Reads histories from a backup.

A log object interleaves all partitions, and a restore replays one at a time. So the log is downloaded
once, into a temporary file, and every checksum is verified before anything is restored.
"""

import tempfile
from array import array
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import chain

from respkv.base.entry import Entry
from respkv.base.semantics import SEMANTICS
from respkv.base.steps import Steps
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import load_state_incrementally
from respkv.data.log.entry_block import unpack_block
from respkv.tools.backup.catalog import Catalog, ContinuityCheck, check_snapshots
from respkv.tools.backup.errors import BackupError, Damaged, OutOfRange
from respkv.tools.backup.generation import Head, folder_name
from respkv.tools.backup.history.cut import (
    Cut,
    cut_at,
    cut_at_end,
    cut_before,
    outside,
    unknown_write,
)
from respkv.tools.backup.history.flushes import FAN_OUT_MS
from respkv.tools.backup.history.source import History, PartitionHistory
from respkv.tools.backup.history.writes import WriteId
from respkv.tools.backup.merging import LogReader
from respkv.tools.backup.objects import NewerFormat, read_objects
from respkv.tools.backup.progress import progress_bar
from respkv.tools.backup.scratch import scratch_directory
from respkv.tools.backup.store.interface import Store
from respkv.tools.backup.times import format_time


class Spool:
    """Entry blocks in an anonymous temporary file, indexed by partition."""

    def __init__(self, partitions: int) -> None:
        self._file = tempfile.TemporaryFile(buffering=0, dir=scratch_directory())  # noqa: SIM115
        self._size = 0
        self._extents = [array("Q") for _ in range(partitions)]  # offset, size, offset, ...

    def add(self, partition: int, block: bytes) -> None:
        """Append a block."""
        try:
            self._file.seek(self._size)
            rest = memoryview(block)
            while rest:
                rest = rest[self._file.write(rest) :]
        except OSError as error:
            raise BackupError(
                f"cannot write the log to a temporary file in {scratch_directory()}: "
                f"{error.strerror}; set TMPDIR to a directory with more space"
            ) from None
        self._extents[partition].extend((self._size, len(block)))
        self._size += len(block)

    def entries(self, partition: int) -> Iterator[Entry]:
        """Yield a partition's entries."""
        extents = self._extents[partition]
        for offset, size in zip(extents[::2], extents[1::2], strict=True):
            self._file.seek(offset)
            yield from unpack_block(self._file.read(size))[1][1:]

    def close(self) -> None:
        """Delete the file."""
        self._file.close()


def earliest_since_ms(head: Head) -> int:
    """Return the first Unix time from which a generation has all writes, and the state before."""
    return head.start_ms + 1 if any([each.exact_from_ms for each in head.ranges]) else 0


class StoredHistories:
    """Loads histories from the generations of a backup. They are valid until `resources` closes."""

    def __init__(self, store: Store, catalog: Catalog, resources: ExitStack) -> None:
        self._store = store
        self._catalog = catalog
        self._resources = resources

    def latest(self, has_every_write: bool) -> tuple[History, Cut]:
        """Return the last moment that all partitions have reached, or else all stored writes."""
        self._refuse_damage_after(self._catalog.heads[-1].number if self._catalog.heads else 0)
        head = self._catalog.heads[-1]
        history = self._load(head, None, None)
        if has_every_write:
            return history, cut_at_end(history)
        if head.later_writes_ms is not None:
            history.warnings.append(
                f"Some partitions have writes until {format_time(head.later_writes_ms)}, after the "
                "last moment that all have reached; --every-write restores those too."
            )
        return history, cut_at(history, head.end_ms)

    def at(self, time_ms: int) -> tuple[History, Cut]:
        """Return the state at a Unix time, from the generation that was current then.

        A later generation may reach back to that time too, but with the log of a rolled-back node.
        """
        heads = [head for head in self._catalog.heads if head.start_ms <= time_ms <= head.end_ms]
        if not heads:
            self._refuse_damage_after(0)
            raise outside(self._store.url, time_ms, self._catalog.ranges())
        begun = [head for head in heads if head.created_ms <= time_ms]
        history = self._load(begun[-1] if begun else heads[0], time_ms, None)
        return history, cut_at(history, time_ms)

    def since(self, time_ms: int) -> list[History]:
        """Return the newest generation with all writes from a Unix time on, and the later ones."""
        heads = self._catalog.heads
        usable = [head for head in heads if earliest_since_ms(head) <= time_ms]
        self._refuse_damage_after(usable[-1].number if usable else 0)
        if not usable:
            raise OutOfRange(
                f"{self._store.url} lacks the state before {format_time(time_ms)}: the earliest "
                f"time for --since is {format_time(min(map(earliest_since_ms, heads)))}"
            )
        return [self._load(head, None, None) for head in heads[heads.index(usable[-1]) :]]

    def before(self, write_id: WriteId) -> tuple[History, Cut]:
        """Return the state before a write, from the newest generation that holds it."""
        error = unknown_write(self._store.url, write_id)
        heads = [
            head
            for head in self._catalog.heads
            for held in head.ranges[write_id.partition : write_id.partition + 1]
            if held.base.entry < write_id.entry <= held.last.entry
        ]
        if len(heads) > 1:
            self._refuse_ambiguous(write_id, heads[0], heads[-1])
        for head in reversed(heads):
            history = self._load(head, None, write_id)
            try:
                return history, cut_before(history, write_id)
            except OutOfRange as problem:
                error = problem
        self._refuse_damage_after(0)
        raise error

    def _refuse_ambiguous(self, write_id: WriteId, older: Head, newer: Head) -> None:
        """Refuse an ID that names different writes, as it does after a rollback."""
        one, other = self._log_time_of(write_id, older), self._log_time_of(write_id, newer)
        if one is not None and other is not None and one != other:
            raise BackupError(
                f"{write_id} names two writes, because the deployment's log was rolled back: add "
                f"--generation {older.number} for the first, or --generation {newer.number} for the "
                "second"
            )

    def _log_time_of(self, write_id: WriteId, head: Head) -> int | None:
        """Return the time of a write's entry in a generation; None if damage hides it."""
        with suppress(Damaged):
            for _, blocks in LogReader(self._store, head).read():
                for partition, (_, *entries) in map(unpack_block, blocks):
                    if partition == write_id.partition and write_id.entry <= entries[-1].index:
                        return entries[write_id.entry - entries[0].index].time_ms
        return None

    def logs(
        self, since_ms: int | None, until_ms: int | None, are_replayed: bool = False
    ) -> Iterator[History]:
        """Yield the entries of each generation, at least those between two Unix times.

        A generation's entries end at a damaged object, which its history's warnings name. Those
        that `are_replayed` begin at their base.
        """
        for head in self._catalog.heads:
            with closing(Spool(len(head.ranges))) as spool:
                history = self._history(head, spool, head.skew_ms)
                try:
                    first = 1 if since_ms is None else self._first_object_since(head, since_ms)
                    first = 1 if are_replayed and first <= head.log_objects else first
                    for header, blocks in LogReader(self._store, head).read(first):
                        for block in blocks:
                            spool.add(unpack_block(block)[0], block)
                        if until_ms is not None and header.complete_ms > until_ms + FAN_OUT_MS:
                            break
                except Damaged as damage:
                    history.warnings.append(str(damage))
                yield history

    def _first_object_since(self, head: Head, time_ms: int) -> int:
        reader = LogReader(self._store, head)

        def newest_ms(number: int) -> int:
            return next(reader.read(number, number))[0].newest_ms

        return 1 + bisect_left(range(1, head.log_objects + 1), time_ms, key=newest_ms)

    def _refuse_damage_after(self, number: int) -> None:
        for damaged, damage in self._catalog.damaged.items():
            if damaged > number:
                raise BackupError(
                    f"{damage}, so generation {damaged} cannot be used; respkv backup list shows "
                    "the times that --at can restore"
                )

    def _load(self, head: Head, until_ms: int | None, before: WriteId | None) -> History:
        """Verify the snapshots, and spool the log up to a Unix time or a write, or else all."""
        store, location = self._store, f"{self._store.url}/{folder_name(head.number)}"
        if head.semantics > SEMANTICS:
            raise NewerFormat(location, f"commands of semantics {head.semantics}")
        spool = self._resources.enter_context(closing(Spool(len(head.ranges))))
        check, intact_ms, skew_ms = ContinuityCheck(store, head), 0, head.skew_ms
        try:
            with progress_bar("reading", head.total_bytes, "B") as bar:
                check_snapshots(store, head, bar.update)
                for header, blocks in LogReader(store, head).read():
                    for block in blocks:
                        partition, entries = check.add(block)
                        spool.add(partition, block)
                        bar.update(len(block))
                        if before and partition == before.partition and until_ms is None:
                            until_ms = _read_until_ms(head, entries, before)
                    intact_ms = header.complete_ms
                    if until_ms is not None and intact_ms >= until_ms:
                        skew_ms = header.skew_ms
                        break
                else:
                    check.finish()
        except Damaged as damage:
            raise BackupError(f"{damage}; {self._alternative(head, intact_ms)}") from None
        return self._history(head, spool, skew_ms)

    def _alternative(self, head: Head, intact_ms: int) -> str:
        """Return advice on the latest state that can be restored despite damage."""
        earlier = [each.end_ms for each in self._catalog.heads if each.end_ms < head.start_ms]
        if intact_ms or earlier:
            return f"an earlier state can be restored: --at {format_time(intact_ms or earlier[-1])}"
        if head is not self._catalog.heads[0]:
            return f"try the generation before it: --generation {head.number - 1}"
        return "restore this object from a copy of the backup"

    def _history(self, head: Head, spool: Spool, skew_ms: int) -> History:
        def loading(partition: int, backing: Backing) -> Steps[Keyspace]:
            objects = read_objects(self._store, head.snapshot_names(partition))
            return load_state_incrementally(chain.from_iterable(objects), backing)

        partitions = [
            PartitionHistory(
                at,
                log_range,
                partial(loading, at),
                partial(spool.entries, at),
                head.is_inherited(at),
            )
            for at, log_range in enumerate(head.ranges)
        ]
        return History(
            self._store.url, partitions, head.layout, head.databases, head.start_ms,
            head.end_ms, skew_ms, head.has_password,
        )  # fmt: skip


def _read_until_ms(head: Head, entries: list[Entry], before: WriteId) -> int | None:
    """Return how far the log must be read to cut before a write; None if it is not in `entries`."""
    margin_ms = FAN_OUT_MS if len(head.ranges) > 1 else 0
    for entry in entries:
        if entry.index == before.entry:
            return head.ranges[before.partition].to_unix_ms(entry.time_ms) + margin_ms
    return None
