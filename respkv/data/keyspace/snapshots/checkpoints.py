"""Saves a keyspace as a checkpoint of its store, and opens it again.

The manifest holds a snapshot's header chunk, a chunk of JSON, and a snapshot's chunks for the state
outside the databases. Subtables have negative numbers among its tables. The JSON has:

    semantics   of the last entry
    sizes       of each database
    subtables   the highest number that one has had; omitted if it is 0
    hashes      by database: the head of its `ExpiringHashes`, and the positions to preload. Without
                them all flagged positions are loaded, and the hashes among them are indexed
"""

import json
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from itertools import chain
from typing import Final

from respkv.base.steps import Steps, Work
from respkv.data.keyspace.cache.attachments import AttachmentReader
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.database import Database
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.paged.forms import loading_large
from respkv.data.keyspace.snapshots.state import freeze_first_chunks, load_state_incrementally
from respkv.data.log.damage import LogDamaged
from respkv.data.storage.checkpoint import Checkpoint
from respkv.data.storage.chunk_files import read_file
from respkv.data.storage.damage import RecordDamaged, RecordLost
from respkv.data.storage.manifest import parse_manifest

WRITTEN_PER_STEP: Final = 256 << 10  # see `Cache.write_pending`; about a millisecond
COUNTED_CACHE_BYTES: Final = 128 << 20
COUNTED_SHARE_MIN: Final = 8  # with less, a huge cache would be written all the time


class KeyspaceCheckpoint:
    """Captures the state at its creation, between two entries. It must be closed."""

    def __init__(self, keyspace: Keyspace) -> None:
        store, registry = keyspace.backing.store, keyspace.backing.subtables
        assert store is not None
        databases = keyspace.databases.items()
        indexes = {db: database.expiring_hashes() for db, database in databases}  # counts changes
        for _, database in databases:
            for cached in database.cache.pinned.whole.keys:
                if registry.budget.postponed.pop(cached, None) is not None:
                    database.misplaced[cached.key] = None
        keyspace.rearrange()
        subtables = list(registry.by_number.values())
        self._cache_bytes = keyspace.backing.budget.used_bytes
        self._semantics = keyspace.context.semantics
        self._key_caches = {db: database.cache for db, database in databases}
        self._caches = [*self._key_caches.values(), *subtables]
        self._last_subtable = registry.last_number
        self._indexes = {db: index.head() for db, index in indexes.items()}
        tables = {db: cache.table for db, cache in self._key_caches.items()}
        tables.update({-each.number: each.table for each in subtables})
        self._checkpoint = Checkpoint(store, tables)
        self._first_chunks = freeze_first_chunks(keyspace, self._checkpoint.on_close)
        for key_cache in self._key_caches.values():
            key_cache.begin_checkpoint(self._checkpoint)
        for cache in self._caches:
            cache.make_pending()

    def writing(self, name: str) -> Work[int]:
        """Make it durable under this name.

        Returns the size of what it wrote whole, however little of it had changed: collections.
        The log may grow with that size, and so does a restart. A large cache therefore counts in part.

        Raises:
            OSError: see `Checkpoint.committing`.
        """
        for cache in self._caches:
            while cache.pending_count:
                cache.write_pending(WRITTEN_PER_STEP)
                yield WRITTEN_PER_STEP
        yield from self._checkpoint.committing(name, self._chunks())
        dumped_bytes = sum([cache.dumped_bytes for cache in self._key_caches.values()])
        share = min(max(self._cache_bytes / COUNTED_CACHE_BYTES, 1), COUNTED_SHARE_MIN)
        return self._checkpoint.written_bytes + int(dumped_bytes / share)

    def close(self) -> None:
        """End the checkpoint, complete or not."""
        for cache in self._caches:
            cache.pending_count = 0
        for key_cache in self._key_caches.values():
            key_cache.end_checkpoint(self._checkpoint.is_committed)
        self._checkpoint.close()

    def _chunks(self) -> Iterator[bytes]:
        caches = self._key_caches.items()
        fields: dict[str, object] = {
            "semantics": self._semantics,
            "sizes": {db: cache.saved_bytes for db, cache in caches if cache.saved_bytes},
        }
        if self._last_subtable:
            fields["subtables"] = self._last_subtable
            fields["hashes"] = {
                db: [self._indexes[db].hex(), sorted(cache.pinned.saved_positions)]
                for db, cache in caches
                if self._indexes[db]
            }
        yield next(self._first_chunks)
        yield json.dumps(fields).encode()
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
    registry = backing.subtables
    # The file is opened only once, because a checkpoint at the same index may replace it meanwhile.
    with closing(read_file(store.volume, name)) as chunks:
        manifest = parse_manifest(store.volume, name, next(chunks, b""))
        tables = yield from store.opening(manifest, checks_sizes=lost is None)
        for number in [number for number in tables if number < 0]:
            table = tables.pop(number)
            yield from store.indexing(table)
            registry.open(-number, table)
        registry.orphans = set(registry.by_number)
        header, fields = next(chunks), json.loads(next(chunks))
        registry.last_number = fields.get("subtables", 0)
        keyspace = yield from load_state_incrementally(chain([header], chunks), backing)
    keyspace.context.semantics = fields["semantics"]
    attachments = AttachmentReader(store.volume, partial(loading_large, registry))
    for db, table in tables.items():
        database = keyspace.databases[db] = Database(backing, table)
        database.cache.add_stored(fields["sizes"].get(str(db), 0))
        yield from database.deadlines.indexing()
        flagged = yield from store.indexing(table)
        if saved := fields.get("hashes", {}).get(str(db)):
            database.expiring_hashes().load(bytes.fromhex(saved[0]))
            flagged = sorted(set(saved[1]).intersection(flagged))
        for position in flagged:
            try:
                yield from database.preloading(position, attachments, saved is not None)
            except RecordLost:
                registry.orphans.clear()  # putting back an intact file undoes the loss
            except (LogDamaged, RecordDamaged) as error:
                if lost is None:
                    raise
                lost[db, position] = error.damage if isinstance(error, RecordDamaged) else error
            yield 0
    for number in registry.orphans:  # of a lost key that was deleted
        registry.by_number[number].drop()
    keyspace.select(0)
    return keyspace
