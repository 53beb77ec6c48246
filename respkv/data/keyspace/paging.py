"""When a collection changes between an object and its paged form; see "Pages" in DESIGN.md.

The form is node-local, and no reply or dump depends on it. A change of form replaces the object at
a key, so it must not happen while a handler holds that.
"""

from contextlib import suppress
from typing import Final

from respkv.data.keyspace.cache.cache import CacheBudget
from respkv.data.keyspace.cache.cached_key import CachedKey
from respkv.data.keyspace.cache.subtables import Subtables
from respkv.data.keyspace.cache.value_records import memory_size
from respkv.data.keyspace.database import Database
from respkv.data.keyspace.feed import Feed
from respkv.data.keyspace.lazyfree import LazyFreeQueue
from respkv.data.keyspace.paged.forms import in_other_form, is_misplaced, may_page
from respkv.data.keyspace.types.list import List
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import Container
from respkv.data.storage.damage import RecordDamaged

RELOADED_ELEMENTS: Final = 512  # loading more takes a hundred times as long as a command
RELOADED_BYTES: Final = 64 << 10  # a shorter list or flat value loads fast; twice `UNPAGED_BYTES`
UNPAGED_BYTES_MAX: Final = 12 << 20  # a checkpoint pages them in one step
SUBTABLES_MAX: Final = 10_000  # for `page_if_reloaded`; each adds 10 µs to a checkpoint's start


def rearrange(database: Database, lazy_free: LazyFreeQueue) -> None:
    """Give each of the `misplaced` values the form that suits its size."""
    for key in list(database.misplaced):
        cached = database.cache.by_key.get(key)
        if cached is None or not isinstance(value := cached.value, Container):
            continue
        if is_misplaced(value, database.registry) and not _may_wait(database.cache.budget, cached):
            _change_form(database, cached, value, lazy_free)
    database.misplaced.clear()


def unpaged_bytes_max(budget: CacheBudget) -> int:
    """Return how much memory the large results of STORE commands may take as objects."""
    return min(budget.limit_bytes >> 3, UNPAGED_BYTES_MAX)


def postpone(database: Database, key: bytes) -> None:
    """Let a large result stay an object until a checkpoint, as most are deleted before that."""
    cached, postponed = database.stored(key), database.cache.budget.postponed
    if database.cache.pinned.whole.holds(cached) and database.registry.may_page():
        postponed[cached] = database.cache.pinned.whole


def _may_wait(budget: CacheBudget, cached: CachedKey) -> bool:
    budget.postponed = {at: listed for at, listed in budget.postponed.items() if listed.holds(at)}
    if sum([memory_size(at.value) for at in budget.postponed]) > unpaged_bytes_max(budget):
        budget.postponed.pop(cached, None)
    return cached in budget.postponed


def page_if_reloaded(database: Database, cached: CachedKey, lazy_free: LazyFreeQueue) -> None:
    """Give pages to a medium collection that was just loaded for the second time in a short while."""
    value, registry = cached.value, database.registry
    if (
        isinstance(value, Container)
        and value.references() > RELOADED_ELEMENTS
        and not (cached.spared and cached.size - cached.spared < RELOADED_BYTES)
        and (not isinstance(value, List) or value.memory_bytes() >= RELOADED_BYTES)
        and not registry.budget.heads_exceed(2)
        and database.cache.was_missed(cached)
        and may_page(value, registry)
        and len(registry.by_number) < SUBTABLES_MAX
        and not registry.records().is_stalled
    ):
        _change_form(database, cached, value, lazy_free)


def _change_form(
    database: Database, cached: CachedKey, value: Container, lazy_free: LazyFreeQueue
) -> None:
    database.cache.will_change(cached)
    with suppress(RecordDamaged):  # the read has reported it
        other = in_other_form(value, database.registry)
        database.discount(cached)
        cached.value = other
        database.count(cached)
        if not value.is_paged():
            lazy_free.add_value(value)


def rearrange_feed(feed: Feed, registry: Subtables) -> None:
    """Like `rearrange`, for the stream of the change feed."""
    if is_misplaced(feed.stream, registry):
        with suppress(RecordDamaged):
            stream = in_other_form(feed.stream, registry)
            assert isinstance(stream, Stream)
            feed.use(stream)
