"""`respkv backup copy`: copies a backup while `follow` may be extending, merging and pruning it."""

from collections.abc import Callable

from respkv.base import file_names
from respkv.tools.backup import generation
from respkv.tools.backup.catalog import read_catalog
from respkv.tools.backup.errors import BackupError, Damaged
from respkv.tools.backup.generation import Head
from respkv.tools.backup.objects import MERGED_VERSION, read_objects, write_object
from respkv.tools.backup.progress import progress_bar
from respkv.tools.backup.retention import record_retention, recorded_retention
from respkv.tools.backup.store.interface import Store


def copy_backup(source: Store, destination: Store) -> list[Head]:
    """Copy all generations as their heads are now, and return those heads, oldest first.

    The generations are published at the end, so an interrupted copy does not look like a backup.

    Raises:
        BackupError: the source is damaged, the destination holds a backup, or a store fails.
    """
    catalog = read_catalog(source)
    for damage in catalog.damaged.values():
        raise _damaged(damage)
    generation.refuse_data_directory(destination)
    with destination.lock():
        complete, incomplete = generation.find_generations(destination)
        if complete:
            raise BackupError(f"{destination.url} already holds a backup: copy to another URL")
        for number in incomplete:
            generation.delete_generation(destination, number)
        heads: list[Head] = []
        total = sum([head.total_bytes for head in catalog.heads])
        with progress_bar("copying", total, "B") as bar:
            for head in reversed(catalog.heads):  # pruning begins at the other end
                try:
                    _copy_generation(source, destination, head, bar.update)
                except Damaged as damage:
                    if not heads or generation.is_complete(source, head.number):
                        raise _damaged(damage) from None
                    generation.delete_generation(destination, head.number)
                    break
                heads.append(head)
        if (keep_ms := recorded_retention(source)) is not None:
            record_retention(destination, keep_ms)
        for head in heads:
            generation.mark_complete(destination, head.number)
    return heads[::-1]


def _copy_generation(
    source: Store, destination: Store, head: Head, progressed: Callable[[int], object]
) -> None:
    generation.mark_incomplete(destination, head.number)
    copied: set[str] = set()

    def remaining() -> list[str]:
        found = generation.check_objects_exist(source, head).names
        return [name for name in head.object_names(found) if name not in copied]

    names = remaining()
    while names:
        objects = read_objects(source, names)
        for name in names:
            try:
                records = next(objects)
            except Damaged:
                if name in remaining():  # otherwise it was merged meanwhile
                    raise
                break
            version = MERGED_VERSION if file_names.MERGED_OBJECT.fullmatch(name) else 1
            progressed(write_object(destination, name, records, version))
            copied.add(name)
        names = [] if copied.issuperset(names) else remaining()
    generation.write_head(destination, head)


def _damaged(damage: Damaged) -> BackupError:
    return BackupError(f"{damage}, so the copy is unfinished: run respkv backup verify")
