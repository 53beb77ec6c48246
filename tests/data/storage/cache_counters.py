"""Recounts what caches count as they change. It reads no record, so it changes no trace."""

from respkv.data.keyspace.cache.cache import CACHED_KEY_BYTES, UNLIMITED, Cache
from respkv.data.keyspace.cache.cached_key import CLEAN, KeyList
from respkv.data.keyspace.cache.keys import KeyCache
from respkv.data.keyspace.flat.forms import columns_of
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.values import Container
from respkv.testing.simulation.violation import Violation
from tests.data.keyspace.forms import cached_keys


def check_cache_counters(keyspace: Keyspace) -> None:
    """Check the caches of a keyspace, and their budget."""
    for database in keyspace.databases.values():
        _check_key_cache(database.cache)
    for subtable in keyspace.backing.subtables.by_number.values():
        _check_cache(subtable, [subtable._evictable])
    budget = keyspace.backing.budget
    if budget.limit_bytes != UNLIMITED:
        lists = [cache._evictable for cache in budget.caches]
        used = sum([each.size + CACHED_KEY_BYTES * len(each.keys) for each in lists])
        used -= sum([cache._spared_bytes for cache in budget.caches])
        _expect("bytes in the budget", budget.used_bytes, used)
        heads = [sum(at.pinned.heads.values()) for at in budget.caches if isinstance(at, KeyCache)]
        _expect("bytes of heads", budget.head_bytes, sum(heads))


def _check_cache(cache: Cache, lists: list[KeyList]) -> None:
    _expect("keys", len(cache.by_key), sum([len(each.keys) for each in lists]))
    for each in lists:
        _expect("cached bytes", each.size, sum([cached.size for cached in each.keys]))
    epochs = [cached.dirty_in for cached in cached_keys(cache) if cached.dirty_in != CLEAN]
    _expect("dirty keys", cache.dirty_count, len(epochs))
    if cache.pending_count:
        _expect("pending keys", cache.pending_count, len(epochs) - epochs.count(cache.epoch))


def _check_key_cache(cache: KeyCache) -> None:
    pinned, keys = cache.pinned, cached_keys(cache)
    _check_cache(cache, [cache._evictable, pinned.paged, pinned.whole])
    stored = sum([cached.stored_size for cached in keys])
    _expect("stored bytes", cache.stored_bytes, cache._cold_bytes + stored)
    _expect("spared bytes", cache._spared_bytes, sum([cached.spared for cached in keys]))
    for cached in keys:
        columns = None if cached.is_pinned else columns_of(cached.value)
        if columns is None or columns.objects is not None:
            _expect("spared bytes for objects", cached.spared, int(columns is not None))
        is_paged = isinstance(cached.value, Container) and cached.value.is_paged()
        unpaged = pinned.whole if cached.is_pinned else cache._evictable
        if not (pinned.paged if is_paged else unpaged).holds(cached):
            raise Violation(f"a cache has {cached.key!r} in the wrong list")
        if cached.key in pinned.files and (cached.dirty_in != CLEAN or not cached.is_pinned):
            raise Violation(f"{cached.key!r} has an attachment, but is dirty or can be evicted")


def _expect(name: str, counted: int, actual: int) -> None:
    if counted != actual:
        raise Violation(f"a cache counts {counted} {name}, but has {actual}")
