"""Estimates the disk space of writes, while little of it is left."""

from functools import partial
from typing import Final

from respkv.commands.common.value_keys import value_keys
from respkv.commands.cost import estimate_cost, padded_length, renamed_key
from respkv.commands.table import EXPANDS, FREES, READONLY
from respkv.keyspace.keyspace import Keyspace
from respkv.replica.admission.cost import Call, held_bytes

NO_ROOM: Final = (
    b"MISCONF No disk space is left for this write. It needs about %d KiB, because changed values are "
    b"written whole, and %d KiB can be spared. Free some disk space, delete keys, or write fewer at once."
)


def disk_bytes(keyspace: Keyspace, calls: list[Call]) -> int:
    """Estimate what these writes add to the disk.

    Each value that they look up gets a new record, however little of it changes. The exception is
    a string that is only read.
    """
    padded: dict[tuple[int, bytes], int] = {}  # by each key whose value is used
    total = 0
    for db, command, argv in calls:
        if command.flags & FREES:
            continue
        if command.flags & READONLY and command.group in ("string", "bitmap"):
            continue
        total += sum([len(word) for word in argv])
        for key in value_keys(command, argv):
            padded[db, key] = max(padded.get((db, key), 0), padded_length(command, argv))
        if command.flags & EXPANDS and renamed_key(command, argv) is None:
            total += estimate_cost(command, argv, partial(held_bytes, keyspace, db))[0]
    for (db, key), length in padded.items():
        total += keyspace.databases[db].disk_bytes(key)
        total += max(length - held_bytes(keyspace, db, key), 0) if length else 0
    return total
