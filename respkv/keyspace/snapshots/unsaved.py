"""What the next checkpoint has to write: estimates of it, and additions after damage."""

from respkv.keyspace.keyspace import Keyspace
from respkv.storage.table import Table


def dirty_bytes(keyspace: Keyspace) -> int:
    """Estimate the size of the values that have no current record."""
    return sum([database.cache.dirty_bytes() for database in keyspace.databases])


def pinned_bytes(keyspace: Keyspace) -> int:
    """Return the size of the values that stay in memory, which include all attached ones."""
    return sum([database.cache.pinned_bytes for database in keyspace.databases])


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
