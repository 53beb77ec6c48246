"""Forces a keyspace's values into their packed, flat or unpacked form, between commands."""

from collections.abc import Callable

from respkv.data.keyspace.cache.cache import Cache
from respkv.data.keyspace.cache.cached_key import CachedKey
from respkv.data.keyspace.flat.columns import Columns
from respkv.data.keyspace.flat.forms import columns_of, flattened
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.packing import pack, unpack
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.packed import Packed
from respkv.data.keyspace.types.values import Container


def change_forms(keyspace: Keyspace, wants_packed: Callable[[], bool]) -> tuple[int, int]:
    """Ask `wants_packed` for each container; return how many were packed, and how many unpacked."""
    packed = unpacked = 0
    for database in keyspace.databases.values():
        for key in [cached.key for cached in cached_keys(database.cache)]:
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


def flatten_some(keyspace: Keyspace, wants_flat: Callable[[], bool]) -> list[Columns]:
    """Ask `wants_flat` for each value that may be flat, however small; return the new columns."""
    found = []
    for database in keyspace.databases.values():
        for cached in cached_keys(database.cache):
            if cached.is_pinned or cached.spared or not isinstance(cached.value, Container):
                continue
            value = cached.value.unpacked()
            if isinstance(value, IndexedContainer) and value.may_be_flat() and wants_flat():
                database.change_form(cached.key, flattened(value))
                found.append(columns_of(cached.value))
    return [columns for columns in found if columns is not None]


def cached_keys(cache: Cache) -> list[CachedKey]:
    """Return all keys in `by_key`, in an order that differs between processes."""
    found = []
    for cached in cache.by_key._buckets:
        while cached is not None:
            found.append(cached)
            cached = cached.next
    return found
