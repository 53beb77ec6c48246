"""Forces a keyspace's small values into their packed or unpacked form, between commands."""

from collections.abc import Callable

from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.packing import pack, unpack
from respkv.keyspace.types.packed import Packed
from respkv.keyspace.types.values import Container


def change_forms(keyspace: Keyspace, wants_packed: Callable[[], bool]) -> tuple[int, int]:
    """Ask `wants_packed` for each container; return how many were packed, and how many unpacked."""
    packed = unpacked = 0
    for database in keyspace.databases.values():
        for key in [cached.key for cached in database.cache.by_key.values()]:
            value = database.get(key)
            if not isinstance(value, Container):
                continue
            if wants_packed():
                pack(database, key)
                packed += database.get(key) is not value
            elif isinstance(value, Packed):
                unpack(database, key, value)
                unpacked += 1
    return packed, unpacked
