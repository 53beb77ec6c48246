"""The cache of a database: it adds deadlines, lost keys and pinned values to `Cache`."""

from collections.abc import Callable
from typing import Final

from respkv.base.steps import Steps
from respkv.data.keyspace.cache.attachments import AttachmentReader
from respkv.data.keyspace.cache.cache import UNLIMITED, Cache, CacheBudget, is_plain
from respkv.data.keyspace.cache.cached_key import BYPASSING, CLEAN, CachedKey, KeyList
from respkv.data.keyspace.cache.pinned import Pinned
from respkv.data.keyspace.cache.value_records import (
    ATTACHED,
    PACKED,
    PAGED,
    STRING,
    WEIGHT_BYTES,
    encode,
    memory_size,
    needs_pinning,
    weight_of,
)
from respkv.data.keyspace.expires import Deadlines
from respkv.data.keyspace.types.field_deadlines import FieldDeadlines
from respkv.data.keyspace.types.hash import EXPIRING_CODE, Hash
from respkv.data.keyspace.types.values import Container, Unloaded, Value, has_type
from respkv.data.log.damage import LogDamaged
from respkv.data.storage.checkpoint import Checkpoint
from respkv.data.storage.damage import RecordLost
from respkv.data.storage.records import SMALL_BYTES_MAX, size_at
from respkv.data.storage.table import Table, key_in, payload_in

RECORD_BYTES: Final = 6  # of a record with a short key, besides that and the payload
SUBTABLE_BYTES: Final = 3_500  # measured: its objects, with those of its value and its key


class KeyCache(Cache):
    """`index_fields` is called before a hash with field deadlines gets a record."""

    def __init__(
        self,
        table: Table,
        deadlines: Deadlines,
        budget: CacheBudget,
        index_fields: Callable[[bytes, FieldDeadlines], None],
    ) -> None:
        super().__init__(table, budget)
        self.pinned = Pinned()
        self.saved_bytes = 0  # `stored_bytes` in the last checkpoint, once nothing is pending
        self.dumped_bytes = 0  # of collections, by the last checkpoint
        self.given_away: set[bytes] = set()  # keys whose values outlive a dropped cache
        self._deadlines = deadlines
        self._index_fields = index_fields

    def data_bytes(self) -> int:
        """Return the size of all keys and values, cached or not."""
        pinned = self.pinned
        return self._cold_bytes + self._evictable.size + pinned.paged.size + pinned.whole.size

    def key_lists(self) -> list[KeyList]:
        """Return the lists that together have all cached keys."""
        return [self.pinned.paged, self.pinned.whole, self._evictable]

    def dirty_bytes(self) -> int:
        """Estimate what a checkpoint writes for the dirty values."""
        if not self.dirty_count:
            return 0
        paged = [each.size for each in self.pinned.paged.keys if each.dirty_in != CLEAN]
        whole = [each.size for each in self.pinned.whole.keys if each.dirty_in != CLEAN]
        others = self.typical_bytes(self.dirty_count - len(paged) - len(whole))
        return others + sum(whole)

    # --- reading; these raise RecordDamaged ----------------------------------------------------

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
        return None if record is None else self._loaded(key, record, may_bypass)

    def load_head(self, key: bytes, is_lookup: bool, may_cache: bool) -> CachedKey | None:
        """Like `load`, but a value that is large, lost or costly to build is `Unloaded`.

        A hash with field deadlines is always cached: its fields tell whether the key exists.
        """
        if self.is_complete():
            return None
        try:
            record = self.table.find(key, False)
            if record is not None and record.data[0] == EXPIRING_CODE:
                return self.find(key)
        except RecordLost as loss:
            return self._lost_key(loss)
        if record is None:
            return None
        if is_lookup:
            self._count_miss(key, record)
        is_cheap = may_cache and record.size <= SMALL_BYTES_MAX and is_plain(record)
        if is_cheap and not self._bypasses(record.position, record.size):
            return self._insert_record(key, record.position, record.data)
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
                return self._insert_record(key_in(record.data), position, self.table.read(position))
        except RecordLost as loss:
            return self._lost_key(loss)
        return self._uncached(key_in(record.data), record)

    def position_of(self, key: bytes) -> int:
        """Return the position of a key, or -1."""
        cached = self.head(key)
        return -1 if cached is None else cached.position

    def warm_keys(self, positions: list[int], bytes_max: int) -> list[bytes] | None:
        """Return the keys at these positions, or None; see `Table.warm_keys`."""
        keys: list[bytes] = []
        uncached: list[int] = []  # indexes of `keys`
        for position in positions:
            cached = self.by_position.get(position)
            if cached is None:
                uncached.append(len(keys))
            keys.append(b"" if cached is None else cached.key)
        if uncached:
            stored = self.table.warm_keys([positions[at] for at in uncached], bytes_max)
            if stored is None:
                return None
            for number, key in enumerate(stored):
                keys[uncached[number]] = key
        return keys

    def of_type(self, positions: list[int], lower_name: str) -> list[int] | None:
        """Return the positions whose values have a type; None if one of the values is lost."""
        found: list[int] = []
        for position in positions:
            head = self.head_at(position)
            if head.slot == BYPASSING and head.loss() is not None:
                return None
            if has_type(head.value, lower_name):
                found.append(position)
        return found

    def _lost_key(self, loss: RecordLost) -> CachedKey:
        """Its weight is unknown. That of a string is the least that a record of its size has."""
        key = loss.key or b""
        weight = max(size_at(self.table.address(loss.position)) - len(key) - RECORD_BYTES, 0)
        value = Unloaded("", -1, weight, RecordLost(loss.damage, loss.key, loss.position))
        return self._bypassing(key, value, loss.position, weight)

    def _bypassing(self, key: bytes, value: Value, position: int, weight: int) -> CachedKey:
        cached = super()._bypassing(key, value, position, weight)
        if self._deadlines.count:
            cached.deadline_ms = self._deadlines.at(position)
        if isinstance(value, Hash) and value.deadlines is not None:
            value.deadlines.indexed_ms = value.deadlines.earliest_ms()
        return cached

    # --- changing ------------------------------------------------------------------------------

    def unload(self, key: bytes) -> None:
        """Evict a key now, if it is cached and a record can hold its value."""
        cached = self.by_key.get(key)
        if cached is not None and not needs_pinning(cached.value, memory_size(cached.value)):
            self._evict(cached)

    def make_unknown(self, key: bytes) -> None:
        """Turn a key with an empty string into a lost one."""
        self.unload(key)
        self.table.write_unknown(self.position_of(key), key)

    def add_cold(self, key: bytes, value: Value) -> bool:
        """Append a new key without caching it, if that is possible; return whether it was."""
        if self.budget.limit_bytes == UNLIMITED or needs_pinning(value, memory_size(value)):
            return False
        kind, payload = encode(value)
        if isinstance(value, Hash) and value.deadlines is not None:
            self._index_fields(key, value.deadlines)
        self.table.write(self.table.append(), key, kind, payload, kind == EXPIRING_CODE)
        self.add_stored(len(key) + weight_of(kind, payload))
        return True

    def will_change(self, cached: CachedKey) -> None:
        super().will_change(cached)
        if self.pinned.files:
            self.pinned.files.pop(cached.key, None)

    def _forget_loss(self, cached: CachedKey) -> None:
        super()._forget_loss(cached)
        self.pinned.files.pop(cached.key, None)

    # --- pinning -------------------------------------------------------------------------------

    def resize(self, cached: CachedKey) -> None:
        size = memory_size(cached.value)
        if cached.is_pinned or needs_pinning(cached.value, size):
            self._unlist(cached)
            self._list(cached, size)
        else:
            self._grow(cached, len(cached.key) + size - cached.size)

    def _list(self, cached: CachedKey, value_size: int) -> None:
        value, pinned = cached.value, self.pinned
        if isinstance(value, Container) and value.is_paged():
            listed = pinned.paged
            pinned.heads[cached.key] = value.head_bytes() + SUBTABLE_BYTES * len(value.subtables())
            self.budget.head_bytes += pinned.heads[cached.key]
        elif needs_pinning(value, value_size) or (cached.is_pinned and cached.key in pinned.files):
            listed = pinned.whole
        else:
            cached.is_pinned = False
            super()._list(cached, value_size)
            return
        cached.is_pinned, cached.size = True, len(cached.key) + value_size
        listed.add(cached)
        self.budget.note_pinned(cached.size)

    def _unlist(self, cached: CachedKey) -> None:
        if cached.is_pinned:
            pinned = self.pinned
            (pinned.paged if pinned.paged.holds(cached) else pinned.whole).remove(cached)
            self.budget.note_pinned(-cached.size)
            self.budget.head_bytes -= pinned.heads.pop(cached.key, 0)
        else:
            super()._unlist(cached)

    def drop(self) -> None:
        self.budget.head_bytes -= sum(self.pinned.heads.values())
        super().drop()

    def _listed(self, at: int) -> CachedKey:
        evictable, paged = self._evictable.keys, self.pinned.paged.keys
        if at < len(evictable):
            return evictable[at]
        at -= len(evictable)
        return paged[at] if at < len(paged) else self.pinned.whole.keys[at - len(paged)]

    def _pin_if_needed(self, cached: CachedKey) -> bool:
        """A dirty value may have grown without a call of `resize`."""
        is_needed = needs_pinning(cached.value, memory_size(cached.value))
        if is_needed:
            self.resize(cached)
        return is_needed

    def _stays_dirty(self, cached: CachedKey) -> bool:
        return self._pin_if_needed(cached) or super()._stays_dirty(cached)

    def _write(self, cached: CachedKey) -> None:
        """A pinned value must be pending."""
        value = cached.value
        if isinstance(value, Hash) and value.deadlines is not None:
            self._index_fields(cached.key, value.deadlines)
        is_pinned = self._pin_if_needed(cached)  # now: eviction does not examine a clean value
        kind, payload = self.pinned.save(cached) if is_pinned else encode(value)
        growth = len(cached.key) + weight_of(kind, payload) - cached.stored_size
        cached.stored_size += growth
        self.stored_bytes += growth
        if self.pending_count and cached.dirty_in != self.epoch:
            self.saved_bytes += growth
            self.dumped_bytes += len(payload) if STRING < kind < PACKED else 0
        # Flagged records are preloaded; release 0.4 needs that for field deadlines too.
        self._write_record(cached, kind, payload, kind in (ATTACHED, PAGED, EXPIRING_CODE))

    # --- checkpoints ---------------------------------------------------------------------------

    def begin_checkpoint(self, checkpoint: Checkpoint) -> None:
        """Call it before `make_pending`."""
        for cached in self.pinned.paged.keys if self.pinned.is_portable else []:
            self.will_change(cached)
        self.pinned.begin_checkpoint(checkpoint)
        self.saved_bytes, self.dumped_bytes = self.stored_bytes, 0

    def end_checkpoint(self, is_committed: bool) -> None:
        """Forget the checkpoint. If it has failed, its attachments must be written again."""
        attached = self.pinned.end_checkpoint()
        if not is_committed and not self.table.is_dropped:
            self.rewrite_attached(attached)

    def rewrite_attached(self, keys: list[bytes]) -> None:
        """Make the next checkpoint replace the attachments of these keys, unless they are lost."""
        for key in keys:
            if key in self.pinned.files and key in self.by_key:
                self.will_change(self.by_key[key])

    def write_pending_paged(self) -> None:
        """Write the pending values that need their subtables for it."""
        for cached in self.pinned.paged.keys.copy():
            self._write_if_pending(cached)

    def preloading(
        self, position: int, attachments: AttachmentReader, open_paged: Callable[[bytes], Container]
    ) -> Steps[CachedKey]:
        """Cache a flagged key of an opened checkpoint. `open_paged` gets what follows the weight."""
        body = self.table.read(position)
        key, payload = key_in(body), payload_in(body)
        if body[0] == PAGED:
            self.pinned.is_portable = False
            paged = open_paged(payload[WEIGHT_BYTES:])
            return self._insert(self._bypassing(key, paged, position, weight_of(PAGED, payload)))
        if body[0] != ATTACHED:
            return self._insert_record(key, position, body)
        name = self.pinned.files[key] = payload[WEIGHT_BYTES:].decode()
        try:
            value = yield from attachments.loading(name)
        except LogDamaged as damage:
            if self.table.accepts_loss(position, damage):
                raise RecordLost(damage, key, position) from None
            raise
        cached = self._insert(self._bypassing(key, value, position, weight_of(ATTACHED, payload)))
        if not cached.is_pinned:  # it takes less memory now, so it gets a record before eviction
            self.will_change(cached)
        return cached
