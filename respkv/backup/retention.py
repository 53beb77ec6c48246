"""`respkv backup prune`: deletes the generations that a retention no longer needs."""

from respkv.backup.errors import Damaged
from respkv.backup.generation import (
    Head,
    check_objects_exist,
    delete_generation,
    find_generations,
    read_head,
    require_generations,
)
from respkv.backup.store.interface import Store
from respkv.backup.times import now_ms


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
