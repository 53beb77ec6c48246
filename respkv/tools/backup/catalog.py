"""`respkv backup list` and `verify`: the time ranges that a backup restores, and its integrity."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from zlib import crc32

from respkv.base.entry import Entry
from respkv.data.log.entry_block import unpack_block
from respkv.tools.backup.errors import BackupError, Damaged
from respkv.tools.backup.generation import (
    Head,
    check_objects_exist,
    find_generations,
    find_objects,
    folder_name,
    read_head,
    require_generations,
)
from respkv.tools.backup.log_range import position_of
from respkv.tools.backup.merging import LogReader
from respkv.tools.backup.objects import read_object, read_objects
from respkv.tools.backup.progress import progress_bar
from respkv.tools.backup.store.interface import Store


@dataclass
class Catalog:
    """The readable heads of a backup, oldest first, and what is wrong with the others."""

    heads: list[Head] = field(default_factory=list)
    damaged: dict[int, Damaged] = field(default_factory=dict)  # by generation

    def only(self, number: int) -> Catalog:
        """Return the catalog of one generation.

        Raises:
            BackupError: there is no such generation, or its head is damaged.
        """
        heads = [head for head in self.heads if head.number == number]
        if not heads:
            raise self.damaged.get(number) or BackupError(
                f"there is no generation {number}; see respkv backup list"
            )
        return Catalog(heads)

    def ranges(self) -> list[tuple[int, int]]:
        """Return the restorable Unix time ranges, with overlapping generations merged."""
        merged: list[tuple[int, int]] = []
        for start_ms, end_ms in sorted([(head.start_ms, head.end_ms) for head in self.heads]):
            if merged and start_ms <= merged[-1][1]:
                merged[-1] = merged[-1][0], max(end_ms, merged[-1][1])
            else:
                merged.append((start_ms, end_ms))
        return merged

    def gaps(self) -> Iterator[tuple[int, int, str]]:
        """Yield the time between two ranges, and its cause."""
        ranges = self.ranges()
        for (_, after_ms), (before_ms, _) in pairwise(ranges):
            cause = next(head.gap for head in self.heads if head.start_ms == before_ms)
            yield after_ms, before_ms, cause or "respkv backup follow was not storing the log"


def read_catalog(store: Store) -> Catalog:
    """Read all heads.

    Raises:
        BackupError: the store fails, holds no backup, or holds one of a newer format.
    """
    catalog, numbers = Catalog(), require_generations(store)
    for number in range(numbers[0], numbers[-1] + 1):
        try:
            catalog.heads.append(read_head(store, number))
        except Damaged as damage:
            if number >= require_generations(store)[0]:  # otherwise it was pruned meanwhile
                catalog.damaged[number] = damage
    return catalog


def check_snapshots(store: Store, head: Head, progressed: Callable[[int], object]) -> None:
    """Read all snapshots of a generation. `progressed` gets the size of each chunk.

    Raises:
        Damaged: a part is damaged, or is intact but belongs to another snapshot.
    """
    names = [(at, name) for at in range(len(head.ranges)) for name in head.snapshot_names(at)]
    crcs = [0] * len(head.ranges)
    objects = read_objects(store, [name for _, name in names])
    for (partition, _), chunks in zip(names, objects, strict=True):
        for chunk in chunks:
            crcs[partition] = crc32(chunk, crcs[partition])
            progressed(len(chunk))
    for partition, crc in enumerate(head.snapshot_crcs):
        if crcs[partition] != crc:
            raise Damaged(
                f"{store.url}/{folder_name(head.number)}",
                f"mixes objects of different backups: the snapshot of partition {partition} is "
                "not the one that its head describes",
            )


class ContinuityCheck:
    """Checks that a generation's blocks continue its snapshots and each other."""

    def __init__(self, store: Store, head: Head) -> None:
        self._location = f"{store.url}/{folder_name(head.number)}"
        self._head = head
        self._positions = [each.base for each in head.ranges]

    def add(self, block: bytes) -> tuple[int, list[Entry]]:
        """Return the partition and the entries of the next block.

        Raises:
            Damaged: it belongs to another history.
        """
        partition, entries = unpack_block(block)
        if position_of(entries[0]) != self._positions[partition]:
            raise self._damage(partition)
        self._positions[partition] = position_of(entries[-1])
        return partition, entries[1:]

    def finish(self) -> None:
        """Raise `Damaged` unless each partition has reached the position in the head."""
        for partition, log_range in enumerate(self._head.ranges):
            if self._positions[partition] != log_range.last:
                raise self._damage(partition)

    def _damage(self, partition: int) -> Damaged:
        return Damaged(
            self._location,
            f"mixes objects of different backups: the log of partition {partition} breaks off "
            f"after entry {self._positions[partition].entry}",
        )


def find_missing(store: Store, catalog: Catalog) -> list[str]:
    """Return a line for each generation with an unreadable head or a missing object."""
    problems = list(map(str, catalog.damaged.values()))
    for head in catalog.heads:
        try:
            check_objects_exist(store, head)
        except Damaged as damage:
            if head.number in find_generations(store)[0]:  # otherwise it was pruned meanwhile
                problems.append(str(damage))
    return problems


def verify(store: Store, catalog: Catalog) -> tuple[int, list[str]]:
    """Read every object of every generation; return their number, and a line for each problem."""
    count, problems = len(catalog.heads), list(map(str, catalog.damaged.values()))
    total = sum([head.total_bytes for head in catalog.heads])
    with progress_bar("verifying", total, "B") as bar:
        for head in catalog.heads:
            count += len(head.object_names(find_objects(store, head)))
            try:
                check_snapshots(store, head, bar.update)
                check = ContinuityCheck(store, head)
                for _, blocks in LogReader(store, head).read():
                    for block in blocks:
                        check.add(block)
                        bar.update(len(block))
                check.finish()
            except Damaged as damage:
                if head.number in find_generations(store)[0]:  # otherwise it was pruned meanwhile
                    problems += _damaged_objects(store, head) or [str(damage)]
    return count, problems


def _damaged_objects(store: Store, head: Head) -> list[str]:
    problems = {}
    for name in head.object_names(find_objects(store, head)):
        try:
            read_object(store, name)
        except Damaged as damage:
            problems[name] = str(damage)
    needed = head.object_names(find_objects(store, head))  # some may be merged by now
    return [problems[name] for name in needed if name in problems]
