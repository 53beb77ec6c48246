"""A write-back cache of one table's records, and the budget that all caches of a node share.

Commands work on cached values only. A changed value is *dirty* until it gets a new record, which
happens when it is evicted or at a checkpoint. A value that was dirty when the running checkpoint
began is *pending*: it is written before it changes again, or moves to another position.

Once the cache is full, a short string *bypasses* it unless it was missed recently: caching a key and
evicting another costs more than reading or writing its record. So does any key of which a command
needs only the head. A bypassing `CachedKey` is valid until a key moves. It can be read, get or
lose a deadline, and be passed to `overwrite` and `remove`.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.buffers import COMPILED
from respkv.data.keyspace.cache.cached_key import BYPASSING, CLEAN, CachedKey, KeyList
from respkv.data.keyspace.cache.key_map import KeyMap
from respkv.data.keyspace.cache.miss_sample import MissSample
from respkv.data.keyspace.cache.position_map import PositionMap
from respkv.data.keyspace.cache.value_records import (
    ATTACHED_ELEMENTS,
    PACKED,
    STRING,
    decode,
    encode,
    memory_size,
    unloaded,
    weight_of,
)
from respkv.data.keyspace.flat.columns import SCANS_MAX, Columns
from respkv.data.keyspace.flat.forms import columns_of, flattened, may_thaw
from respkv.data.keyspace.strings.shared import LARGE_BYTES, is_shared
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.values import SMALL_ELEMENTS, Value
from respkv.data.storage.progress import WorkProgress
from respkv.data.storage.records import Fetched
from respkv.data.storage.table import Table, payload_in

# The objects of a cached key, and its entries in two maps. Interpreted, its numbers are objects too.
CACHED_KEY_BYTES: Final[int] = 310 if COMPILED else 380
UNLIMITED: Final = 1 << 60
BYPASSING_BYTES_MAX: Final = 16 << 10
MISSED_BITS: Final = 16  # this many recent misses are remembered, as a power of two
MISSED_MASK: Final = (1 << MISSED_BITS) - 1
CACHED_ONE_IN: Final = 64  # of the others, so that a larger working set gets in too
COPIED_BYTES_MAX: Final = 2 << 20  # of shared strings, that one `trim` writes
WRITE_COST: Final = 512  # of one record, in bytes of payload
PAGE_BYTES: Final = 4_096
COMPACTED_KEYS_MAX: Final = 32_768  # copying larger dicts would pause the server
HEAD_PAGES_MIN: Final = 512  # `heads_exceed` assumes a limit of at least this many pages


def is_plain(record: Fetched) -> bool:
    """Return whether all of a record was read, and its payload needs no decoding."""
    return record.is_whole() and (record.data[0] == STRING or record.data[0] >= PACKED)


class CacheBudget:
    """Bounds the values that can be evicted, with one CLOCK hand that passes all caches in turn."""

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self.used_bytes = 0
        self.head_bytes: int = 0  # of paged values; not in `used_bytes`, as `trim` cannot free them
        self.scanned_bytes: int = 0  # that bulk reads have missed; see `Cache._caches_scan`
        self.hits = 0
        self.misses = 0  # lookups that have read a record
        self.sample: MissSample | None = None  # set by `daemon/cache_watch.py`
        self.progress: WorkProgress = WorkProgress()
        self.is_tight = False  # the node has a memory limit
        self.is_partial = False  # some key has been outside its cache, so commands are probed
        # When a collection gets pages, and their size. Tests lower both.
        self.paged_elements: int = ATTACHED_ELEMENTS
        self.page_bytes: int = PAGE_BYTES
        # `on_pinned` is called once the pinned values have grown by `pinnable_bytes`.
        self.pinnable_bytes: int = UNLIMITED
        self.on_pinned: Callable[[], None] | None = None
        self.postponed: dict[CachedKey, KeyList] = {}  # see `paging.postpone`
        self.caches: list[Cache] = []
        self._copied_bytes = 0
        self._hand = 0
        self._missed = bytearray()  # by the low bits of a key's number: its next bits
        self._bypasses = 0

    def check(self) -> None:
        """Assert what holds between two commands, also of the caches. Only the simulator calls this."""
        for cache in self.caches:
            cache.check()
        assert self.used_bytes == sum([cache.charged_bytes() for cache in self.caches])

    def heads_exceed(self, divisor: int) -> bool:
        """Return whether the heads of paged values take more than this fraction of the limit."""
        return self.head_bytes * divisor > max(self.limit_bytes, HEAD_PAGES_MIN * self.page_bytes)

    def takes(self, number: int, is_element: bool) -> bool:
        """Note a miss of the key with this number, and return whether to cache it."""
        if self.used_bytes < self.limit_bytes - (self.limit_bytes >> 6):
            return True
        if self.was_missed(number, is_element):
            return True
        self._bypasses += 1
        return self._bypasses % CACHED_ONE_IN == 0

    def was_missed(self, number: int, is_element: bool = False) -> bool:
        """Note a miss of the key with this number, and return whether it had one recently."""
        if not self._missed:
            self._missed = bytearray(2 << MISSED_BITS)  # one half for keys, and one for elements
        tag = (number >> MISSED_BITS) % 255 + 1
        at = (number & MISSED_MASK) + (MISSED_MASK + 1 if is_element else 0)
        if self._missed[at] == tag:
            return True
        self._missed[at] = tag
        return False

    def note_pinned(self, size: int) -> None:
        """Note that the pinned values have grown by `size`, which may be negative."""
        self.pinnable_bytes -= size
        if self.pinnable_bytes < 0 and self.on_pinned is not None:
            self.pinnable_bytes = UNLIMITED
            self.on_pinned()

    def trim(self) -> None:
        """Evict down to the limit. No running handler may be about to change a value it holds."""
        limit_bytes, self._copied_bytes = self.limit_bytes, 0
        while self.used_bytes > self.limit_bytes:
            if self._hand >= len(self.caches):
                self._hand = 0
            if not self.caches[self._hand].evict_some():
                self._hand += 1
        self.limit_bytes = limit_bytes

    def postpones(self, string: bytes) -> bool:
        """Return whether a later `trim` should write a large dirty string; this one then skips it.

        One transaction can COPY a string a thousand times. The copies take no memory, but each
        needs a record.
        """
        if not is_shared(string):
            return False
        if self._copied_bytes < COPIED_BYTES_MAX:
            self._copied_bytes += len(string)
            return False
        self.limit_bytes += len(string)
        return True


class Cache:
    """The cached keys of a table. Without a limit nothing is evicted, and no files are needed."""

    def __init__(self, table: Table, budget: CacheBudget) -> None:
        self.by_key: KeyMap = KeyMap()
        self.by_position: PositionMap[CachedKey] = PositionMap()
        self.table = table
        self.budget = budget
        self.epoch: int = 1  # counts the checkpoints
        self.dirty_count: int = 0
        self.pending_count: int = 0
        self.stored_bytes: int = 0  # the `stored_size` of all keys; a subtable does not know it
        self._cold_bytes: int = 0  # the same for the keys that are not cached
        self._has_elements: bool = False  # instead of keys
        self._scanned_bytes: int = 0  # see `_caches_scan`
        self._scan_start: int = 0
        self._evictable = KeyList()
        self._spared_bytes: int = 0  # by those keys
        self._hand = 0
        self._next_pending = 0
        # See `CacheBudget.takes`: a key's is this plus its position. 0: not in the budget's list.
        self._first_number: int = 0

    def check(self) -> None:
        """Assert that the indexes and the totals follow from the cached keys."""
        keys = [self._listed(at) for at in range(len(self.by_key))]
        assert len(keys) == len(self.by_position) <= self.table.count
        for cached in keys:
            assert self.by_key[cached.key] is cached
            assert self.by_position.get(cached.position) is cached
            assert cached.is_pinned != self._evictable.holds(cached)
        epochs = [cached.dirty_in for cached in keys if cached.dirty_in != CLEAN]
        assert self.dirty_count == len(epochs)
        assert self.pending_count in (0, len(epochs) - epochs.count(self.epoch))
        assert self._evictable.size == sum([cached.size for cached in self._evictable.keys])
        assert self._spared_bytes == sum([cached.spared for cached in keys])

    def charged_bytes(self) -> int:
        """Return this cache's part of the budget's `used_bytes`."""
        evictable = self._evictable
        return evictable.size - self._spared_bytes + CACHED_KEY_BYTES * len(evictable.keys)

    def typical_bytes(self, count: int) -> int:
        """Estimate the size of `count` keys that can be evicted."""
        return (
            count * (self._evictable.size - self._spared_bytes) // max(len(self._evictable.keys), 1)
        )

    def is_complete(self) -> bool:
        """Return whether all keys are cached."""
        return len(self.by_key) == self.table.count

    # --- reading; these raise RecordDamaged ----------------------------------------------------

    def find(self, key: bytes) -> CachedKey | None:
        """Return a key, which is cached from now on; None if it is not stored."""
        cached = self.by_key.get(key)
        record = self.table.find(key) if cached is None and not self.is_complete() else None
        return cached if record is None else self._loaded(key, record, False)

    def _loaded(self, key: bytes, record: Fetched, may_bypass: bool) -> CachedKey:
        self._count_miss(key, record)
        if may_bypass and record.data[0] == STRING and self._bypasses(record.position, record.size):
            return self._uncached(key, record)
        return self._insert_record(key, record.position, record.data)

    def _bypasses(self, position: int, size: int) -> bool:
        number = self._first_number + position
        return size <= BYPASSING_BYTES_MAX and not self.budget.takes(number, self._has_elements)

    def _caches_scan(self, missed: int, slack_max: int) -> bool:
        """Note that a bulk read has missed records, and return whether to cache them; see DESIGN.md."""
        budget, count = self.budget, max(self.table.count, 1)
        each = max(self.table.live_bytes // count, self.typical_bytes(1)) + CACHED_KEY_BYTES
        budget.scanned_bytes += each * missed
        self._scanned_bytes += each * missed
        clock = budget.scanned_bytes + CACHED_KEY_BYTES * budget.misses
        if clock - self._scan_start - self._scanned_bytes > 2 * (budget.limit_bytes - each * count):
            self._scan_start, self._scanned_bytes = clock, 0
        room, uncached = budget.limit_bytes - budget.used_bytes, each * (count - len(self.by_key))
        slack = min(budget.limit_bytes >> 2, slack_max)
        return uncached <= room or (self._scanned_bytes > 2 * uncached and -room < slack)

    def _count_miss(self, key: bytes, record: Fetched) -> None:
        self.budget.misses += 1
        if self.budget.sample is not None and record.is_whole():
            self.budget.sample.note_miss(self._first_number + record.position, key, record)

    def _uncached(self, key: bytes, record: Fetched) -> CachedKey:
        kind, payload = record.data[0], payload_in(record.data)
        value: Value
        if is_plain(record):
            value, weight = decode(kind, payload), weight_of(kind, payload)
        else:
            value = unloaded(kind, payload, record.size - len(record.data) + len(payload))
            weight = value.weight
        return self._bypassing(key, value, record.position, weight)

    def _bypassing(self, key: bytes, value: Value, position: int, weight: int) -> CachedKey:
        cached = CachedKey(key, value, position)
        cached.stored_size = len(key) + weight
        return cached

    def _insert_record(self, key: bytes, position: int, body: bytes) -> CachedKey:
        payload = payload_in(body)
        value = decode(body[0], payload)
        return self._insert(self._bypassing(key, value, position, weight_of(body[0], payload)))

    def was_missed(self, cached: CachedKey) -> bool:
        """Note that a key was just loaded, and return whether that has happened recently too."""
        return self.budget.was_missed(self._first_number + cached.position)

    # --- changing ----------------------------------------------------------------------------

    def add(self, key: bytes, value: Value) -> CachedKey:
        """Append a new key, which may be `BYPASSING`."""
        cached = CachedKey(key, value, self.table.append())
        self.overwrite(cached, value)
        return cached

    def overwrite(self, cached: CachedKey, value: Value) -> None:
        """Give a `BYPASSING` key a value, with which it may be cached."""
        if self.table.lost:
            self._forget_loss(cached)
        cached.value = value
        if isinstance(value, bytes) and self._bypasses(cached.position, len(value)):
            self.table.write(cached.position, cached.key, STRING, value, False)
            self.add_stored(len(cached.key) + len(value) - cached.stored_size)
        else:
            cached.dirty_in = self.epoch
            self.dirty_count += 1
            self._insert(cached)

    def _forget_loss(self, cached: CachedKey) -> None:
        self.table.forget_loss(cached.position)

    def add_stored(self, size: int) -> None:
        """Count keys that are in the table, and not cached."""
        self.stored_bytes += size
        self._cold_bytes += size
        if self.table.count:
            self.budget.is_partial = True

    def will_change(self, cached: CachedKey) -> None:
        """Mark a value as dirty, before it changes; unnecessary if `dirty_in` is the `epoch`."""
        self._write_if_pending(cached)
        if cached.dirty_in == CLEAN:
            self.dirty_count += 1
        cached.dirty_in = self.epoch

    def resize(self, cached: CachedKey) -> None:
        """Estimate the memory of a value that was changed or replaced."""
        self._grow(cached, len(cached.key) + memory_size(cached.value) - cached.size)

    def _grow(self, cached: CachedKey, growth: int) -> None:
        cached.size += growth
        self._evictable.size += growth
        self.budget.used_bytes += growth - self._spare(cached, columns_of(cached.value))

    def _spare(self, cached: CachedKey, columns: Columns | None) -> int:
        """Update `cached.spared`, and return its growth."""
        growth = -cached.spared
        if columns is not None:
            flat = len(cached.key) + columns.size() if columns.objects is None else cached.size
            growth += max(cached.size - flat, 1)
            columns.on_thaw = partial(self._note_thaw, cached.key)
        cached.spared += growth
        self._spared_bytes += growth
        return growth

    def _note_thaw(self, key: bytes) -> None:
        if (cached := self.by_key.get(key)) is not None and cached.spared:
            self._grow(cached, 0)

    def use_flat(self, cached: CachedKey, now_ms: int) -> None:
        """Note a lookup. From the second on, a flat value thaws if there is room, or it is small."""
        value, columns, budget = cached.value, columns_of(cached.value), self.budget
        if columns is None or not isinstance(value, IndexedContainer):
            return
        has_room = budget.used_bytes + cached.spared < budget.limit_bytes // 16 * 15
        if columns.second >= 0 and (has_room or not self._is_medium(value)):
            columns.charge(SCANS_MAX)
        if columns.objects is not None:
            cached.value = value.unpacked()  # the flat value keeps forwarding to it
            self._grow(cached, 0)
        elif columns.second != now_ms >> 10:
            columns.second, columns.scans = now_ms >> 10, 0

    def _is_medium(self, value: IndexedContainer) -> bool:
        small = min(SMALL_ELEMENTS, self.budget.paged_elements >> 2)  # lower only in tests
        return len(value) > small and value.may_be_flat()

    def remove(self, cached: CachedKey) -> None:
        """Remove a key; the last key takes its position."""
        if cached.slot != BYPASSING:
            if cached.dirty_in != self.epoch:
                self.will_change(cached)
            self.dirty_count -= 1
            self._forget(cached)
        elif self.table.lost:
            self._forget_loss(cached)
        self.stored_bytes -= cached.stored_size
        self._cold_bytes -= cached.stored_size
        last = self.table.count - 1
        moved = None if cached.position == last else self.by_position.get(last)
        if moved is not None:
            self._move(moved, cached.position, False)
        self.table.remove(cached.position)

    def swap(self, first: int, second: int) -> None:
        """Exchange the positions of two keys."""
        one, other = self.by_position.get(first), self.by_position.get(second)
        if one is not None:
            self._move(one, second, other is not None)
        if other is not None:
            self._move(other, first, one is not None)
        self.table.swap(first, second)

    def _move(self, cached: CachedKey, position: int, is_exchange: bool) -> None:
        self._write_if_pending(cached)
        if is_exchange:  # the cached key at `position` takes this one's place
            self.by_position.replace(position, cached)
        else:
            self.by_position.remove(cached.position)
            self.by_position.add(position, cached)
        cached.position = position

    # --- insertion and eviction --------------------------------------------------------------

    def _insert(self, cached: CachedKey) -> CachedKey:
        self.by_key.add(cached)
        self.by_position.add(cached.position, cached)
        self._cold_bytes -= cached.stored_size
        self._list(cached, memory_size(cached.value))
        if not self._first_number and self.budget.limit_bytes != UNLIMITED:
            self.budget.caches.append(self)
            self._first_number = 1_000_003 * len(self.budget.caches)
        return cached

    def _evict(self, cached: CachedKey) -> None:
        if cached.dirty_in != CLEAN:
            self._write(cached)
        self.budget.is_partial = True
        self._forget(cached)

    def _forget(self, cached: CachedKey) -> None:
        self.by_key.remove(cached)
        self.by_position.remove(cached.position)
        self._cold_bytes += cached.stored_size
        self._unlist(cached)

    def _list(self, cached: CachedKey, value_size: int) -> None:
        cached.size = len(cached.key) + value_size
        self._evictable.add(cached)
        spared = self._spare(cached, columns_of(cached.value))
        self.budget.used_bytes += cached.size + CACHED_KEY_BYTES - spared

    def _unlist(self, cached: CachedKey) -> None:
        self._evictable.remove(cached)
        self.budget.used_bytes -= cached.size + CACHED_KEY_BYTES + self._spare(cached, None)

    def _listed(self, at: int) -> CachedKey:
        """Return one of the cached keys, for each number below their count."""
        return self._evictable.keys[at]

    def evict_some(self) -> bool:
        """Advance the hand until the budget is met; return False if it has reached the end first."""
        budget, evictable = self.budget, self._evictable.keys
        while budget.used_bytes > budget.limit_bytes:
            if self._hand >= len(evictable):
                self._hand = 0
                if self._has_elements and len(evictable) < COMPACTED_KEYS_MAX:
                    self.by_position.compact()
                return False
            cached = evictable[self._hand]
            self._hand += 1  # also past the newest key, which takes the slot of an evicted one
            if cached.is_used:
                cached.is_used = False
            elif cached.dirty_in == CLEAN or not self._stays_dirty(cached):
                self._shrink(cached)
        return True

    def _shrink(self, cached: CachedKey) -> None:
        """Make an idle value flat, or else evict it."""
        value = cached.value
        if isinstance(value, IndexedContainer) and self._is_medium(value) and not may_thaw(value):
            cached.value = flattened(value)
            self.resize(cached)
        else:
            self._evict(cached)

    def _stays_dirty(self, cached: CachedKey) -> bool:
        is_large = cached.size > LARGE_BYTES
        return is_large and isinstance(cached.value, bytes) and self.budget.postpones(cached.value)

    def _write(self, cached: CachedKey) -> None:
        """Give a dirty value a new record."""
        kind, payload = encode(cached.value)
        self._write_record(cached, kind, payload, False)

    def _write_record(self, cached: CachedKey, kind: int, payload: bytes, is_flagged: bool) -> None:
        is_pending = self.pending_count > 0 and cached.dirty_in != self.epoch
        cached.dirty_in = CLEAN
        self.dirty_count -= 1
        if is_pending:
            self.table.write_saved(cached.position, cached.key, kind, payload, is_flagged)
            self.pending_count -= 1
        else:
            self.table.write(cached.position, cached.key, kind, payload, is_flagged)

    # --- checkpoints -------------------------------------------------------------------------

    def make_pending(self) -> None:
        """Make all dirty values pending; call it between two commands."""
        self.epoch += 1
        self.pending_count = self.dirty_count
        self._next_pending = 0

    def write_pending(self, cost_max: int) -> None:
        """Write some of the pending values. Passes repeat, because keys move in the lists."""
        while self.pending_count and cost_max > 0:
            at = self._next_pending if self._next_pending < len(self.by_key) else 0
            self._next_pending = at + 1
            cached = self._listed(at)
            cost_max -= WRITE_COST // 16
            if cached.dirty_in != CLEAN and cached.dirty_in != self.epoch:
                self._write(cached)
                cost_max -= WRITE_COST + cached.size - cached.spared

    def rewrite(self, position: int) -> bool:
        """Replace a damaged record, by the next checkpoint; return False if it is not cached."""
        cached = self.by_position.get(position)
        if cached is not None:
            self.will_change(cached)
            self.resize(cached)
            if self._evictable.holds(cached):
                self._write(cached)
        return cached is not None

    def _write_if_pending(self, cached: CachedKey) -> None:
        if self.pending_count and cached.dirty_in != CLEAN and cached.dirty_in != self.epoch:
            self._write(cached)

    # --- dropping ----------------------------------------------------------------------------

    def drop(self) -> None:
        """Leave the budget and the store, although pending values can still be written."""
        self.table.is_dropped = True
        if self._first_number:
            self._first_number = 0
            self.budget.caches.remove(self)
        self.budget.used_bytes -= self.charged_bytes()
        self.budget = CacheBudget(UNLIMITED)

    def pop_cached(self) -> CachedKey:
        """Forget any key of a dropped cache that has one, and nothing pending."""
        cached = self._listed((len(self._evictable.keys) or len(self.by_key)) - 1)
        self._forget(cached)
        return cached
