"""A generation: a base and the log after it, which together restore any moment of one time range.

A backup is a sequence of generations, each in a folder of its own and independent of the others.
The format is documented in `respkv/tools/backup/FORMAT.md`.
"""

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from typing import Final, NamedTuple

from respkv.base import file_names
from respkv.data.keyspace.slots import Layout
from respkv.tools.backup.errors import BackupError, Damaged
from respkv.tools.backup.log_range import SPLIT_OFF, LogRange, Position
from respkv.tools.backup.objects import (
    MERGED_VERSION,
    SPLIT_VERSION,
    NewerFormat,
    read_object,
    write_object,
)
from respkv.tools.backup.store.interface import Store

MERGED_OBJECTS: Final = 64  # at most, in a merged one; one a second then leaves 1,350 a day
_NEWEST: Final = "respkv-newest"  # names a generation, in case a listing shows none
_ROUND_MS: Final = 250  # under load, a round also fetches entries that are about this much too new


@dataclass
class Head:
    """Describes a generation. It is the only object that changes, and it is written last.

    Times are Unix milliseconds. The field names are part of the format.
    """

    number: int
    backup_id: str  # the same in all generations of a backup
    deployment_ids: list[str]
    mode: str
    databases: int
    created_ms: int  # when the base was begun
    ranges: list[LogRange]  # by partition
    snapshot_parts: list[int]  # the number of objects of each partition's snapshot
    snapshot_crcs: list[int] = field(default_factory=list)  # of each snapshot's chunks, joined
    semantics: int = 0
    start_ms: int = 0
    end_ms: int = 0
    skew_ms: int = 0  # the most by which the leaders' clocks differed at `end_ms`
    log_objects: int = 0
    base_bytes: int = 0  # `total_bytes` when the base was complete
    total_bytes: int = 0
    gap: str = ""  # why the previous generation could not be continued
    has_password: bool = False  # whether the source asked its clients for one
    initial_partitions: int = 0  # see `Layout`; 0 if no partition has split
    allows_merging: bool = False  # this generation and earlier ones may have merged objects

    @property
    def layout(self) -> Layout:
        """The slots of the partitions in `ranges`."""
        return Layout(self.initial_partitions or len(self.ranges), len(self.ranges))

    def is_inherited(self, partition: int) -> bool:
        """Return whether a partition has no snapshot, because it has split off after the base."""
        return 0 < self.initial_partitions <= partition and self.ranges[partition].base == SPLIT_OFF

    @property
    def later_writes_ms(self) -> int | None:
        """The time of the last stored write, if an unavailable partition has held `end_ms` back."""
        time_ms = max([each.to_unix_ms(each.last.time_ms) for each in self.ranges])
        return time_ms if time_ms > self.end_ms + self.skew_ms + _ROUND_MS else None

    def object_names(self, found: Iterable[str]) -> list[str]:
        """Return the names of the objects that a restore needs, given those that were found."""
        names = [name for at in range(len(self.ranges)) for name in self.snapshot_names(at)]
        spans = log_spans(self.number, merged_spans(found), 1, self.log_objects)
        return names + [span.name for span in spans]

    def snapshot_names(self, partition: int) -> list[str]:
        """Return the names of the objects that hold a partition's snapshot."""
        parts = range(1, self.snapshot_parts[partition] + 1)
        return [snapshot_name(self.number, partition, part) for part in parts]


@dataclass
class LogHeader:
    """The first record of a log object; the other records are entry blocks."""

    complete_ms: int  # with this object, all partitions are complete up to here; 0: not yet known
    newest_ms: int  # the time of the newest entry in this object or an earlier one
    skew_ms: int

    def encode(self) -> bytes:
        """Return the record."""
        return json.dumps(asdict(self)).encode()

    @staticmethod
    def decode(record: bytes) -> LogHeader:
        """Parse the record."""
        return LogHeader(**json.loads(record))


class LogSpan(NamedTuple):
    """A log object, or a merged object that holds those from `first` to `last`."""

    first: int
    last: int
    name: str


def folder_name(number: int) -> str:
    """Return a generation's folder."""
    return f"generation-{number:08d}"


def snapshot_name(number: int, partition: int, part: int) -> str:
    """Return the name of a part of a partition's snapshot; parts are numbered from 1."""
    return f"{folder_name(number)}/snapshot-{partition:04d}-{part:06d}"


def log_name(number: int, sequence: int) -> str:
    """Return the name of a log object; they are numbered from 1."""
    return f"{folder_name(number)}/log-{sequence:010d}"


def merged_name(number: int, first: int, last: int) -> str:
    """Return the name of the object that replaces several log objects."""
    return f"{folder_name(number)}/merged-{first:010d}-{last:010d}"


def merged_spans(names: Iterable[str]) -> list[LogSpan]:
    """Return the merged objects among these names, in order."""
    matches = map(file_names.MERGED_OBJECT.fullmatch, names)
    return sorted([LogSpan(int(match[1]), int(match[2]), match[0]) for match in matches if match])


def log_spans(number: int, merged: list[LogSpan], first: int, last: int) -> list[LogSpan]:
    """Return the objects that hold a part of the log: the merged ones, or else the originals."""

    def originals(start: int, end: int) -> list[LogSpan]:
        return [LogSpan(at, at, log_name(number, at)) for at in range(start, end)]

    spans = []
    for span in merged:
        if max(first, span.first) <= min(last, span.last):
            spans += [*originals(first, span.first), span]
            first = span.last + 1
    return spans + originals(first, last + 1)


def _head_name(number: int) -> str:
    return f"{folder_name(number)}/head"


def _marker_name(number: int) -> str:
    return f"{folder_name(number)}/incomplete"


def write_head(store: Store, head: Head) -> None:
    """Store a head, after all objects that it names."""
    fields, version = asdict(head), 1
    for name, since in (("initial_partitions", SPLIT_VERSION), ("allows_merging", MERGED_VERSION)):
        if fields[name]:
            version = since
        else:
            del fields[name]
    write_object(store, _head_name(head.number), [json.dumps(fields).encode()], version)


def read_head(store: Store, number: int) -> Head:
    """Return a generation's head; raises like `read_object`."""
    fields = json.loads(read_object(store, _head_name(number))[0])
    for each in fields["ranges"]:
        each.update(base=Position(*each["base"]), last=Position(*each["last"]))
    return Head(**fields | {"ranges": [LogRange(**each) for each in fields["ranges"]]})


def mark_incomplete(store: Store, number: int) -> None:
    """Hide a generation from readers, while it is being created or deleted."""
    store.put(_marker_name(number), b"")  # empty, so that a full disk has space for it


def mark_complete(store: Store, number: int) -> None:
    """Publish a generation whose head has been written."""
    store.delete([_marker_name(number)])
    with suppress(BackupError):  # the generation is published, and an older number also helps
        write_object(store, _NEWEST, [json.dumps({"number": number}).encode()])


def is_complete(store: Store, number: int) -> bool:
    """Return whether a generation exists, and is not being created or deleted."""
    return store.get(_marker_name(number)) is None and store.get(_head_name(number)) is not None


def stored_objects(store: Store, number: int) -> list[str]:
    """List a generation's objects, finished or not, without the user's files; see `Inventory`."""
    names = store.objects(folder_name(number))
    return [name for name in names if _is_object(name.removesuffix(".new"))]


def _is_object(name: str) -> bool:
    return _shows_generation(name) or bool(file_names.MERGED_OBJECT.fullmatch(name))


def _shows_generation(name: str) -> bool:
    """A merged object does not: it may have been written just after `prune` deleted the rest."""
    return bool(file_names.BACKUP_OBJECT.fullmatch(name))


class Inventory:
    """Finds the objects that a head counts. A listing only saves requests: it may omit objects.

    Any other object is requested by name. A merged object begins after the previous one, or at the
    first log object that is gone, so it has one of few names.
    """

    def __init__(self, store: Store, head: Head, known: Iterable[str] = ()) -> None:
        """`known` are objects that need not be requested."""
        self.names = {*stored_objects(store, head.number), *known}  # all that are found so far
        self.requests = 0  # by name
        self._store = store
        self._head = head
        self._has_unlisted = False

    def missing(self) -> Iterator[str]:
        """Add objects to `names`, and yield the name of each that does not exist."""
        head = self._head
        for partition in range(len(head.ranges)):
            yield from (name for name in head.snapshot_names(partition) if not self._has(name))
        yield from self.missing_log()

    def missing_log(self) -> Iterator[str]:
        """Like `missing`, without the snapshots."""
        if any(self._walk_log()):  # merges may have overtaken the listing, so look once more
            self.names = {name for name in self.names if "/log-" not in name}
            self.names.update(stored_objects(self._store, self._head.number))
            yield from self._walk_log()

    def _walk_log(self) -> Iterator[str]:
        number, end = self._head.number, self._head.log_objects + 1
        merged = {
            at: span
            for span in merged_spans(self.names)
            for at in range(span.first, min(span.last + 1, end))
        }
        at, after_merged, last_missing = 1, 2, 0
        while at < end:
            span = merged.get(at)
            if span is None and not self._has(log_name(number, at)):
                # A search takes many requests, and a damaged backup may lack thousands of objects.
                if self._has_unlisted or not last_missing:
                    span = self._find_merged(at, after_merged, last_missing + 1)
                if span is None:
                    last_missing = at
                    yield log_name(number, at)
            if span is not None:
                at, after_merged = span.last, span.last + 1
            at += 1

    def _find_merged(self, wanted: int, after_merged: int, after_missing: int) -> LogSpan | None:
        """Find the merged object with a log object. A merge may be deleting the earlier ones."""
        number, gone = self._head.number, wanted
        earliest = max(after_merged, after_missing, wanted + 1 - MERGED_OBJECTS)
        while gone > earliest and not self._request(log_name(number, gone - 1)):
            gone -= 1
        for first in sorted({earliest, gone}) if earliest <= wanted else []:
            for last in reversed(range(max(wanted, first + 1), first + MERGED_OBJECTS)):
                if self._has(name := merged_name(number, first, last)):
                    return LogSpan(first, last, name)
        return None

    def _has(self, name: str) -> bool:
        if name not in self.names and self._request(name):
            self.names.add(name)
            self._has_unlisted = True
        return name in self.names

    def _request(self, name: str) -> bool:
        self.requests += 1
        return self._store.exists(name)


def find_objects(store: Store, head: Head, known: Iterable[str] = ()) -> set[str]:
    """Return the names of a generation's objects, also if some are missing; see `Inventory`."""
    inventory = Inventory(store, head, known)
    for _ in inventory.missing():
        pass
    return inventory.names


def check_objects_exist(store: Store, head: Head) -> Inventory:
    """Find a generation's objects, or raise `Damaged` if one is missing."""
    inventory = Inventory(store, head)
    for name in inventory.missing():
        raise Damaged(f"{store.url}/{name}", "is missing")
    return inventory


def delete_generation(store: Store, number: int) -> None:
    """Delete a generation. If that is interrupted, the next `prune` deletes the rest.

    A full store may refuse the marker. So the head goes last, and still shows that it has expired.
    """
    marker, head = _marker_name(number), _head_name(number)
    if store.get(marker) is None:
        try:
            mark_incomplete(store, number)
        except BackupError:  # it is full, or a second prune has just removed the folder
            store.delete(sorted(_contents(store, number))[-1:])
            with suppress(BackupError):
                mark_incomplete(store, number)
    for names in (_contents(store, number), [head], [marker]):
        store.delete(names)


def _contents(store: Store, number: int) -> list[str]:
    """Return the objects to delete: the log from its end, so that the head leads to any rest."""
    try:
        head = read_head(store, number)
    except Damaged, NewerFormat:
        found, needed = set(stored_objects(store, number)), []
    else:
        inventory = Inventory(store, head)
        next(inventory.missing_log(), None)
        found = inventory.names.union(*map(head.snapshot_names, range(len(head.ranges))))
        needed = [name for name in head.object_names(found) if name in found]
    return sorted(found - {_marker_name(number), _head_name(number), *needed}) + needed[::-1]


def delete_uncounted(store: Store, head: Head) -> None:
    """Delete what a failed round has written beyond the stored head. The caller holds the lock."""
    last, end = log_name(head.number, head.log_objects), log_name(head.number, 10**10 - 1)
    names = stored_objects(store, head.number)
    store.delete([name for name in names if last < name <= end or name.endswith(".new")])


def refuse_data_directory(store: Store) -> None:
    """Raise a `BackupError` if the URL is a node's data directory."""
    if (store.get("identity") or b"").startswith(b"respkv "):
        raise BackupError(
            f"{store.url} is the data directory of a node, not a backup. To read it, use --from-dir"
        )


def find_generations(store: Store) -> tuple[list[int], list[int]]:
    """Return the numbers of the complete generations and of the incomplete ones, oldest first."""
    matches = map(file_names.GENERATION.fullmatch, store.folders(_shows_generation))
    numbers = {int(match[1]) for match in matches if match}
    # Generations are consecutive, so any one leads to those that the listing omits.
    candidates = [at + step for at in numbers for step in (-1, 1)] or [1, _recorded_newest(store)]
    while candidates:
        at = candidates.pop()
        is_new = at > 0 and at not in numbers
        if is_new and (store.exists(_head_name(at)) or store.exists(_marker_name(at))):
            numbers.add(at)
            candidates += at - 1, at + 1
    found = sorted(numbers)
    incomplete = [number for number in found if store.get(_marker_name(number)) is not None]
    return [number for number in found if number not in incomplete], incomplete


def _recorded_newest(store: Store) -> int:
    try:
        return int(json.loads(read_object(store, _NEWEST)[0])["number"])
    except Damaged:
        return 0


def require_generations(store: Store) -> list[int]:
    """Return the numbers of the complete generations, oldest first.

    Raises:
        BackupError: there is none.
    """
    complete, incomplete = find_generations(store)
    if not complete:
        refuse_data_directory(store)
        found = "only an unfinished backup" if incomplete else "no backup"
        raise BackupError(
            f"{store.url} holds {found}: check the URL, or make one with respkv backup create"
        )
    return complete
