"""What the next checkpoint has to write: estimates of it, and additions after damage."""

from respkv.keyspace.keyspace import Keyspace
from respkv.storage.table import Table


def dirty_bytes(keyspace: Keyspace) -> int:
    """Estimate the size of the values that have no current record."""
    return sum([database.cache.dirty_bytes() for database in keyspace.databases])


def detached_bytes(keyspace: Keyspace) -> int:
    """Estimate the size of the attachments whose values were deleted, and not merely changed."""
    store = keyspace.backing.store
    if store is None or not store.attachments:
        return 0
    kept = {name for database in keyspace.databases for name in database.cache.attachments()}
    size = sum([size for name, size in store.attachments.items() if name not in kept])
    return size and max(size - dirty_bytes(keyspace), 0)


def rewrite_record(keyspace: Keyspace, table: Table, position: int) -> bool:
    """Replace a damaged record; return False if its value is not cached."""
    return keyspace.databases[keyspace.tables().index(table)].cache.rewrite(position)


def rewrite_files(keyspace: Keyspace) -> None:
    """Make the next checkpoint keep no index file and no attachment."""
    store = keyspace.backing.store
    assert store is not None
    store.use_files({}, store.attachments)
    for database in keyspace.databases:
        database.cache.rewrite_attached()
