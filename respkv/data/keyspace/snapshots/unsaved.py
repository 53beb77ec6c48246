"""What the next checkpoint has to write: estimates of it, and additions after damage."""

from respkv.data.keyspace.cache.cache import Cache
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.log.damage import LogDamaged
from respkv.data.storage.table import Table


def dirty_bytes(keyspace: Keyspace) -> int:
    """Estimate the size of the values that have no current record."""
    subtables = keyspace.backing.subtables.by_number.values()
    size = sum([each.typical_bytes(each.dirty_count) for each in subtables])
    return size + sum([each.cache.dirty_bytes() for each in keyspace.databases.values()])


def detached_bytes(keyspace: Keyspace) -> int:
    """Estimate the size of the attachments whose values were deleted, and not merely changed."""
    store = keyspace.backing.store
    if store is None or not store.attachments:
        return 0
    kept = {name for at in keyspace.databases.values() for name in at.cache.pinned.files.values()}
    size = sum([size for name, size in store.attachments.items() if name not in kept])
    return size and max(size - dirty_bytes(keyspace), 0)


def rewrite_record(keyspace: Keyspace, table: Table, position: int) -> bool:
    """Replace a damaged record; return False if its value is not cached."""
    caches: list[Cache] = [database.cache for database in keyspace.databases.values()]
    caches += keyspace.backing.subtables.by_number.values()
    return any([cache.rewrite(position) for cache in caches if cache.table is table])


def lost_values(keyspace: Keyspace) -> list[tuple[int, LogDamaged, bytes | None]]:
    """Return the database, the damage and, if it is known, the key of each lost value."""
    found: list[tuple[int, LogDamaged, bytes | None]] = []
    for db, database in keyspace.databases.items():
        found += [(db, *loss) for loss in database.cache.table.lost.values()]
        losses = [database.paged_loss_of(cached.key) for cached in database.cache.pinned.paged.keys]
        found += [(db, loss.damage, loss.key) for loss in losses if loss is not None]
    losses = [subtable.loss() for subtable in keyspace.feed.stream.subtables()]
    return found + [(0, loss.damage, keyspace.feed.name) for loss in losses if loss is not None]


def rewrite_files(keyspace: Keyspace) -> None:
    """Make the next checkpoint keep no index file and no attachment."""
    store = keyspace.backing.store
    assert store is not None
    store.use_files({}, store.attachments)
    for database in keyspace.databases.values():
        database.cache.rewrite_attached(list(database.cache.pinned.files))
