"""Records a backup's retention in its store, and deletes the generations that it no longer needs."""

import json
from typing import Final

from respkv.tools.backup.errors import Damaged
from respkv.tools.backup.generation import (
    Head,
    check_objects_exist,
    delete_generation,
    find_generations,
    folder_name,
    read_head,
    require_generations,
)
from respkv.tools.backup.objects import read_object, write_object
from respkv.tools.backup.store.interface import Store
from respkv.tools.backup.times import now_ms

RECORD: Final = "respkv-retention"  # the directory may also hold the user's files


def recorded_retention(store: Store) -> int | None:
    """Return the recorded retention in milliseconds, or None if no intact record exists."""
    try:
        return int(json.loads(read_object(store, RECORD)[0])["keep_ms"])
    except Damaged:
        return None


def record_retention(store: Store, keep_ms: int) -> None:
    """Store the retention, for a `follow` that starts with other settings. This needs no lock."""
    if recorded_retention(store) != keep_ms:
        write_object(store, RECORD, [json.dumps({"keep_ms": keep_ms}).encode()])


def retention_at_least(store: Store, keep_ms: int) -> int | None:
    """Return the longer of `keep_ms` and the backup's retention, or None if that is unknown.

    Without a record, a generation that `keep_ms` would delete shows that the previous retention was
    longer, but not by how much.

    Raises:
        Damaged: there is no record, and the oldest head cannot be read.
    """
    recorded_ms = recorded_retention(store)
    if recorded_ms is not None:
        return max(keep_ms, recorded_ms)
    oldest, *others = require_generations(store)
    return None if others and read_head(store, oldest).end_ms < now_ms() - keep_ms else keep_ms


def prune(store: Store, keep_ms: int, keep_last: int, is_dry_run: bool) -> list[Head]:
    """Delete the generations that end more than `keep_ms` ago, except the newest `keep_last` ≥ 1.

    Return their heads. This needs no lock: a writer only merges the older generations.

    Raises:
        BackupError: a head cannot be read, or the newest generation lacks an object; nothing was deleted.
    """
    while True:
        numbers = require_generations(store)
        try:
            expired = _expired(store, numbers, keep_ms, keep_last)
            break
        except Damaged:
            if numbers == require_generations(store):  # otherwise another prune is at work
                raise
    if not is_dry_run:
        if expired:
            store.sync(folder_name(numbers[-1]))  # it may be a fresh copy
        interrupted = [number for number in find_generations(store)[1] if number < numbers[-1]]
        for number in [*interrupted, *[head.number for head in expired]]:
            delete_generation(store, number)
    return expired


def _expired(store: Store, numbers: list[int], keep_ms: int, keep_last: int) -> list[Head]:
    heads = [read_head(store, number) for number in numbers]
    expired = []
    for head in heads[:-keep_last]:
        if head.end_ms >= now_ms() - keep_ms:
            break  # only from the oldest on, so that a missing generation is always damage
        expired.append(head)
    if expired:
        check_objects_exist(store, heads[-1])
    return expired
