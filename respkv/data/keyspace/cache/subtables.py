"""The tables that hold the elements of paged values, each behind a cache of its own.

A *subtable* has either pages, which are named by a serial number, or the fields of one collection
as keys with string values. Its cache shares the node's budget, and is saved like that of a database.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from respkv.base.errors import InvariantViolation
from respkv.data.keyspace.cache.cache import UNLIMITED, Cache, CacheBudget
from respkv.data.keyspace.cache.cached_key import BYPASSING, CLEAN, CachedKey
from respkv.data.keyspace.cache.page import NAME_BYTES
from respkv.data.keyspace.cache.value_records import STRING, decode, memory_size
from respkv.data.keyspace.types.indexed_set import ORDERED_MAX
from respkv.data.keyspace.types.values import Container, Value, copy_value
from respkv.data.storage.damage import RecordDamaged, RecordLost
from respkv.data.storage.prefetch import Probe
from respkv.data.storage.records import SMALL_BYTES_MAX, Fetched, Records
from respkv.data.storage.store import FileHold, Store
from respkv.data.storage.table import Table, key_in, payload_in

RECENT_PAGES_MIN: Final = 8  # that a subtable without a budget keeps, whatever their size
RECENT_BYTES_MAX: Final = 256 << 10  # of the records that it keeps beside those
DIRTY_FIELDS_MAX: Final = 400_000  # more are written through, as a view copies them in one step
SLACK_BYTES_MAX: Final = 16 << 20  # the slack is evicted in one step
COPIED_RECORDS_MAX: Final = 64  # that are dirty, under a memory limit
SLACK_PAGES: Final = 256  # beside an eighth of the cache; see `Subtable.relieve`
SAMPLED_ROWS: Final = 4


class Subtable(Cache):
    """With a budget that has no limit, it only reads its records, and keeps few of them.

    Its methods raise `RecordDamaged`, perhaps after a part of a command. A `RecordLost` names `owner`.
    """

    def __init__(self, registry: Subtables, number: int, table: Table, budget: CacheBudget) -> None:
        super().__init__(table, budget)
        self.registry = registry
        self.number = number  # 0: a view
        self.last_page: int = 0
        self.owner: bytes | None = None  # the key
        self.reader: Any = None  # a weak reference to a `DeferredView` of its fields
        self.hold: FileHold | None = None  # for a view
        self._recent: dict[bytes, CachedKey] = {}
        self._last: CachedKey | None = None  # has bypassed the cache in `get`; often written next
        self._source: Subtable | None = None  # of a view, which also uses that one's cache
        self._has_elements = True
        self.add_stored(0)

    def _bypasses(self, position: int, size: int) -> bool:
        return self.budget.limit_bytes == UNLIMITED or super()._bypasses(position, size)

    def _named(self, loss: RecordLost) -> RecordLost:
        return RecordLost(loss.damage, self.owner, loss.position)

    def loss(self) -> RecordLost | None:
        """Return the error for using the value, if one of its records is known to be lost."""
        for damage, _ in self.table.lost.values():
            return RecordLost(damage, self.owner, -1)
        return None

    def relieve(self) -> None:
        """Evict own records if the cache is far above its limit, as one command can touch them all."""
        budget = self.budget
        slack = min(budget.limit_bytes >> 3, SLACK_BYTES_MAX) + SLACK_PAGES * budget.page_bytes
        while budget.used_bytes - slack > budget.limit_bytes and self._evictable.size > slack >> 1:
            self.evict_some()

    def _record(self, key: bytes, needs_value: bool) -> Fetched | None:
        self.registry.budget.progress.note(1)
        try:
            return None if self.is_complete() else self.table.find(key, needs_value)
        except RecordLost as loss:
            raise self._named(loss) from None

    # --- pages; a `CachedKey` is valid until `relieve` ----------------------------------------

    def page(self, name: bytes) -> CachedKey:
        """Return an existing page."""
        cached = self.by_key.get(name)
        if cached is not None:
            cached.is_used = True
            return cached
        if self.budget.limit_bytes == UNLIMITED:
            return self._recent_page(name)
        record = self._record(name, True)
        if record is None:
            raise InvariantViolation("a page of a collection is missing")
        return self._loaded(name, record, False)

    def _recent_page(self, name: bytes) -> CachedKey:
        cached = self._recent.get(name)
        if cached is None:
            mean_bytes = self.table.live_bytes // max(self.table.count, 1)
            if (len(self._recent) - RECENT_PAGES_MIN) * mean_bytes > RECENT_BYTES_MAX:
                self._recent.clear()
            self.budget.misses += 1
            position = self.known_position(name)
            shared = self._cached_at(position)
            if shared is None:
                body = self._scan(position, position + 1)[0]
                page = decode(body[0], payload_in(body))
            else:
                page = copy_value(shared.value)
            cached = self._recent[name] = CachedKey(name, page, position)
        return cached

    def read_pages(self, names: list[bytes]) -> list[Value]:
        """Return existing pages without caching them; adjacent records are read together."""
        found: list[Value] = []
        places = [self._located(name) for name in names]
        while len(found) < len(places):
            first, count = places[len(found)], 1
            if first.slot != BYPASSING:
                found.append(first.value)
                continue
            for place in places[len(found) + 1 :]:
                if place.slot != BYPASSING or place.position != first.position + count:
                    break
                count += 1
            bodies = self._bodies(first.position, first.position + count)
            found += [decode(body[0], payload_in(body)) for body in bodies]
        return found

    def needs_probes(self) -> bool:
        """Return whether pages may be cold. In an export, probes only disturb the readahead."""
        volume = self.table.records.volume
        is_export = (
            self.budget.limit_bytes == UNLIMITED and volume is not None and volume.reads_ahead
        )
        return not (is_export or self.is_complete() or (self._source or self).is_complete())

    def warm_page(self, name: bytes, probe: Probe, is_needed: bool) -> CachedKey | None:
        """Probe a page. If it `is_needed`, return it unless that would wait for the device."""
        cached = self.by_key.get(name) or self._recent.get(name)
        if cached is not None:
            return cached
        cold = len(probe.cold)
        probe.add_record(self.table, name, True)
        if is_needed and len(probe.cold) == cold and self.table.likely_address(name):
            with suppress(RecordDamaged):  # the command reports it
                return self.page(name)
        return None

    def changing(self, cached: CachedKey) -> None:
        """Call it before a page changes, and `resize` afterwards."""
        if cached.dirty_in != self.epoch:
            assert cached.slot != BYPASSING
            self.will_change(cached)

    def add_page(self, page: Container) -> bytes:
        """Store a new page, and return its name."""
        self.last_page += 1
        name = self.last_page.to_bytes(NAME_BYTES, "little")
        self.add(name, page)
        return name

    def free_page(self, name: bytes) -> None:
        """Remove an existing page, without reading it."""
        self.remove(self._located(name))

    def known_position(self, key: bytes) -> int:
        """Return the position of an existing key. That reads a record only if hashes collide."""
        return self._located(key).position

    def _located(self, key: bytes) -> CachedKey:
        self.registry.budget.progress.note(1)
        cached = self.by_key.get(key)
        if cached is not None:
            return cached
        positions = self.table.candidates(key)
        for position in positions:
            if len(positions) == 1 or key_in(self._bodies(position, position + 1)[0]) == key:
                return CachedKey(key, b"", position)
        raise InvariantViolation("an element of a collection is missing")

    # --- fields, in the order of an `IndexedSet` -----------------------------------------------

    def get(self, key: bytes) -> bytes | None:
        """Return the value of a field; None if it is absent."""
        cached = self.by_key.get(key)
        if cached is None:
            self.relieve()
            record = self._record(key, True)
            if record is None:
                return None
            cached = self._loaded(key, record, True)
            self._last = (
                cached if cached.slot == BYPASSING and record.size < SMALL_BYTES_MAX else None
            )
        else:
            cached.is_used = True
            self.budget.hits += 1
        value = cached.value
        assert isinstance(value, bytes)
        return value

    def put(self, key: bytes, value: bytes) -> Value | None:
        """Store a field, and return its former value, which may be `Unloaded` if it is long."""
        self._detach_reader()
        cached, last, self._last = self.by_key.get(key), self._last, None
        if cached is not None:
            old, cached.is_used = cached.value, True
            self.budget.hits += 1
            self.changing(cached)
            cached.value = value
            if len(value) != memory_size(old):
                self.resize(cached)
            self._limit_dirty(cached)
            return old
        if last is not None and last.key == key:
            self.table.write(last.position, key, STRING, value, False)
            return last.value
        self.relieve()
        cached = self._head(key)
        if cached is None:
            self._limit_dirty(self.add(key, value))
            return None
        old = cached.value
        self.overwrite(cached, value)
        self._limit_dirty(cached)
        return old

    def _detach_reader(self) -> None:
        if self.reader is not None and (reader := self.reader()) is not None:
            reader.detach()
        self.reader = None

    def _limit_dirty(self, cached: CachedKey) -> None:
        if self.dirty_count > DIRTY_FIELDS_MAX and cached.dirty_in != CLEAN and self._first_number:
            self._write(cached)

    def append(self, keys: list[bytes], values: list[bytes]) -> None:
        """Store fields, all distinct and new."""
        self._detach_reader()
        for at in range(len(keys)):
            self._limit_dirty(self.add(keys[at], values[at]))
        self.relieve()

    def pop(self, key: bytes) -> Value | None:
        """Remove a field, and return its value like `put`."""
        cached = self.by_key.get(key) or self._head(key)
        if cached is None:
            return None
        self._close_gap(cached)
        return cached.value

    def discard(self, key: bytes) -> None:
        """Remove an existing field, without reading it."""
        self._close_gap(self._located(key))

    def _head(self, key: bytes) -> CachedKey | None:
        record = self._record(key, False)
        if record is None:
            return None
        self._count_miss(key, record)
        return self._uncached(key, record)

    def _close_gap(self, cached: CachedKey) -> None:
        self._detach_reader()
        self._last = None
        count = self.table.count
        if count <= ORDERED_MAX:  # only the removed field rises, so compaction misses no other
            for position in range(cached.position, count - 1):
                self.swap(position, position + 1)
            cached.position = count - 1
        self.remove(cached)

    def rows(self, start: int, end: int) -> tuple[list[bytes], list[bytes]]:
        """Return the fields and values at some positions. It may cache them, but evicts none."""
        keys: list[bytes] = []
        values: list[bytes] = []
        end, stop = min(end, self.table.count), start
        while start < end:
            cached = self._cached_at(start)
            if cached is not None:
                value = cached.value
                assert isinstance(value, bytes)
                keys.append(cached.key)
                values.append(value)
                start += 1
                continue
            stop = max(stop, start + 1)
            # Stopping at each row that the source has cached would make many short reads.
            while stop < end and stop not in self.by_position:
                stop += 1
            for body in self._scan(start, stop):
                keys.append(key_in(body))
                values.append(payload_in(body))
                start += 1
        return keys, values

    def _cached_at(self, position: int) -> CachedKey | None:
        cached, source = self.by_position.get(position), self._source
        if cached is not None:
            cached.is_used = True
        elif source is not None and (cached := source._cached_at(position)) is not None:
            is_same = cached.dirty_in == CLEAN and self.table.shares_record(source.table, position)
            return cached if is_same else None
        return cached

    def _scan(self, start: int, end: int) -> list[bytes]:
        bodies, owner = self._bodies(start, end), self._source or self
        if owner.budget.limit_bytes != UNLIMITED and owner._caches_scan(
            len(bodies), SLACK_BYTES_MAX
        ):
            for at, body in enumerate(bodies, start):
                if owner._cached_at(at) is None and self.table.shares_record(owner.table, at):
                    owner._insert_record(key_in(body), at, body).is_used = True
        return bodies

    def _bodies(self, start: int, end: int) -> list[bytes]:
        try:
            return self.table.read_adjacent(start, end)
        except RecordLost as loss:
            raise self._named(loss) from None

    def probe_field(self, key: bytes, probe: Probe) -> None:
        """Probe the record that `get` would read, if any."""
        if key not in self.by_key and not self.is_complete():
            probe.add_record(self.table, key, True)

    def probe_rows(self, start: int, end: int, probe: Probe) -> None:
        """Probe the records that `rows` would read: a few, and all if one of those is cold."""
        if (self._source or self).is_complete():
            return
        self.probe_positions(range(start, end), probe)

    def probe_positions(self, wanted: Iterable[int], probe: Probe) -> None:
        """Like `probe_rows`, for any positions."""
        positions = [at for at in wanted if at not in self.by_position]
        sample = Probe()
        for position in positions[:: len(positions) // SAMPLED_ROWS + 1]:
            sample.add_position(self.table, position, True)
        for position in positions if sample.cold else []:
            probe.add_position(self.table, position, True)

    # --- copies, which share the records -------------------------------------------------------

    def copy(self, registry: Subtables) -> Subtable:
        """Return an independent copy. The store of `registry` must have this one's files."""
        self._write_before_copy()
        return self._copy_to(registry.add(self.table.copy(registry.records())))

    def view(self) -> Subtable:
        """Return a copy that is only read, and keeps the present files while it is referenced."""
        self._write_before_copy()
        view = Subtable(
            self.registry, 0, self.table.copy(self.table.records), CacheBudget(UNLIMITED)
        )
        assert self.registry.store is not None
        view._source, view.budget.page_bytes = self, self.budget.page_bytes
        size = self._copy_to(view).budget.used_bytes + view.table.memory_bytes()
        view.hold = FileHold(self.registry.store, size)
        view.table.kept_files = view.hold.files
        return view

    def _write_before_copy(self) -> None:
        """A copy duplicates the dirty records, for which a memory limit leaves no room."""
        if self.budget.is_tight and self.dirty_count > COPIED_RECORDS_MAX:
            for cached in self._evictable.keys:
                if cached.dirty_in != CLEAN and not self.table.records.is_stalled:
                    self._write(cached)

    def _copy_to(self, other: Subtable) -> Subtable:
        other.last_page, other.owner = self.last_page, self.owner
        for cached in self._evictable.keys if self.dirty_count else []:
            if cached.dirty_in != CLEAN:
                other._add_dirty(cached, cached.position)
        return other

    def selected(self, positions: Iterable[int]) -> Subtable:
        """Return a new subtable with the fields at these positions."""
        other = self.registry.new()
        for position in positions:
            cached = self.by_position.get(position)
            if cached is None or cached.dirty_in == CLEAN:
                other.table.append_shared(self.table, position)
            else:
                other._add_dirty(cached, other.table.append())
        other.add_stored(0)
        return other

    def _add_dirty(self, original: CachedKey, position: int) -> None:
        cached = CachedKey(original.key, copy_value(original.value), position)
        cached.dirty_in = self.epoch
        self.dirty_count += 1
        self._insert(cached)

    def drop(self) -> None:
        self._detach_reader()
        self.registry.by_number.pop(self.number, None)
        super().drop()


class Subtables:
    """The subtables of one store. Each belongs to one value, which must `drop` it."""

    def __init__(self, store: Store | None, budget: CacheBudget) -> None:
        self.store = store
        self.budget = budget
        self.by_number: dict[int, Subtable] = {}
        self.last_number: int = 0
        self.orphans: set[int] = set()  # while a checkpoint is opened

    def may_page(self) -> bool:
        """Return whether collections may get pages. Whoever only reads a store sets no limit."""
        store = self.store
        return store is not None and not store.is_closed and self.budget.limit_bytes != UNLIMITED

    def records(self) -> Records:
        """Return the record files."""
        return Records(None) if self.store is None else self.store.records

    def new(self) -> Subtable:
        """Return an empty subtable."""
        return self.add(self.new_table(0))

    def add(self, table: Table) -> Subtable:
        """Return a subtable with a new number, for a table that may share records."""
        self.last_number += 1
        if self.store is not None:
            self.store.note_copy(table)
        return self.open(self.last_number, table)

    def open(self, number: int, table: Table) -> Subtable:
        """Return the subtable for a table of a checkpoint."""
        subtable = self.by_number[number] = Subtable(self, number, table, self.budget)
        return subtable

    def adopt(self, number: int, last_page: int) -> Subtable:
        """Return the subtable that a head names. A checkpoint has no table for an empty one."""
        subtable = self.by_number.get(number) or self.open(number, self.new_table(0))
        subtable.last_page = last_page
        self.orphans.discard(number)
        return subtable

    def new_table(self, columns: int) -> Table:
        """Return an empty table of the store."""
        return Table(self.records(), 0 if self.store is None else self.store.seed, columns)
