"""A write-back cache of one database's values, and the budget that all caches of a node share.

Commands work on cached values only. A changed value is *dirty* until it gets a new record, which
happens when it is evicted or at a checkpoint. A value that was dirty when the running checkpoint
began is *pending*: it is written before it changes again, or moves to another position.

Once the cache is full, a short string *bypasses* it unless it was missed recently: caching a key and
evicting another costs more than reading or writing its record. So does any key of which a command
needs only the head. A bypassing `CachedKey` is valid until a key moves. It can be read, get or
lose a deadline, and be passed to `overwrite` and `remove`.
"""

from collections.abc import Callable
from struct import pack
from typing import Final

from respkv.keyspace.cache.attachments import AttachmentReader, attachment_chunks
from respkv.keyspace.cache.miss_sample import MissSample
from respkv.keyspace.cache.value_records import (
    ATTACHED,
    ATTACHED_ELEMENTS,
    PACKED,
    PAGED,
    STRING,
    WEIGHT_BYTES,
    decode,
    encode,
    memory_size,
    needs_attachment,
    needs_pinning,
    unloaded,
    weight_of,
)
from respkv.keyspace.expires import Deadlines
from respkv.keyspace.strings.packed import VERBATIM_PACKER
from respkv.keyspace.strings.shared import LARGE_BYTES, is_shared
from respkv.keyspace.types.field_deadlines import FieldDeadlines
from respkv.keyspace.types.hash import EXPIRING_CODE, Hash
from respkv.keyspace.types.values import ATTACHED_BYTES, Container, Unloaded, Value
from respkv.log.damage import LogDamaged
from respkv.steps import Steps
from respkv.storage.checkpoint import Checkpoint
from respkv.storage.damage import RecordLost
from respkv.storage.records import SMALL_BYTES_MAX, Fetched, size_at
from respkv.storage.table import Table, key_in, payload_in

CACHED_KEY_BYTES: Final = 380  # the objects of a cached key, and its entries in two dicts
UNLIMITED: Final = 1 << 60
CLEAN: Final = 0
BYPASSING: Final = -1  # in place of a slot
BYPASSING_BYTES_MAX: Final = 16 << 10
MISSED_BITS: Final = 16  # this many recent misses are remembered, as a power of two
MISSED_MASK: Final = (1 << MISSED_BITS) - 1
ADMITTED_ONE_IN: Final = 64  # of the others, so that a larger working set gets in too
COPIED_BYTES_MAX: Final = 2 << 20  # of shared strings, that one `trim` writes
RECORD_BYTES: Final = 6  # of a record with a short key, besides that and the payload
WRITE_COST: Final = 512  # of one record, in bytes of payload
PAGE_BYTES: Final = 4_096


class CachedKey:
    """A key with its value. Sizes include the key, and no overhead."""

    __slots__ = (
        "deadline_ms", "dirty_in", "is_pinned", "is_used", "key", "position", "size", "slot",
        "stored_size", "value",
    )  # fmt: skip

    def __init__(self, key: bytes, value: Value, position: int) -> None:
        self.value = value
        self.deadline_ms = -1  # a copy, so that lookups touch no other memory
        self.is_used = False  # since the clock hand has passed
        self.is_pinned = False
        self.dirty_in = CLEAN  # the cache's `epoch` at the last change
        self.key = key
        self.position = position
        self.size = 0
        self.stored_size = 0  # by its record's weight
        self.slot = BYPASSING  # in one of the cache's two lists

    def loss(self) -> RecordLost | None:
        """Return the error for reading the value, if it is lost."""
        loss = self.value.loss if isinstance(self.value, Unloaded) else None
        return loss if isinstance(loss, RecordLost) else None

    def has_name(self) -> bool:
        """Return False for a key from `head_at` whose name is lost too; `key` is empty then."""
        loss = self.loss()
        return loss is None or loss.key is not None


def _is_plain(record: Fetched) -> bool:
    """Return whether all of a record was read, and its payload needs no decoding."""
    return record.is_whole() and (record.data[0] == STRING or record.data[0] >= PACKED)


def paged_head(value: Container) -> bytes:
    """Return the number of a value's subtables u32, two numbers u64 for each, and its `head`."""
    numbers = [at for each in value.subtables() for at in (each.number, each.last_page)]
    return pack(f"<I{len(numbers)}Q", len(numbers) // 2, *numbers) + value.head()


class CacheBudget:
    """Bounds the values that can be evicted, with one CLOCK hand that passes all caches in turn."""

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self.used_bytes = 0
        self.hits = 0
        self.misses = 0  # lookups that have read a record
        self.sample: MissSample | None = None  # set by `node/cache_watch.py`
        self.is_partial = False  # some key has been outside its cache, so commands are probed
        # When a collection gets pages, and their size. Tests lower both.
        self.paged_elements: int = ATTACHED_ELEMENTS
        self.page_bytes: int = PAGE_BYTES
        # `on_pinned` is called once the pinned values have grown by `pinnable_bytes`.
        self.pinnable_bytes: int = UNLIMITED
        self.on_pinned: Callable[[], None] | None = None
        self.caches: list[Cache] = []
        self._copied_bytes = 0
        self._hand = 0
        self._missed = bytearray()  # by the low bits of a key's number: its next bits
        self._bypasses = 0

    def admits(self, number: int) -> bool:
        """Note a miss of the key with this number, and return whether to cache it."""
        if self.used_bytes < self.limit_bytes - (self.limit_bytes >> 6):
            return True
        if self.was_missed(number):
            return True
        self._bypasses += 1
        return self._bypasses % ADMITTED_ONE_IN == 0

    def was_missed(self, number: int) -> bool:
        """Note a miss of the key with this number, and return whether it had one recently."""
        if not self._missed:
            self._missed = bytearray(MISSED_MASK + 1)
        tag = (number >> MISSED_BITS) % 255 + 1
        if self._missed[number & MISSED_MASK] == tag:
            return True
        self._missed[number & MISSED_MASK] = tag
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

    def __init__(
        self,
        table: Table,
        deadlines: Deadlines,
        budget: CacheBudget,
        index_fields: Callable[[bytes, FieldDeadlines], None],
    ) -> None:
        """`index_fields` is called before a hash with field deadlines gets a record."""
        self.by_key: dict[bytes, CachedKey] = {}
        self.by_position: dict[int, CachedKey] = {}
        self.table = table
        self.budget = budget
        self.epoch = 1  # counts the checkpoints
        self.saved_pinned: set[int] = set()  # the positions that the last checkpoint must preload
        self._pinned_bytes = 0
        self.stored_bytes = 0  # the `stored_size` of all keys
        self.saved_bytes = 0  # the same in the last checkpoint, once nothing is pending
        self.dumped_bytes = 0  # of collections, by the last checkpoint
        self.dirty_count = 0
        self.pending_count = 0
        self.given_away: set[bytes] = set()  # keys whose values outlive a dropped cache
        self._deadlines = deadlines
        self._index_fields = index_fields
        self._evictable: list[CachedKey] = []
        self._pinned: list[CachedKey] = []
        self._evictable_bytes = 0
        self._cold_bytes = 0  # the `stored_size` of the keys that are not cached
        self._hand = 0
        self._is_in_budget = False
        self._first_number = 0  # see `CacheBudget.admits`: a key's is this plus its position
        self._attached: dict[bytes, str] = {}  # the files of clean values, by key
        self._checkpoint: Checkpoint | None = None
        self._next_pending = 0
        self._is_portable = True  # the last checkpoint has paged values as whole dumps
        self._attached_now: list[bytes] = []  # by the running checkpoint
        self._attached_strings: dict[int, tuple[Value, str]] = {}  # by id(): COPY shares strings

    def data_bytes(self) -> int:
        """Return the size of all keys and values, cached or not."""
        return self._cold_bytes + self._evictable_bytes + self._pinned_bytes

    def paged(self) -> list[CachedKey]:
        """Return the keys with paged values."""
        return [
            each
            for each in self._pinned
            if isinstance(each.value, Container) and each.value.is_paged()
        ]

    def pinned_bytes(self) -> int:
        """Return the memory of the values that are never evicted; paged ones take nearly none."""
        return self._pinned_bytes - sum([cached.size for cached in self.paged()])

    def largest_pinned_bytes(self) -> int:
        """Return the memory of the largest of those values."""
        largest = 0
        for each in self._pinned:
            if not (isinstance(each.value, Container) and each.value.is_paged()):
                largest = max(largest, each.size)
        return largest

    def dirty_bytes(self, is_portable: bool) -> int:
        """Estimate what a checkpoint writes for the dirty values."""
        if not self.dirty_count:
            return 0
        pinned = [cached.size for cached in self._pinned if cached.dirty_in != CLEAN]
        share = (self.dirty_count - len(pinned)) / max(len(self._evictable), 1)
        if not is_portable:
            pinned += [-cached.size for cached in self.paged() if cached.dirty_in != CLEAN]
        return sum(pinned) + int(share * self._evictable_bytes)

    def is_complete(self) -> bool:
        """Return whether all keys are cached."""
        return len(self.by_key) == self.table.count

    # --- reading; these raise RecordDamaged --------------------------------------------------

    def find(self, key: bytes) -> CachedKey | None:
        """Return a key, which is cached from now on; None if it is not stored."""
        cached = self.by_key.get(key)
        return self.load(key, 0, False) if cached is None else cached

    def load(self, key: bytes, now_ms: int, may_bypass: bool) -> CachedKey | None:
        """Like `find`, for a key that is not cached. A lost key that has expired is no error."""
        if self.is_complete():
            return None
        try:
            record = self.table.find(key)
        except RecordLost as loss:
            if 0 <= self._deadlines.at(loss.position) < now_ms:
                return self._lost_key(loss)
            raise
        if record is None:
            return None
        self._count_miss(key, record)
        if may_bypass and record.data[0] == STRING and self._bypasses(record.position, record.size):
            return self._uncached(key, record)
        return self._admit_record(key, record.position, record.data)

    def load_head(self, key: bytes, is_lookup: bool, may_admit: bool) -> CachedKey | None:
        """Like `load`, but a value that is large, lost or costly to build is `Unloaded`.

        A hash with field deadlines is always cached: its fields tell whether the key exists.
        """
        if self.is_complete():
            return None
        try:
            record = self.table.find(key, False)
            if record is not None and record.data[0] == EXPIRING_CODE:
                return self.load(key, 0, False)
        except RecordLost as loss:
            return self._lost_key(loss)
        if record is None:
            return None
        if is_lookup:
            self._count_miss(key, record)
        is_cheap = may_admit and record.size <= SMALL_BYTES_MAX and _is_plain(record)
        if is_cheap and not self._bypasses(record.position, record.size):
            return self._admit_record(key, record.position, record.data)
        return self._uncached(key, record)

    def head(self, key: bytes) -> CachedKey | None:
        """Like `load_head`, for any key. This and the methods below evict nothing."""
        cached = self.by_key.get(key)
        return self.load_head(key, False, False) if cached is None else cached

    def head_at(self, position: int) -> CachedKey:
        """Like `head`, by position. See `CachedKey.has_name`."""
        cached = self.by_position.get(position)
        if cached is not None:
            return cached
        try:
            record = self.table.read_head(position)
            if record.data[0] == EXPIRING_CODE:
                return self._admit_record(key_in(record.data), position, self.table.read(position))
        except RecordLost as loss:
            return self._lost_key(loss)
        return self._uncached(key_in(record.data), record)

    def position_of(self, key: bytes) -> int:
        """Return the position of a key, or -1."""
        cached = self.head(key)
        return -1 if cached is None else cached.position

    def disk_bytes(self, key: bytes) -> int:
        """Return the size of the new record or attachment that a change of a clean key needs."""
        cached = self.by_key.get(key)
        if cached is None:
            return 0 if self.is_complete() else size_at(self.table.likely_address(key))
        if cached.dirty_in != CLEAN:
            return 0
        return (
            cached.size if key in self._attached else size_at(self.table.address(cached.position))
        )

    def rewrite_bytes(self, key: bytes) -> int:
        """Estimate how much more eviction must write if a key changes; this reads no record."""
        cached = self.by_key.get(key)
        if cached is None:
            return 0 if self.is_complete() else size_at(self.table.likely_address(key))
        return cached.size if cached.dirty_in == CLEAN and not cached.is_pinned else 0

    def key_at(self, position: int) -> bytes | None:
        """Return the key at a position; None if its name is lost."""
        cached = self.by_position.get(position)
        if cached is not None:
            return cached.key
        try:
            return key_in(self.table.read_head(position).data)
        except RecordLost as loss:
            return loss.key

    def warm_keys(self, positions: list[int], bytes_max: int) -> list[bytes] | None:
        """Return the keys at these positions, or None; see `Table.warm_keys`."""
        keys: list[bytes] = []
        uncached: list[int] = []  # indexes of both lists
        for at, position in enumerate(positions):
            cached = self.by_position.get(position)
            keys.append(b"" if cached is None else cached.key)
            if cached is None:
                uncached.append(at)
        stored = self.table.warm_keys([positions[at] for at in uncached], bytes_max)
        if stored is None:
            return None
        for number, at in enumerate(uncached):
            keys[at] = stored[number]
        return keys

    def item_at(self, position: int) -> tuple[bytes, Value]:
        """Return the key and the value at a position."""
        cached = self.by_position.get(position)
        if cached is not None:
            return cached.key, cached.value
        body = self.table.read(position)
        return key_in(body), decode(body[0], payload_in(body))

    def _bypasses(self, position: int, size: int) -> bool:
        return size <= BYPASSING_BYTES_MAX and not self.budget.admits(self._first_number + position)

    def _count_miss(self, key: bytes, record: Fetched) -> None:
        self.budget.misses += 1
        if self.budget.sample is not None and record.is_whole():
            self.budget.sample.note_miss(self._first_number + record.position, key, record)

    def _uncached(self, key: bytes, record: Fetched) -> CachedKey:
        kind, payload = record.data[0], payload_in(record.data)
        value: Value
        if _is_plain(record):
            value, weight = decode(kind, payload), weight_of(kind, payload)
        else:
            value = unloaded(kind, payload, record.size - len(record.data) + len(payload))
            weight = value.weight
        return self._bypassing(key, value, record.position, weight)

    def _lost_key(self, loss: RecordLost) -> CachedKey:
        """Its weight is unknown. That of a string is the least that a record of its size has."""
        key = loss.key or b""
        weight = max(size_at(self.table.address(loss.position)) - len(key) - RECORD_BYTES, 0)
        value = Unloaded("", -1, weight, RecordLost(loss.damage, loss.key, loss.position))
        return self._bypassing(key, value, loss.position, weight)

    def _bypassing(self, key: bytes, value: Value, position: int, weight: int) -> CachedKey:
        cached = CachedKey(key, value, position)
        cached.stored_size = len(key) + weight
        if self._deadlines.count:
            cached.deadline_ms = self._deadlines.at(position)
        return cached

    def _admit_record(self, key: bytes, position: int, body: bytes) -> CachedKey:
        payload = payload_in(body)
        value = decode(body[0], payload)
        return self._admit_stored(key, value, position, weight_of(body[0], payload))

    def _admit_stored(self, key: bytes, value: Value, position: int, weight: int) -> CachedKey:
        cached = self._bypassing(key, value, position, weight)
        self._cold_bytes -= cached.stored_size
        size = memory_size(value)
        cached.is_pinned = self._pins(value, size)
        if isinstance(value, Hash) and value.deadlines is not None:
            value.deadlines.indexed_ms = value.deadlines.earliest_ms()
        self._admit(cached, size)
        return cached

    def _pins(self, value: Value, size: int) -> bool:
        return needs_pinning(value, size)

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
            return
        size = memory_size(value)
        cached.is_pinned, cached.dirty_in = self._pins(value, size), self.epoch
        self.dirty_count += 1
        self._cold_bytes -= cached.stored_size
        self._admit(cached, size)

    def unload(self, key: bytes) -> None:
        """Evict a key now, if it is cached and a record can hold its value."""
        cached = self.by_key.get(key)
        if cached is not None and not self._pins(cached.value, memory_size(cached.value)):
            if cached.dirty_in != CLEAN:
                self._write(cached)
            self._evict(cached)

    def make_unknown(self, key: bytes) -> None:
        """Turn a key with an empty string into a lost one."""
        self.unload(key)
        self.table.write_unknown(self.position_of(key), key)

    def _forget_loss(self, cached: CachedKey) -> None:
        self.table.forget_loss(cached.position)
        self._attached.pop(cached.key, None)

    def add_cold(self, key: bytes, value: Value) -> bool:
        """Append a new key without caching it, if that is possible; return whether it was."""
        if self.budget.limit_bytes == UNLIMITED or self._pins(value, memory_size(value)):
            return False
        kind, payload = encode(value, VERBATIM_PACKER)
        if isinstance(value, Hash) and value.deadlines is not None:
            self._index_fields(key, value.deadlines)
        self.table.write(self.table.append(), key, kind, payload, kind == EXPIRING_CODE)
        self.add_stored(len(key) + weight_of(kind, payload))
        return True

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
            if self._attached:
                self._attached.pop(cached.key, None)
        cached.dirty_in = self.epoch

    def resize(self, cached: CachedKey) -> None:
        """Estimate the memory of a value that was changed or replaced."""
        size = memory_size(cached.value)
        is_pinned = self._pins(cached.value, size) or (
            cached.is_pinned and cached.key in self._attached
        )
        size += len(cached.key)
        if is_pinned or cached.is_pinned:
            self._unlist(cached)
            cached.size, cached.is_pinned = size, is_pinned
            self._list(cached)
        else:
            self._evictable_bytes += size - cached.size
            self.budget.used_bytes += size - cached.size
            cached.size = size

    def remove(self, cached: CachedKey) -> None:
        """Remove a key; the last key takes its position."""
        if cached.slot == BYPASSING:
            self._cold_bytes -= cached.stored_size
            if self.table.lost:
                self._forget_loss(cached)
        else:
            if cached.dirty_in != self.epoch:
                self.will_change(cached)
            self.dirty_count -= 1
            self._forget(cached)
        self.stored_bytes -= cached.stored_size
        last = self.table.count - 1
        moved = None if cached.position == last else self.by_position.get(last)
        if moved is not None:
            self._write_if_pending(moved)
            del self.by_position[last]
            moved.position = cached.position
            self.by_position[moved.position] = moved
        self.table.remove(cached.position)

    def swap(self, first: int, second: int) -> None:
        """Exchange the positions of two keys."""
        for position in first, second:
            if position in self.by_position:
                self._write_if_pending(self.by_position[position])
        moved = [self.by_position.pop(at) for at in (first, second) if at in self.by_position]
        for cached in moved:
            cached.position = first + second - cached.position
            self.by_position[cached.position] = cached
        self.table.swap(first, second)

    # --- admission and eviction --------------------------------------------------------------

    def _admit(self, cached: CachedKey, value_size: int) -> None:
        cached.size = len(cached.key) + value_size
        self.by_key[cached.key] = self.by_position[cached.position] = cached
        self._list(cached)
        if not self._is_in_budget and self.budget.limit_bytes != UNLIMITED:
            self._is_in_budget = True
            self.budget.caches.append(self)
            self._first_number = 1_000_003 * len(self.budget.caches)

    def _evict(self, cached: CachedKey) -> None:
        self._cold_bytes += cached.stored_size
        self.budget.is_partial = True
        self._forget(cached)

    def _forget(self, cached: CachedKey) -> None:
        del self.by_key[cached.key]
        del self.by_position[cached.position]
        self._unlist(cached)

    def _list(self, cached: CachedKey) -> None:
        listed = self._pinned if cached.is_pinned else self._evictable
        cached.slot = len(listed)
        listed.append(cached)
        self._count(cached, 1)

    def _unlist(self, cached: CachedKey) -> None:
        listed = self._pinned if cached.is_pinned else self._evictable
        last = listed.pop()
        if last is not cached:
            listed[cached.slot], last.slot = last, cached.slot
        self._count(cached, -1)

    def _count(self, cached: CachedKey, sign: int) -> None:
        size = cached.size if sign > 0 else -cached.size
        if cached.is_pinned:
            self._pinned_bytes += size
            self.budget.note_pinned(size)
        else:
            self._evictable_bytes += size
            self.budget.used_bytes += size + (CACHED_KEY_BYTES if sign > 0 else -CACHED_KEY_BYTES)

    def evict_some(self) -> bool:
        """Advance the hand until the budget is met; return False if it has reached the end first."""
        budget, evictable = self.budget, self._evictable
        while budget.used_bytes > budget.limit_bytes:
            if self._hand >= len(evictable):
                self._hand = 0
                return False
            cached = evictable[self._hand]
            self._hand += 1  # also past the newest key, which takes the slot of an evicted one
            if cached.is_used:
                cached.is_used = False
                continue
            if cached.dirty_in != CLEAN:
                if not isinstance(cached.value, bytes):
                    # It may have grown without a call of `resize`.
                    if self._pins(cached.value, memory_size(cached.value)):
                        self.resize(cached)
                        continue
                elif cached.size > LARGE_BYTES and budget.postpones(cached.value):
                    continue
                self._write(cached)
            self._evict(cached)
        return True

    def _write(self, cached: CachedKey) -> None:
        """Give a dirty value a new record; a pinned one must be pending."""
        key, value = cached.key, cached.value
        checkpoint = None if cached.dirty_in == self.epoch else self._checkpoint
        is_flagged = False  # release 0.4 preloads hashes with field deadlines too
        if isinstance(value, bytes) and len(value) <= ATTACHED_BYTES:
            kind, payload = STRING, value
        else:
            if isinstance(value, Hash) and value.deadlines is not None:
                self._index_fields(key, value.deadlines)
            if self._pins(value, memory_size(value)):
                self.resize(cached)  # pins it: eviction does not examine a clean value
                self.saved_pinned.add(cached.position)
                kind, payload = self._encode_pinned(key, value)
            else:
                kind, payload = encode(value, VERBATIM_PACKER)
            is_flagged = kind in (ATTACHED, PAGED, EXPIRING_CODE)
        growth = len(key) + weight_of(kind, payload) - cached.stored_size
        cached.stored_size += growth
        self.stored_bytes += growth
        cached.dirty_in = CLEAN
        self.dirty_count -= 1
        if checkpoint is None:
            self.table.write(cached.position, key, kind, payload, is_flagged)
        else:
            self.table.write_saved(cached.position, key, kind, payload, is_flagged)
            self.saved_bytes += growth
            self.dumped_bytes += len(payload) if STRING < kind < PACKED else 0
            self.pending_count -= 1

    def _encode_pinned(self, key: bytes, value: Value) -> tuple[int, bytes]:
        size = memory_size(value)
        weight = size.to_bytes(WEIGHT_BYTES, "little")
        if isinstance(value, Container) and value.is_paged() and not self._is_portable:
            return PAGED, weight + bytes([value.type_code]) + paged_head(value)
        if needs_attachment(value, size):
            return ATTACHED, weight + self._attach(key, value).encode()
        return encode(value, VERBATIM_PACKER)

    # --- checkpoints -------------------------------------------------------------------------

    def begin_checkpoint(self, checkpoint: Checkpoint, is_portable: bool) -> None:
        """Make all dirty values pending; call it between two commands.

        A portable checkpoint has no subtables, so that release 0.4 can open it.
        """
        for cached in self.paged() if is_portable != self._is_portable else []:
            self.will_change(cached)
        self._is_portable = is_portable
        self.saved_pinned = {cached.position for cached in self._pinned}
        self.epoch += 1
        self.pending_count = self.dirty_count
        self.saved_bytes, self.dumped_bytes = self.stored_bytes, 0
        self._checkpoint = checkpoint
        self._next_pending = 0
        for key, name in self._attached.items():
            checkpoint.keep(name)
            if key in self.by_key:  # otherwise it is lost
                self._note_string(self.by_key[key].value, name)

    def write_pending(self, cost_max: int) -> None:
        """Write some of the pending values. Passes repeat, because keys move in the lists."""
        evictable, pinned = self._evictable, self._pinned
        while self.pending_count and cost_max > 0:
            at = self._next_pending if self._next_pending < len(self.by_key) else 0
            self._next_pending = at + 1
            cached = evictable[at] if at < len(evictable) else pinned[at - len(evictable)]
            cost_max -= WRITE_COST // 16
            if cached.dirty_in != CLEAN and cached.dirty_in != self.epoch:
                self._write(cached)
                cost_max -= WRITE_COST + cached.size

    def end_checkpoint(self, is_committed: bool) -> None:
        """Forget the checkpoint. If it has failed, its attachments must be written again."""
        self._checkpoint = None
        self.pending_count = 0
        if not is_committed and not self.table.is_dropped:
            for key in self._attached_now:
                if key in self._attached:
                    self.will_change(self.by_key[key])
        self._attached_now, self._attached_strings = [], {}

    def preloading(
        self, position: int, attachments: AttachmentReader, open_paged: Callable[[bytes], Container]
    ) -> Steps[CachedKey]:
        """Cache a flagged key of an opened checkpoint. `open_paged` gets what follows the weight."""
        body = self.table.read(position)
        key, payload = key_in(body), payload_in(body)
        if body[0] == PAGED:
            self._is_portable = False
            paged = open_paged(payload[WEIGHT_BYTES:])
            return self._admit_stored(key, paged, position, weight_of(PAGED, payload))
        if body[0] != ATTACHED:
            return self._admit_record(key, position, body)
        name = self._attached[key] = payload[WEIGHT_BYTES:].decode()
        try:
            value = yield from attachments.loading(name)
        except LogDamaged as damage:
            if self.table.accepts_loss(position, damage):
                raise RecordLost(damage, key, position) from None
            raise
        cached = self._admit_stored(key, value, position, weight_of(ATTACHED, payload))
        if not cached.is_pinned:  # it takes less memory now, so it gets a record before eviction
            self.will_change(cached)
        return cached

    def rewrite(self, position: int) -> bool:
        """Replace a damaged record, by the next checkpoint; return False if it is not cached."""
        cached = self.by_position.get(position)
        if cached is not None:
            self.will_change(cached)
            self.resize(cached)
            if not cached.is_pinned:
                self._write(cached)
        return cached is not None

    def attachments(self) -> list[str]:
        """Return the files that the next checkpoint will keep."""
        return list(self._attached.values())

    def rewrite_attached(self) -> None:
        """Make the next checkpoint keep none of the attachments, except those of lost values."""
        for key in list(self._attached):
            if key in self.by_key:
                self.will_change(self.by_key[key])

    def _write_if_pending(self, cached: CachedKey) -> None:
        if self.pending_count and cached.dirty_in != CLEAN and cached.dirty_in != self.epoch:
            self._write(cached)

    def _attach(self, key: bytes, value: Value) -> str:
        assert self._checkpoint is not None
        known = self._attached_strings.get(id(value))
        if known is None:
            name = self._checkpoint.attach(attachment_chunks(value, self._checkpoint.on_close))
        else:
            name = known[1]
        self._note_string(value, name)
        self._attached[key] = name
        self._attached_now.append(key)
        return name

    def _note_string(self, value: Value, name: str) -> None:
        if isinstance(value, bytes):
            self._attached_strings[id(value)] = value, name

    # --- dropping ----------------------------------------------------------------------------

    def write_pending_paged(self) -> None:
        """Write the pending values that need their subtables for it."""
        for cached in self.paged():
            self._write_if_pending(cached)

    def drop(self) -> None:
        """Leave the budget and the store, although pending values can still be written."""
        self.table.is_dropped = True
        if self._is_in_budget:
            self._is_in_budget = False
            self.budget.caches.remove(self)
        self.budget.used_bytes -= self._evictable_bytes + CACHED_KEY_BYTES * len(self._evictable)
        self.budget = CacheBudget(UNLIMITED)

    def pop_value(self) -> Value:
        """Forget any key of a dropped cache that has one, and nothing pending."""
        cached = (self._evictable or self._pinned)[-1]
        self._forget(cached)
        return b"" if cached.key in self.given_away else cached.value
