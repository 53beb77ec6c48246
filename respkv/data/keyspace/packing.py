"""When a database's small containers change between their packed and unpacked forms.

A small value is created and loaded in packed form, and the common commands use that form directly.
It is unpacked for any other command, or when it is hot. It is packed again once it is idle, or when
too many values are unpacked. The form is node-local, and no reply or dump depends on it.

Packing replaces the object at a key, so it must not happen while a handler runs: that may still
change the old object. Neither conversion modifies the old object, so a reader may keep it.
"""

from typing import Final

from respkv.data.keyspace.database import Database
from respkv.data.keyspace.types.packed import packed_if_small
from respkv.data.keyspace.types.values import Container

UNPACKED_MAX: Final = 100_000  # small values on a node; they take 1 to 10 KB each
KEYS_AT_ONCE: Final = 500  # packing this many takes about 2 ms
IDLE_MS: Final = 4_000  # a round; a value is packed in the first whole round without a use


def unpack(database: Database, key: bytes, packed: Container) -> Container:
    """Replace the packed value at `key` by its unpacked form, and return that."""
    database.unpackings += 1
    value = packed.unpacked()
    database.change_form(key, value)
    return value


def pack(database: Database, key: bytes) -> None:
    """Replace the value at `key` by its packed form, if it is cached and small."""
    value = database.get_cached(key)
    if isinstance(value, Container):
        packed = packed_if_small(value)
        if packed is not value and isinstance(packed, Container):
            database.change_form(key, packed)


def pack_some(databases: list[Database], unpacked_max: int, now_ms: int | None) -> bool:
    """Do a step of packing in a keyspace; return whether there was anything to examine.

    The databases share `unpacked_max`. Given `now_ms`, monotonic time, idle values are packed too.
    A step takes `KEYS_AT_ONCE` keys, and as many as were unpacked since the last: it keeps up with
    any load, and its pause is in proportion to the work that clients have caused.
    """
    for database in databases:
        if database.uncounted:
            database.count_changed()  # finds the values that have become small
    noted = [database for database in databases if database.unpacked_count()]
    examined = 0
    for database in noted:
        left = max(KEYS_AT_ONCE - examined, 0)
        examined += pack_surplus(database, unpacked_max // len(noted), left + database.unpackings)
        database.unpackings = 0
        if now_ms is not None and examined < KEYS_AT_ONCE:
            examined += _pack_idle(database, now_ms, KEYS_AT_ONCE - examined)
    return examined > 0


def pack_surplus(database: Database, unpacked_max: int, keys_max: int) -> int:
    """Pack values, in use or not, while more than `unpacked_max` may be unpacked.

    Returns how many keys were examined, at most `keys_max`. The bound of a node is so large that a
    hot value is rarely among them.
    """
    count = min(database.unpacked_count() - unpacked_max, keys_max)
    for _ in range(count):
        if not database.unpacked_earlier:
            _begin_round(database)
        pack(database, database.unpacked_earlier.popitem()[0])
    return max(count, 0)


def _pack_idle(database: Database, now_ms: int, keys_max: int) -> int:
    """If a round has ended, pack the values that were not used in it.

    Returns how many keys were examined, at most `keys_max`.
    """
    if not database.unpacked_earlier:
        if database.unpacked_lately:
            _begin_round(database)
            database.round_end_ms = now_ms + IDLE_MS
        return 0
    if now_ms < database.round_end_ms:
        return 0
    count = min(len(database.unpacked_earlier), keys_max)
    for _ in range(count):
        key = database.unpacked_earlier.popitem()[0]
        value = database.get_cached(key)
        if isinstance(value, Container) and value.is_small():
            if value.heat:
                value.heat = 0
                database.unpacked_lately[key] = None
            else:
                pack(database, key)
    if not database.unpacked_earlier:
        database.unpacked_earlier = {}  # an emptied dict keeps its table
    return count


def _begin_round(database: Database) -> None:
    database.unpacked_earlier, database.unpacked_lately = database.unpacked_lately, {}
