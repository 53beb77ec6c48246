"""Saves a keyspace as a checkpoint of its store, and opens it again.

The manifest holds a snapshot's header chunk, a chunk of JSON with the semantics and each database's
size, and a snapshot's chunks for the state outside the databases.
"""

import json
from collections.abc import Iterator
from contextlib import closing
from itertools import chain
from typing import Final

from respkv.keyspace.cache.attachments import AttachmentReader
from respkv.keyspace.cache.backing import Backing
from respkv.keyspace.database import Database
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.snapshots.state import freeze_first_chunks, load_state_incrementally
from respkv.log.damage import LogDamaged
from respkv.steps import Steps, Work
from respkv.storage.checkpoint import Checkpoint
from respkv.storage.damage import RecordDamaged, RecordLost
from respkv.storage.manifest import owner_chunks

WRITTEN_PER_STEP: Final = 256 << 10  # see `Cache.write_pending`; about a millisecond


class KeyspaceCheckpoint:
    """Captures the state at its creation, between two entries. It must be closed."""

    def __init__(self, keyspace: Keyspace) -> None:
        store = keyspace.backing.store
        assert store is not None
        self._semantics = keyspace.context.semantics
        self._caches = [database.cache for database in keyspace.databases]
        self._checkpoint = Checkpoint(store, dict(enumerate(keyspace.tables())))
        self._first_chunks = freeze_first_chunks(keyspace, self._checkpoint.on_close)
        for cache in self._caches:
            cache.begin_checkpoint(self._checkpoint)

    def writing(self, name: str) -> Work[int]:
        """Make it durable under this name.

        Returns the size of what it wrote whole, however little of it had changed: collections.

        Raises:
            OSError: see `Checkpoint.committing`.
        """
        for cache in self._caches:
            while cache.pending_count:
                cache.write_pending(WRITTEN_PER_STEP)
                yield WRITTEN_PER_STEP
        yield from self._checkpoint.committing(name, self._chunks())
        return self._checkpoint.written_bytes + sum([cache.dumped_bytes for cache in self._caches])

    def close(self) -> None:
        """End the checkpoint, complete or not."""
        for cache in self._caches:
            cache.end_checkpoint(self._checkpoint.is_committed)
        self._checkpoint.close()

    def _chunks(self) -> Iterator[bytes]:
        sizes = {
            db: cache.saved_bytes for db, cache in enumerate(self._caches) if cache.saved_bytes
        }
        yield next(self._first_chunks)
        yield json.dumps({"semantics": self._semantics, "sizes": sizes}).encode()
        yield from self._first_chunks


def opening_checkpoint(
    backing: Backing, name: str, lost: dict[tuple[int, int], LogDamaged] | None = None
) -> Steps[Keyspace]:
    """Open a checkpoint with a new backing. It reads the index, and only the values that it must.

    If `lost` is given, it gets the damaged ones by database and position; they must not be read.

    Raises:
        LogDamaged, RecordDamaged: one of its files is missing or corrupt.
        UnknownFormat: a newer release wrote it.
    """
    store = backing.store
    assert store is not None
    tables = yield from store.opening(name, checks_sizes=lost is None)
    with closing(owner_chunks(store.volume, name)) as chunks:
        header, fields = next(chunks), json.loads(next(chunks))
        keyspace = yield from load_state_incrementally(chain([header], chunks), backing)
    keyspace.context.semantics = fields["semantics"]
    attachments = AttachmentReader(store.volume)
    for db, table in tables.items():
        database = keyspace.databases[db] = Database(backing, table)
        database.cache.add_stored(fields["sizes"].get(str(db), 0))
        yield from database.deadlines.indexing()
        for position in (yield from store.indexing(table)):
            try:
                cached = yield from database.cache.preloading(position, attachments)
                database.count(cached)
            except RecordLost:
                pass
            except (LogDamaged, RecordDamaged) as error:
                if lost is None:
                    raise
                lost[db, position] = error.damage if isinstance(error, RecordDamaged) else error
            yield 0
    keyspace.select(0)
    return keyspace
