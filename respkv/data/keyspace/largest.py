"""Finds the largest keys by the sizes that the cache and the index have, without listing the others.

The result is a hint for diagnosis. It is node-local, may name expired or uncommitted keys, and may
miss one that moves between two steps. A caller confirms it with ordinary commands.
"""

from collections.abc import Iterator
from contextlib import suppress
from heapq import nlargest
from typing import Final, NamedTuple

from respkv.base.steps import Prefetch, Steps
from respkv.data.keyspace.cache.cached_key import CachedKey
from respkv.data.keyspace.database import Database
from respkv.data.keyspace.types.values import Container, Unloaded
from respkv.data.storage.damage import RecordDamaged
from respkv.data.storage.prefetch import Probe

STEP_KEYS: Final = 2_048  # a power of two, so that no step crosses a block of the index
BYTES_MIN: Final = 1_024  # smaller keys are passed over
HEADS_MAX: Final = 2_000  # of the largest records, which are read for their names and types
HEADS_AT_ONCE: Final = 50
_QUEUE_TYPES: Final = ("list", "zset", "stream")


class LargeKey(NamedTuple):
    """`size` is the estimate that counts towards `maxmemory`."""

    size: int
    db: int
    key: bytes
    is_queue: bool  # it is a list, a sorted set or a stream


def largest_keys(databases: list[tuple[int, Database]], count: int) -> Steps[list[LargeKey]]:
    """Return about the `count` largest keys, and as many of the largest queues, largest first."""
    found: list[LargeKey] = []
    for db, database in databases:
        for keys in _cached_keys(database):
            large = [_described(db, each, each.size) for each in keys if each.size >= BYTES_MIN]
            found = _best(found + large, count)
            yield 0
    records = yield from _largest_records([database for _, database in databases])
    for at, (db, database) in enumerate(databases):
        positions = [position for _, owner, position in records if owner == at]
        for start in range(0, len(positions), HEADS_AT_ONCE):
            heads = yield from _heads(database, positions[start : start + HEADS_AT_ONCE])
            found = _best(found + [_described(db, each, each.stored_size) for each in heads], count)
    return found


def _cached_keys(database: Database) -> Iterator[list[CachedKey]]:
    for listed in database.cache.key_lists():
        for start in range(0, len(listed.keys), STEP_KEYS):
            if _is_open(database):
                yield listed.keys[start : start + STEP_KEYS]


def _largest_records(databases: list[Database]) -> Steps[list[tuple[int, int, int]]]:
    """Return the size, the index in `databases` and the position of the largest uncached keys."""
    records: list[tuple[int, int, int]] = []
    size_min = BYTES_MIN
    for at, database in enumerate(databases):
        cache = database.cache
        for start in range(0, database.size(), STEP_KEYS):
            if not _is_open(database) or cache.is_complete():
                break
            records += [
                (size, at, position)
                for size, position in cache.table.large_records(start, start + STEP_KEYS, size_min)
                if cache.by_position.get(position) is None
            ]
            if len(records) >= 2 * HEADS_MAX:
                records = nlargest(HEADS_MAX, records)
                size_min = records[-1][0] + 1
            yield 0
    return nlargest(HEADS_MAX, records)


def _heads(database: Database, positions: list[int]) -> Steps[list[CachedKey]]:
    probe = Probe()
    for position in _present(database, positions):
        database.probe_position(position, probe)
    yield Prefetch(probe) if probe.cold else 0
    heads = []
    for position in _present(database, positions):
        with suppress(RecordDamaged):  # the read has reported it
            heads.append(database.cache.head_at(position))
    return [each for each in heads if each.has_name()]


def _present(database: Database, positions: list[int]) -> list[int]:
    """Leave out the flagged records too: `head_at` would load all of a hash with field deadlines."""
    table = database.cache.table
    count = table.count if _is_open(database) else 0
    return [at for at in positions if at < count and not table.is_flagged(at)]


def _is_open(database: Database) -> bool:
    store = database.registry.store
    return not database.cache.table.is_dropped and (store is None or not store.is_closed)


def _described(db: int, cached: CachedKey, size: int) -> LargeKey:
    value = cached.value
    name = value.type_name if isinstance(value, Container) else "string"
    name = value.stored_type if isinstance(value, Unloaded) else name
    return LargeKey(size, db, cached.key, name in _QUEUE_TYPES)


def _best(keys: list[LargeKey], count: int) -> list[LargeKey]:
    queues = nlargest(count, [each for each in keys if each.is_queue])
    return sorted({*nlargest(count, keys), *queues}, reverse=True)
