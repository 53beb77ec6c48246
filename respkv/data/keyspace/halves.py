"""Divides a database by slot into two copies, while it is in use; see "Splits" in DESIGN.md."""

from struct import Struct
from typing import Final

from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.value_records import (
    decode,
    element_count,
    encode,
    memory_size,
    needs_pinning,
)
from respkv.data.keyspace.database import Database
from respkv.data.keyspace.lazyfree import LazyFreeQueue
from respkv.data.keyspace.paged.forms import reloaded
from respkv.data.keyspace.paging import RELOADED_ELEMENTS
from respkv.data.keyspace.slots import Layout, slot_of
from respkv.data.keyspace.types.values import Container, Value
from respkv.data.storage.prefetch import Probe
from respkv.data.storage.records import Records, size_at

_STATE: Final = Struct("<sIII")
_NO_ACCESS: Final = -(1 << 60)


class Half:
    """The copy of one side, in a store of its own."""

    def __init__(self, backing: Backing) -> None:
        self.backing = backing
        self.database = Database(backing)
        self._shares_files: bool | None = None  # not tried yet

    def adopt(self, value: Container) -> Container:
        """Return a copy of a paged value whose store is about to close. It shares the records."""
        registry, subtables = self.backing.subtables, value.subtables()
        if self._shares_files is None and registry.store is not None:
            try:
                registry.store.share_files(subtables[0].registry.store)
                self._shares_files = True
            except OSError:
                self._shares_files = False
        if not self._shares_files:
            return reloaded(value, registry)
        return value.with_subtables([each.copy(registry) for each in subtables])

    def put(self, key: bytes, value: Value, deadline_ms: int) -> int:
        """Store a key and return its position. If only the value is new, no order changes."""
        database = self.database
        cached = database.cache.find(key)
        if cached is None:
            database.load(key, value)
            if deadline_ms >= 0:
                database.load_deadline(database.size() - 1, deadline_ms)
            return database.size() - 1
        database.cache.will_change(cached)
        database.discount(cached)
        _drop_pages(cached.value)
        cached.value = value
        database.count(cached)
        if deadline_ms < 0 <= cached.deadline_ms:
            database.clear_deadline(cached)
        elif deadline_ms != cached.deadline_ms:
            database.set_deadline(cached, deadline_ms)
        return cached.position

    def discard(self, key: bytes) -> None:
        """Remove a key, if it is stored."""
        cached = self.database.cache.find(key)
        if cached is not None:
            self.database.remove(cached)
            _drop_pages(cached.value)


def _drop_pages(value: Value) -> None:
    for subtable in value.subtables() if isinstance(value, Container) else []:
        subtable.drop()


class Halves:
    """Copies from the last position down, and follows the changes of what it has passed.

    `layout` is that after the split. There is no `upper` half where nothing needs the child.
    """

    def __init__(self, source: Database, layout: Layout, lower: Half, upper: Half | None) -> None:
        self.source = source
        self.layout = layout
        self.lower = lower
        self.upper = upper
        self.first_upper_slot: int = layout.slots[-1].start
        source.use_origins(None)  # or a key could rise above the end, and never be copied
        self.changed: set[bytes] = set()  # since the last step
        self._end = source.size()
        self._large: dict[bytes, Half] = {}  # keys with a placeholder, until `move_large_values`

    def keys_left(self) -> int:
        """Return how many keys are still to be copied."""
        return min(self._end, self.source.size())

    def plan_step(self, keys_max: int, bytes_max: int, probe: Probe) -> int:
        """Probe the next keys, up to these limits, and return their number."""
        cache, end = self.source.cache, self.keys_left()
        position = end
        while position and end - position < keys_max and bytes_max > 0:
            position -= 1
            self.source.probe_position(position, probe, True)
            cached = cache.by_position.get(position)
            bytes_max -= (
                int(size_at(cache.table.address(position))) if cached is None else cached.size
            )
        return end - position

    def step(self, count: int) -> None:
        """Update the keys that may have changed, and copy `count` more.

        Further keys in `changed` do not affect the result, so replicas may differ in them.
        """
        self.source.use_origins(None)
        self._end = self.keys_left()
        for key in sorted(self.changed):
            self.source.cache.budget.trim()
            position = self.source.cache.position_of(key)
            if position >= self._end:
                self._copy(position, True)
            elif position < 0 and (half := self._half_of(key)) is not None:
                self._large.pop(key, None)
                half.discard(key)
        self.changed.clear()
        for key in [key for key in self._large if key not in self.source.cache.by_key]:
            self._copy(self.source.cache.position_of(key), False)  # it was evicted
        for _ in range(min(count, self._end)):
            self._end -= 1
            self._copy(self._end, False)

    def move_large_values(self) -> None:
        """Complete the halves; the source must be dropped next."""
        source = self.source
        source.count_changed()
        for key, half in self._large.items():
            source.before_change(key)  # a search may still read the source
            cached = source.stored(key)
            value = cached.value
            if isinstance(value, Container) and value.is_paged():
                value = half.adopt(value)
            else:
                source.discount(cached)
                source.cache.given_away.add(key)
            half.put(key, value, cached.deadline_ms)

    def records(self) -> list[Records]:
        """Return the record files of each half."""
        return [half.database.cache.table.records for half in self._halves()]

    def discard(self, lazy_free: LazyFreeQueue) -> None:
        """Free both halves."""
        for half in self._halves():
            half.backing.close()
            lazy_free.add_database(half.database)

    def _halves(self) -> list[Half]:
        return [self.lower] if self.upper is None else [self.lower, self.upper]

    def _half_of(self, key: bytes) -> Half | None:
        return self.lower if slot_of(key) < self.first_upper_slot else self.upper

    def _copy(self, position: int, is_changing: bool) -> None:
        source = self.source
        key, value = source.item_at(position)
        half = self._half_of(key)
        if half is None:
            return
        if self._large:
            self._large.pop(key, None)
        if not isinstance(value, bytes) and position in source.cache.by_position:
            is_costly = is_changing and element_count(value) > RELOADED_ELEMENTS
            if is_costly or needs_pinning(value, memory_size(value)):
                self._large[key], value = half, b""
            else:
                kind, payload = encode(value)
                value = decode(kind, payload)
        copied = half.put(key, value, source.deadlines.at(position))
        access = source.accesses.get(position, _NO_ACCESS)
        if access != _NO_ACCESS:
            half.database.accesses.set(copied, access)


class SplitState:
    """A partition's last split, as parent or child, and the one in progress.

    `halves` cannot be saved, so there must be no checkpoint or snapshot while they exist.
    """

    def __init__(self) -> None:
        self.partition = 0
        self.initial = 0  # the `Layout` just after that split; 0 if there was none
        self.partitions = 0
        self.halves: Halves | None = None
        self.voters: list[int] = []  # the first ones of a new child; not saved

    def record(self, partition: int, layout: Layout) -> None:
        """Note a split."""
        self.partition, self.initial, self.partitions = partition, layout.initial, layout.count

    def dump(self) -> bytes:
        """Return the snapshot chunk: P, then three numbers, u32."""
        return _STATE.pack(b"P", self.partition, self.initial, self.partitions)

    def load(self, chunk: bytes) -> None:
        """Adopt the state that `dump` returned."""
        _, self.partition, self.initial, self.partitions = _STATE.unpack(chunk)
