"""A generation: a base and the log after it, which together restore any moment of one time range.

A backup is a sequence of generations, each in a folder of its own and independent of the others.
The format is documented in `docs/backup-format.md`.
"""

import json
from dataclasses import asdict, dataclass, field
from typing import Final

from respkv import file_names
from respkv.backup.errors import BackupError, Damaged
from respkv.backup.log_range import SPLIT_OFF, LogRange, Position
from respkv.backup.objects import read_object, write_object
from respkv.backup.store.interface import Store
from respkv.keyspace.slots import Layout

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

    def object_names(self) -> list[str]:
        """Return the names of the snapshot objects and the log objects."""
        names = [name for at in range(len(self.ranges)) for name in self.snapshot_names(at)]
        return names + [log_name(self.number, at + 1) for at in range(self.log_objects)]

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
    def decode(record: bytes) -> "LogHeader":
        """Parse the record."""
        return LogHeader(**json.loads(record))


def folder_name(number: int) -> str:
    """Return a generation's folder."""
    return f"generation-{number:08d}"


def snapshot_name(number: int, partition: int, part: int) -> str:
    """Return the name of a part of a partition's snapshot; parts are numbered from 1."""
    return f"{folder_name(number)}/snapshot-{partition:04d}-{part:06d}"


def log_name(number: int, sequence: int) -> str:
    """Return the name of a log object; they are numbered from 1."""
    return f"{folder_name(number)}/log-{sequence:010d}"


def _head_name(number: int) -> str:
    return f"{folder_name(number)}/head"


def _marker_name(number: int) -> str:
    return f"{folder_name(number)}/incomplete"


def write_head(store: Store, head: Head) -> None:
    """Store a head, after all objects that it names."""
    fields, version = asdict(head), 2 if head.initial_partitions else 1
    if version == 1:
        del fields["initial_partitions"]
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


def stored_objects(store: Store, number: int) -> list[str]:
    """Return the names of a generation's objects, finished or not, without the user's files."""
    names = store.objects(folder_name(number))
    return [name for name in names if _is_object(name.removesuffix(".new"))]


def _is_object(name: str) -> bool:
    return bool(file_names.BACKUP_OBJECT.fullmatch(name))


def delete_generation(store: Store, number: int) -> None:
    """Delete a generation. If that is interrupted, the rest stays marked as incomplete."""
    marker = _marker_name(number)
    names = stored_objects(store, number)
    if marker not in names:
        try:
            mark_incomplete(store, number)
        except BackupError:  # a second prune may just have removed the folder
            mark_incomplete(store, number)
    store.delete([name for name in names if name != marker])
    store.delete([marker])


def check_objects_exist(store: Store, head: Head) -> None:
    """Raise `Damaged` if an object of a generation is missing. No object is read."""
    present = set(store.objects(folder_name(head.number)))
    for name in head.object_names():
        if name not in present:
            raise Damaged(f"{store.url}/{name}", "is missing")


def refuse_data_directory(store: Store) -> None:
    """Raise a `BackupError` if the URL is a node's data directory."""
    if (store.get("identity") or b"").startswith(b"respkv "):
        raise BackupError(
            f"{store.url} is the data directory of a node, not a backup. To read it, use --from-dir"
        )


def find_generations(store: Store) -> tuple[list[int], list[int]]:
    """Return the numbers of the complete generations and of the incomplete ones, oldest first."""
    matches = map(file_names.GENERATION.fullmatch, store.folders(_is_object))
    found = sorted([int(match[1]) for match in matches if match])
    incomplete = [number for number in found if store.get(_marker_name(number)) is not None]
    return [number for number in found if number not in incomplete], incomplete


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
