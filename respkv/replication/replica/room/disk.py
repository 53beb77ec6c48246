"""Estimates the disk space of writes, while little of it is left."""

from typing import Final

from respkv.data.commands.common.value_keys import value_keys
from respkv.data.commands.estimates import Need
from respkv.data.commands.sizes.values import Sizes
from respkv.data.commands.table import FREES, READONLY
from respkv.data.keyspace.keyspace import Keyspace
from respkv.replication.replica.room.in_flight import Call, add_calls

NO_ROOM: Final = (
    b"MISCONF No disk space is left for this write. It needs about %d KiB, because changed values are "
    b"written whole, and %d KiB can be spared. Free some disk space, delete keys, or write fewer at once."
)


def disk_bytes(keyspace: Keyspace, calls: list[Call]) -> int:
    """Estimate what these writes add to the disk.

    Each value that they look up gets a new record, however little of it changes. The exception is
    a string that is only read.
    """
    keys: set[tuple[int, bytes]] = set()  # whose values are used
    need, total = Need(Sizes(keyspace, 0, {})), 0
    for db, command, argv in calls:
        if command.flags & FREES:
            continue
        if command.flags & READONLY and command.group in ("string", "bitmap"):
            continue
        total += sum([len(word) for word in argv])
        keys.update([(db, key) for key in value_keys(command, argv)])
        add_calls(need, [(db, command, argv)])
    rewritten_bytes = sum([keyspace.databases[db].disk_bytes(key) for db, key in keys])
    return total + need.disk_bytes + rewritten_bytes
