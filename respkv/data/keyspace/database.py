"""Numbered databases: values by key, and keys by position for random picks and scans."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from respkv.base.steps import Steps
from respkv.data.keyspace.cache.attachments import AttachmentReader
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.cached_key import CLEAN, CachedKey
from respkv.data.keyspace.cache.keys import KeyCache
from respkv.data.keyspace.cache.origins import REMOVED_MAX, Origins
from respkv.data.keyspace.cache.subtables import Subtable, Subtables
from respkv.data.keyspace.cache.value_records import decode
from respkv.data.keyspace.expires import Deadlines, window_end_ms
from respkv.data.keyspace.lru_lfu import AccessHistory
from respkv.data.keyspace.paged.expiring_hashes import ExpiringHashes
from respkv.data.keyspace.paged.forms import in_other_form, is_misplaced, open_paged
from respkv.data.keyspace.types.field_deadlines import NEVER
from respkv.data.keyspace.types.hash import Hash, has_only_expired_fields
from respkv.data.keyspace.types.memory_estimate import KEY_BYTES
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import Container, Value
from respkv.data.storage.damage import RecordLost
from respkv.data.storage.prefetch import Probe
from respkv.data.storage.records import SMALL_BYTES_MAX, size_at
from respkv.data.storage.store import FileHold
from respkv.data.storage.table import Table, key_in, payload_in

COLUMNS: Final = 2  # of a table: the arrays of `Deadlines`


class Database:
    """Values by key, and keys at dense positions.

    When a key is removed, the last key takes its position. This order is replicated state: it
    follows from the log alone, and SCAN cursors are positions, so a scan survives a leader change.
    A key that the same entry writes again returns to its position; see `cache/origins.py`.

    Only the package `keyspace` uses `cache`. Other code calls the methods under "stored keys". These
    include expired keys that were not removed yet, return values in either form, and record no access
    or change. They may read from disk, and raise `RecordDamaged`.
    """

    def __init__(self, backing: Backing | None = None, table: Table | None = None) -> None:
        backing = backing or Backing()
        table = table or backing.subtables.new_table(COLUMNS)
        self.deadlines = Deadlines(table.columns[0], table.columns[1])
        self.registry: Subtables = backing.subtables
        self._expiring_hashes = ExpiringHashes(self.registry)  # stale for the `uncounted` keys
        self.cache = KeyCache(table, self.deadlines, backing.budget, self._expiring_hashes.update)
        self.origins: Origins | None = None  # from an entry's first removal to its end
        self.misplaced: dict[bytes, None] = {}  # their values may need another form: `paging.py`
        # Node-local estimates, not replicated: see `memory_estimate.py` and `lru_lfu.py`.
        self.uncounted: dict[bytes, None] = {}  # keys whose memory estimate is stale
        self.accesses = AccessHistory()
        # The keys of small unpacked values, noted before and during the current round of
        # `packing.py`. A key is in at most one of them, and may be gone by now.
        self.unpacked_earlier: dict[bytes, None] = {}
        self.unpacked_lately: dict[bytes, None] = {}
        self.walks: list[Callable[[], Any]] = []  # weak references to each `KeyWalk`
        self.views: list[Callable[[], Any]] = []  # likewise, to each `DatabaseView`
        self.round_end_ms: int = 0
        self.unpackings: int = 0  # since the last step of packing

    # --- stored keys -------------------------------------------------------------------------

    def size(self) -> int:
        """Return the number of keys."""
        return self.cache.table.count

    def contains(self, key: bytes) -> bool:
        """Return whether `key` is stored."""
        return self.cache.head(key) is not None

    def glance(self, key: bytes) -> Value | None:
        """Like `peek`, but the value may be `Unloaded`."""
        cached = self.cache.head(key)
        return None if cached is None else cached.value

    def loss_of(self, key: bytes) -> RecordLost | None:
        """Return the error for reading `key`, if its value is known to be lost."""
        table, cached = self.cache.table, self.cache.by_key.get(key)
        if cached is not None:
            return self.paged_loss_of(key)
        cached = self.cache.head(key) if table.likely_address(key) in table.lost else None
        return None if cached is None else cached.loss()

    def has_lost_keys(self) -> bool:
        """Return whether `loss_of` may find any."""
        volume = self.cache.table.records.volume
        if volume is None or not volume.loss_changes:
            return False
        return any([len(table.lost) > 0 for table in self.tables()])

    def paged_loss_of(self, key: bytes) -> RecordLost | None:
        """Like `loss_of`, only for a paged value. It is lost if one of its records is."""
        value = self.get_cached(key)
        for subtable in value.subtables() if isinstance(value, Container) else []:
            loss: RecordLost | None = subtable.loss()
            if loss is not None:
                return RecordLost(loss.damage, key, loss.position)
        return None

    def subtables(self) -> list[Subtable]:
        """Return those of the paged values, and that of the index of expiring hashes."""
        found = self._expiring_hashes.subtables()
        for cached in self.cache.pinned.paged.keys:
            found += cached.value.subtables() if isinstance(cached.value, Container) else []
        return found

    def tables(self) -> list[Table]:
        """Return the table of the keys, and those of the `subtables`."""
        return [self.cache.table, *[subtable.table for subtable in self.subtables()]]

    def get(self, key: bytes) -> Value | None:
        """Return the value of `key`, None if it is not stored; it is cached then."""
        cached = self.cache.find(key)
        return None if cached is None else cached.value

    def peek(self, key: bytes) -> Value | None:
        """Like `get`, without caching the key."""
        cached = self.cache.by_key.get(key)
        if cached is not None:
            return cached.value
        record = None if self.cache.is_complete() else self.cache.table.find(key)
        return None if record is None else decode(record.data[0], payload_in(record.data))

    def get_cached(self, key: bytes) -> Value | None:
        """Return the value of `key` if it is in memory."""
        cached = self.cache.by_key.get(key)
        return None if cached is None else cached.value

    def may_be_uncached(self, key: bytes) -> bool:
        """Return whether `key` may exist only on disk, without reading the disk."""
        return key not in self.cache.by_key and not self.cache.is_complete()

    def expiring_hash(self, key: bytes) -> Hash | None:
        """Return the value of `key` if it is a hash with field deadlines; no other is loaded."""
        cache = self.cache
        cached = cache.by_key.get(key)
        if (
            cached is None
            and self._expiring_hashes.earliest_ms != NEVER
            and any([cache.table.is_flagged(at) for at in cache.table.candidates(key)])
        ):
            cached = cache.head(key)
        value = None if cached is None else cached.value
        return value if isinstance(value, Hash) and value.deadlines is not None else None

    def deadline(self, key: bytes) -> int | None:
        """Return the deadline of `key`, None if it has none or is not stored."""
        cached = self.cache.by_key.get(key)
        if cached is None and self.deadlines.count:
            cached = self.cache.head(key)
        return None if cached is None or cached.deadline_ms < 0 else cached.deadline_ms

    def rewrite_bytes(self, key: bytes) -> int:
        """Estimate how much must be written if `key` is renamed, without reading it."""
        cached = self.cache.by_key.get(key)
        if cached is None:
            return self.likely_bytes(key)
        return cached.size if cached.dirty_in == CLEAN and not cached.is_pinned else 0

    def disk_bytes(self, key: bytes) -> int:
        """Estimate how much more the disk must hold if `key` changes, without reading it."""
        cached = self.cache.by_key.get(key)
        if cached is None:
            return self.likely_bytes(key)
        if key in self.cache.pinned.files:
            return cached.size
        return size_at(self.cache.table.address(cached.position)) if cached.dirty_in == CLEAN else 0

    def key_at(self, position: int) -> bytes | None:
        """Return the key at a position below `size()`; None if its name is lost."""
        cached = self.cache.by_position.get(position)
        if cached is not None:
            return cached.key
        try:
            return key_in(self.cache.table.read_head(position).data)
        except RecordLost as loss:
            return loss.key

    def check_name(self, position: int) -> None:
        """Raise `RecordLost` if `key_at` has no name for a position."""
        loss = self.cache.head_at(position).loss()
        if loss is not None and loss.key is None:
            raise loss

    def item_at(self, position: int) -> tuple[bytes, Value]:
        """Return the key and the value at a position below `size()`."""
        cached = self.cache.by_position.get(position)
        if cached is not None:
            return cached.key, cached.value
        body = self.cache.table.read(position)
        return key_in(body), decode(body[0], payload_in(body))

    def probe_key(self, key: bytes, probe: Probe, needs_value: bool) -> Container | None:
        """Probe the record or the head that a lookup of `key` would read; return a paged value."""
        cache = self.cache
        cached = cache.by_key.get(key)
        if cached is not None:
            cached.is_used = True  # so that it is still cached at the lookup
            if cached.is_pinned and isinstance(cached.value, Container) and cached.value.is_paged():
                return cached.value
        elif not cache.is_complete():
            probe.add_record(cache.table, key, needs_value)
        return None

    def likely_bytes(self, key: bytes) -> int:
        """Estimate the size of a key's value, without reading a record; 0 if it is missing."""
        cache = self.cache
        cached = cache.by_key.get(key)
        if cached is not None:
            if key not in self.uncounted and isinstance(cached.value, Container):
                return cached.size - len(key)
            value = cached.value
            if isinstance(value, Stream) and len(value.groups) > 1:  # visits none of them
                return max(cached.size, value.nodes.memory_bytes())
            return value.memory_bytes() if isinstance(value, Container) else len(value)
        address = 0 if cache.is_complete() else cache.table.likely_address(key)
        return int(size_at(address)) if address else 0

    def probe_position(self, position: int, probe: Probe, needs_value: bool = False) -> int:
        """Like `probe_key`, for a position below `size()`; return the bytes to be read."""
        if position in self.cache.by_position:
            return 0
        probe.add_position(self.cache.table, position, needs_value)
        size = int(size_at(self.cache.table.address(position)))
        return size if needs_value else min(size, SMALL_BYTES_MAX)

    def probe_range(
        self, start: int, end: int, bytes_max: int, probe: Probe, needs_values: bool = False
    ) -> int:
        """Probe from `end` down to `start`, or about `bytes_max`; return the last position."""
        if self.cache.is_complete():
            return start
        while end > start and bytes_max > 0:
            end -= 1
            bytes_max -= self.probe_position(end, probe, needs_values)
        return end

    def copy_keys(self) -> list[bytes]:
        """Return a new list of the keys that have a name."""
        return [key for at in range(self.size()) if (key := self.key_at(at)) is not None]

    def scan_end(self) -> int:
        """Return the cursor at which a scan begins."""
        return self.size() if self.origins is None else self.origins.end

    def page_positions(self, start: int, end: int) -> list[int]:
        """Return the positions that a scan visits between the cursors `end` and `start`."""
        origins, size = self.origins, self.size()
        if origins is None:
            return list(range(min(end, size) - 1, start - 1, -1))
        found = [origins.position_of(origin, size) for origin in range(end - 1, start - 1, -1)]
        return [position for position in found if position >= 0]

    def page_keys(self, start: int, end: int) -> list[bytes]:
        """Return the keys at the `page_positions` that have a name."""
        keys = [self.key_at(position) for position in self.page_positions(start, end)]
        return [key for key in keys if key is not None]

    def iter_keys(self) -> Iterator[bytes]:
        """Iterate over the keys by position; none may be added or removed meanwhile."""
        for position in range(self.size()):
            if (key := self.key_at(position)) is not None:
                yield key

    def iter_items(self) -> Iterator[tuple[bytes, Value, int | None]]:
        """Like `iter_keys`, with each key's value and deadline."""
        for position in range(self.size()):
            key, value = self.item_at(position)
            deadline_ms = self.deadlines.at(position)
            yield key, value, None if deadline_ms < 0 else deadline_ms

    def load(self, key: bytes, value: Value) -> None:
        """Append a new key of a snapshot."""
        if isinstance(value, Container) and is_misplaced(value, self.registry):
            value = in_other_form(value, self.registry)
        if not self.cache.add_cold(key, value):
            self.count(self.cache.add(key, value))

    def preloading(
        self, position: int, attachments: AttachmentReader, has_index: bool
    ) -> Steps[None]:
        """Load a flagged key of an opened checkpoint, which may lack the `expiring_hashes`."""
        cached = yield from self.cache.preloading(
            position, attachments, partial(open_paged, self.registry)
        )
        if not has_index and isinstance(cached.value, Hash) and cached.value.deadlines is not None:
            cached.value.deadlines.indexed_ms = NEVER
        self.count(cached)
        if cached.dirty_in == CLEAN:
            self.cache.unload(cached.key)

    def load_deadline(self, position: int, deadline_ms: int) -> None:
        """Add the next deadline of a snapshot."""
        self.deadlines.set(position, -1, deadline_ms)
        cached = self.cache.by_position.get(position)
        if cached is not None:
            cached.deadline_ms = deadline_ms

    def change_form(self, key: bytes, value: Container) -> None:
        """Replace the container at `key` by its packed or unpacked equivalent."""
        cached = self.stored(key)
        cached.value = value
        self.count(cached)

    # --- cached keys -------------------------------------------------------------------------

    def stored(self, key: bytes) -> CachedKey:
        """Return a key that is known to be stored."""
        cached = self.cache.find(key)
        if cached is None:
            raise KeyError(key)
        return cached

    def located(self, key: bytes) -> CachedKey:
        """Like `stored`, without loading the value."""
        cached = self.cache.head(key)
        if cached is None:
            raise KeyError(key)
        return cached

    def set_deadline(self, cached: CachedKey, deadline_ms: int) -> None:
        """Give a key a deadline, or move the one it has, to the end of its bucket."""
        self.deadlines.set(cached.position, cached.deadline_ms, deadline_ms)
        cached.deadline_ms = deadline_ms

    def clear_deadline(self, cached: CachedKey) -> None:
        """Remove the deadline that a key has."""
        self.deadlines.clear(cached.position, cached.deadline_ms)
        cached.deadline_ms = -1

    def remove(self, cached: CachedKey) -> None:
        """Remove a key."""
        if self.views:
            self.before_change(cached.key)
        if self.walks:
            for walk in self._live_walks():
                walk.before_removal(cached.position)
        self.cache.remove(cached)
        self.discount(cached)
        if self.deadlines.count:
            if cached.deadline_ms >= 0:
                self.clear_deadline(cached)
            self.deadlines.key_removed(cached.position, self.size())
        self.accesses.key_removed(cached.position, self.size())
        if self.origins is not None:
            self.origins.key_removed(cached.position, self.size())

    def keep_origin(self, cached: CachedKey) -> bool:
        """Remember the origin of a key that is about to be removed, until `use_origins`.

        Return False if the earlier ones had to be forgotten for that.
        """
        origins = earlier = self.origins
        if origins is None or len(origins.removed) >= REMOVED_MAX:
            origins = Origins(self.size())
            self.use_origins(origins)
        origins.removed[cached.key] = origins.at(cached.position)
        return earlier is None or origins is earlier

    def origins_after_flush(self) -> Origins:
        """Return the origins for an empty database that replaces this one."""
        own, after = self.origins or Origins(self.size()), Origins(self.scan_end())
        after.removed = own.removed
        for position in range(self.size()):
            if (key := self.key_at(position)) is not None:
                after.removed[key] = own.at(position)
        return after

    def use_origins(self, origins: Origins | None) -> None:
        """Replace the origins. After None, no position can rise above its present value."""
        self.origins = origins
        self.cache.table.may_swap = origins is not None

    def move_to_origin(self, added: CachedKey, origins: Origins) -> None:
        """Move a key that was just appended to its origin, unless that is above the last position.

        The key that it displaces becomes the last one, and the same rule applies to that.
        """
        last, origin = added.position, origins.assign(added.key)
        position = min(origin, last)
        while origin < last:
            self._swap_with_last(origin)
            origin = origins.take(origin)
        origins.put(last, origin)
        added.position = position  # also if it is not cached

    def _swap_with_last(self, position: int) -> None:
        if self.walks:
            for walk in self._live_walks():
                walk.before_swap(position)
        last = self.size() - 1
        self.cache.swap(position, last)
        if self.deadlines.count:
            self.deadlines.swap(position, last, self.size())
        self.accesses.swap(position, last)

    def drop(self) -> None:
        """Leave the store; the database must not be freed while it has `walks` or `views`."""
        readers, store = self._live_walks() + self.live_views(), self.registry.store
        if readers and store is not None and not store.is_closed:
            hold = FileHold(store)  # keeps the records for them, as compaction no longer will
            for table in self.tables():
                table.kept_files = hold.files
            for reader in readers:
                reader.hold = hold
        self.uncounted.clear()
        if self.registry.may_page():
            self.cache.write_pending_paged()
        for subtable in self.subtables():
            subtable.drop()
        self.cache.drop()

    def before_change(self, key: bytes) -> None:
        """Announce to the views that the container at `key` may be changed, replaced or removed."""
        for view in self.live_views():
            view.before_change(key)

    def live_views(self) -> list[Any]:
        """Return each `DatabaseView`."""
        return [view for each in self.views.copy() if (view := each()) is not None]

    def _live_walks(self) -> list[Any]:
        return [walk for each in self.walks.copy() if (walk := each()) is not None]

    # --- expiry ------------------------------------------------------------------------------

    def expiring_hashes(self) -> ExpiringHashes:
        """Return the index of hashes with field deadlines, brought up to date."""
        if self.uncounted:
            self.count_changed()
        return self._expiring_hashes

    def may_have_expired(self, now_ms: int) -> bool:
        """Return False if no key and no field can have expired by `now_ms`."""
        if self.deadlines.count and window_end_ms(self.deadlines.first_window() - 1) < now_ms:
            return True
        return self.expiring_hashes().earliest_ms < now_ms

    def unexpired(self, keys: list[bytes], now_ms: int) -> list[bytes]:
        """Return the keys that have not expired, nor all their fields; possibly the same list."""
        if not self.may_have_expired(now_ms):
            return keys
        return [key for key in keys if not self.has_expired(key, now_ms)]

    def has_expired(self, key: bytes, now_ms: int) -> bool:
        """Return whether a stored key, or each of its fields, has expired."""
        deadline_ms = self.deadline(key)
        if deadline_ms is not None and deadline_ms < now_ms:
            return True
        return has_only_expired_fields(self.expiring_hash(key), now_ms)

    def next_expiry_ms(self, key: bytes, now_ms: int) -> int:
        """Return the next deadline of `key` or its fields; -1 if there is none or the key is absent."""
        deadline_ms, value = self.deadline(key), self.expiring_hash(key)
        next_ms = NEVER if deadline_ms is None else deadline_ms
        if value is not None and value.deadlines is not None:
            if has_only_expired_fields(value, now_ms):
                return -1
            next_ms = min(next_ms, value.deadlines.next_ms(now_ms))
        return next_ms if now_ms <= next_ms < NEVER else -1

    # --- node-local memory accounting --------------------------------------------------------

    def unpacked_count(self) -> int:
        """Return how many keys are noted as holding a small unpacked value."""
        return len(self.unpacked_earlier) + len(self.unpacked_lately)

    def cached_keys(self) -> int:
        """Return the number of keys whose values are in memory."""
        return len(self.cache.by_key)

    def pinned_bytes(self) -> int:
        """Return the memory of the values that are never evicted, and of the heads of paged ones."""
        return self.cache.pinned.whole.size + sum(self.cache.pinned.heads.values())

    def index_bytes(self) -> int:
        """Return the memory of the index, the deadlines and the LRU/LFU data."""
        others = [self.accesses.words, *self.deadlines.unsaved_arrays()]
        size = sum(words.memory_bytes() for words in others)
        for table in self.tables():
            size += table.memory_bytes() + sum(each.journal_bytes() for each in table.arrays())
        return size

    def used_bytes(self) -> int:
        """Return the memory that the keys and values would take without a limit on the cache."""
        return self.cache.data_bytes() + KEY_BYTES * self.size()

    def count(self, cached: CachedKey) -> None:
        """Estimate the memory of a value that was replaced or changed, and `track` it."""
        self.cache.resize(cached)
        self.track(cached)

    def track(self, cached: CachedKey) -> None:
        """Note a value for packing or for paging, and index the deadlines of fields."""
        key, value = cached.key, cached.value
        if isinstance(value, Container):
            if cached.is_pinned or value.may_need_other_form(self.cache.budget.paged_elements):
                self.misplaced[key] = None
                for subtable in value.subtables():
                    subtable.owner = key
            if value.is_small() and key not in self.unpacked_earlier:
                self.unpacked_lately[key] = None
            elif isinstance(value, Hash) and value.deadlines is not None:
                self._expiring_hashes.update(key, value.deadlines)

    def count_changed(self) -> None:
        """Estimate the memory of the values at the `uncounted` keys again."""
        for key in list(self.uncounted):
            cached = self.cache.by_key.get(key)
            if cached is not None:
                if isinstance(cached.value, Stream) and cached.value.may_count_later():
                    continue
                self.count(cached)
            del self.uncounted[key]

    def discount(self, cached: CachedKey) -> None:
        """Undo `track` for a value that is leaving its key."""
        value = cached.value
        if isinstance(value, Hash) and value.deadlines is not None:
            self._expiring_hashes.remove(cached.key, value.deadlines)


class Databases:
    """A keyspace's databases. Each is created on first use, and costs nothing before.

    Which empty databases exist differs between replicas, so no replicated state may depend on it.
    The lists of `values` and `items` never change, and so may be iterated in steps.
    """

    def __init__(self, count: int, backing: Backing) -> None:
        self._count = count
        self._backing = backing
        self._by_number: list[Database | None] = []
        self._items: list[tuple[int, Database]] = []
        self._values: list[Database] = []

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, db: int) -> Database:
        database = self._by_number[db] if 0 <= db < len(self._by_number) else None
        if database is None:
            database = self[db] = Database(self._backing)
        return database

    def __setitem__(self, db: int, database: Database) -> None:
        if not 0 <= db < self._count:
            raise IndexError(f"database {db} is out of range")
        self._by_number += [None] * (db + 1 - len(self._by_number))
        self._by_number[db] = database
        self._items, self._values = [], []

    def items(self) -> list[tuple[int, Database]]:
        """Return the databases that exist, with their numbers, in ascending order."""
        if not self._items:
            self._items = [
                (db, each) for db, each in enumerate(self._by_number) if each is not None
            ]
        return self._items

    def values(self) -> list[Database]:
        """Return the databases that exist, in ascending order."""
        if not self._values:
            self._values = [database for _, database in self.items()]
        return self._values

    def resize(self, count: int) -> list[Database]:
        """Keep `count` databases, or more if later ones hold keys; return those that are removed."""
        self._count = max([count, *[db + 1 for db, each in self.items() if each.size()]])
        removed = [each for db, each in self.items() if db >= self._count]
        del self._by_number[self._count :]
        self._items, self._values = [], []
        return removed


NO_DATABASES: Final = Databases(0, Backing())
