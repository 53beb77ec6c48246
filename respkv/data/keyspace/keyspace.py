"""The replicated state of one partition: databases, log time and modification counters.

Commands read it at any time, and change it only while `applying` a log entry (see `begin_entry`).
The state is deterministic: equal logs give an equal `state_digest` on every machine.
"""

from functools import partial
from typing import Any, Final
from zlib import crc32

from librt.vecs import vec
from mypy_extensions import i64, u64

from respkv.base.clock import SeededRng, seed_of, shifted_ms
from respkv.base.errors import LogTimeBehind
from respkv.base.semantics import (
    EXACT_WATCH_SEMANTICS,
    FLUSH_PER_KEY_SEMANTICS,
    KEY_ORIGIN_SEMANTICS,
    LIST_DEADLINE_SEMANTICS,
    PROMPT_EXPIRY_SEMANTICS,
    RENAMED_LIST_SEMANTICS,
    SCAN_SEMANTICS,
    SEMANTICS,
    WATCH_EXPIRY_SEMANTICS,
)
from respkv.data.keyspace import packing, paging
from respkv.data.keyspace.blocked import BlockedCall, BlockedCallId, BlockedCalls
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.cache import CacheBudget
from respkv.data.keyspace.cache.cached_key import BYPASSING, CachedKey
from respkv.data.keyspace.cache.key_map import KeyMap
from respkv.data.keyspace.cache.keys import KeyCache
from respkv.data.keyspace.cluster_wide.functions import Libraries
from respkv.data.keyspace.cluster_wide.indexes import IndexDefinitions
from respkv.data.keyspace.cluster_wide.settings import Settings
from respkv.data.keyspace.cluster_wide.users import Users
from respkv.data.keyspace.command_stats import CommandStats
from respkv.data.keyspace.context import CommandContext
from respkv.data.keyspace.counters import COUNTER_MASK, COUNTERS, counter_of, crc_of, crcs_of
from respkv.data.keyspace.database import Database, Databases
from respkv.data.keyspace.deliveries import NO_DEADLINE, Deliveries, DeliveryCounts
from respkv.data.keyspace.event_classes import EXPIRED, GENERIC, HASH, KEY_MISS, NEW
from respkv.data.keyspace.expires import window_end_ms
from respkv.data.keyspace.feed import FLUSHED, SWAPPED, Feed
from respkv.data.keyspace.halves import SplitState
from respkv.data.keyspace.lazyfree import HUGE_BYTES
from respkv.data.keyspace.local import LocalState, NodeEnvironment, NoNode
from respkv.data.keyspace.lru_lfu import AccessHistory, AccessTracker
from respkv.data.keyspace.positions.imports import Imports
from respkv.data.keyspace.positions.requests import Requests
from respkv.data.keyspace.positions.restore import RestoreState
from respkv.data.keyspace.scan_generations import ONE_PAGE_MAX, ScanGenerations
from respkv.data.keyspace.term_history import TermHistory
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.hash import Hash
from respkv.data.keyspace.types.memory_estimate import (
    BUCKET_BYTES,
    DEADLINE_BYTES,
    KEYSPACE_BYTES,
)
from respkv.data.keyspace.types.packed import Packed
from respkv.data.keyspace.types.streams.stream import Stream
from respkv.data.keyspace.types.values import Container, Unloaded, Value, copy_value, type_name
from respkv.data.keyspace.watch.recent_changes import (
    CHANGES_KEPT,
    UNCHANGED,
    UNKNOWN,
    RecentChanges,
)
from respkv.data.keyspace.watch.table import WATCHED_KEY_BYTES, WatchedKey, WatchTable
from respkv.data.storage.compaction import compact_burst
from respkv.data.storage.damage import DERIVED, RecordLost
from respkv.data.storage.records import Records
from respkv.data.storage.table import Table

FIELDS_ON_LOOKUP: Final = 32  # expired ones that a lookup removes; more are left to the sweep
SEEN_EXPIRED_MAX: Final = 500
FLUSHED_ORIGINS_MAX: Final = 8_192  # keys; a flush must read the name of each to keep its origin

COUNTED_SINGLY: Final = 2 * COUNTERS  # keys; with more, six in seven counters would change anyway
# WATCH state of a key: database, key, modification counter, and the next deadline of the key or its
# fields, or -1. The deadline is needed because it passes without a change to the counter.
Watched = tuple[int, bytes, int, int]
KeySet = set[bytes]  # within the class, `set` is a method
CounterSet = set[int]
# Changed values that may accumulate before their memory is re-estimated. A list under constant
# pushes is then estimated once per thousand pushes, not after each (300 ns of 720).
UNCOUNTED_MAX: Final = 1_000
_crc32: Final = crc32  # compiled code would look it up for each key


class Keyspace:
    """One partition's databases, with the key operations that command handlers use.

    Deadlines and all other stored times are in log time. Clients send and see Unix time, which is
    log time plus `clock_offset_ms`; the offset is 0 until a clock has been corrected.

    A key has expired when now > deadline, strictly, as in Redis. While `applying`, a lookup that
    meets an expired key deletes it; otherwise the key merely reads as absent. The same holds for a
    hash whose fields have all expired. Any other hash that a lookup returns may hold expired fields.
    """

    def __init__(self, databases: int = 16, backing: Backing | None = None) -> None:
        # Not replicated:
        self.backing: Backing = backing or Backing()
        self.context: CommandContext = CommandContext()
        self.node: NodeEnvironment = NodeEnvironment(CommandStats(), NoNode())
        self.local: LocalState = LocalState()
        # Collects the keys, of any database, that entries may have changed; see `share_touched`.
        self.touched: KeySet | None = None
        self.unindexed: KeySet | None = None  # the search indexes' share of them
        # In a tool's replay: collects the database and the key of each change that WATCH would see.
        self.written: list[tuple[int, bytes]] | None = None
        self.split_off: Keyspace | None = None  # the child of a split, until it is taken
        # The modification counters that a replay could not reproduce, because a value is lost.
        self.unknown_counters: CounterSet = set()
        self._with_origins: list[Database] = []  # until the end of the entry
        self.scans: ScanGenerations = ScanGenerations()
        self.watch_table: WatchTable = WatchTable()
        self.tracked_since_ms: int = 0  # see `begin_idle_times`
        self._has_set_idle: bool = False  # so a time may be from before that on purpose
        self.sizes_before_wave: list[tuple[int, int, int, int]] = []
        self.deliveries_before_wave: DeliveryCounts = DeliveryCounts(0, 0, 0)
        # Equal on all replicas:
        self.split: SplitState = SplitState()
        self.databases: Databases = Databases(databases, self.backing)
        self.now_ms: int = 0  # log time
        self.clock_offset_ms: int = 0
        self.counters: vec[u64] = vec[u64]([0] * COUNTERS)
        self.recent_changes: RecentChanges = RecentChanges()
        self.blocked: BlockedCalls = BlockedCalls()
        self.deliveries: Deliveries = Deliveries()
        self.terms: TermHistory = TermHistory()
        self.libraries: Libraries = Libraries()  # function libraries
        self.users: Users = Users()
        self.settings: Settings = Settings()
        self.indexes: IndexDefinitions = IndexDefinitions()
        self.imports: Imports = Imports()
        self.watches_writes: bool = False  # an import reports or refuses those of clients
        self.restore: RestoreState = RestoreState()
        self.requests: Requests = Requests()
        self.feed: Feed = Feed()
        self.has_feed: bool = False  # whether it is on
        # Cached references into the above; `_use` sets those of the selected database.
        self._budget: CacheBudget = self.backing.budget
        self._records: Records = self.backing.subtables.records()
        self._blocked_keys: dict[tuple[int, bytes], dict[BlockedCallId, BlockedCall]] = (
            self.blocked.by_key
        )
        self._use(0)

    # --- entries -----------------------------------------------------------------------------

    def begin_entry(self, term: int, index: int, time_ms: int, semantics: int = SEMANTICS) -> None:
        """Start applying the log entry (term, index); log time never goes back."""
        self.end_entry()
        if term != self.context.term:
            self.local.clock.begin_term(self.now_ms)
        if semantics >= SCAN_SEMANTICS > self.context.semantics:
            self.scans.counters.clear()  # no snapshot had them, so replicas may differ
        self.context.semantics = semantics
        self.now_ms = max(self.now_ms, time_ms)
        self.context.leader_ms = self.now_ms
        self.context.position = 0
        self.context.term = term
        self.context.index = index
        if semantics < EXACT_WATCH_SEMANTICS:
            self.recent_changes.clear()
        self.deliveries.forget_pop()
        if self.blocked.by_id or self.blocked.answered:
            self.blocked.begin_entry(term)
        if self.database.unpacked_lately:  # bounds them also where no node runs, as in replay
            packing.pack_surplus(self.database, packing.UNPACKED_MAX, packing.UNPACKED_MAX)
        if self.has_feed and self.feed.stream.may_need_other_form(self._budget.paged_elements):
            paging.rearrange_feed(self.feed, self.backing.subtables)
        if self._misplaced:
            paging.rearrange(self.database, self.local.lazy_free)
        self._budget.trim()
        self.select(0)

    def end_entry(self) -> None:
        """Note that all commands of the entry have run: its removals are now final."""
        while self._with_origins:
            self._with_origins.pop().use_origins(None)
        if self.scans.removed:
            self.scans.removed.clear()
        if self.scans.has_flush:
            self.scans.has_flush = False
            for db, database in self.databases.items():
                if not database.size():
                    self.scans.database_emptied(db)

    def trim_cache(self) -> None:
        """Keep the cache and its files within their limits; call it between two commands."""
        if self._misplaced:
            paging.rearrange(self.database, self.local.lazy_free)
        if self._budget.used_bytes > self._budget.limit_bytes:
            self._budget.trim()
        if self._records.has_new_file and self.backing.store is not None:
            compact_burst(self.backing.store, self.tables())

    def rearrange(self) -> None:
        """Give the collections of all databases the form that suits them; call it between commands."""
        for database in self.databases.values():
            if database.misplaced:
                paging.rearrange(database, self.local.lazy_free)

    def use_backing(self, backing: Backing, first: Database) -> None:
        """Go on with another backing, in which only the first database has keys."""
        self.backing, self._records = backing, backing.subtables.records()
        self.databases = Databases(len(self.databases), backing)
        self.databases[0] = first
        self.select(0)

    def select(self, db: int) -> None:
        """Select database `db` for the calls below."""
        if len(self._uncounted) > UNCOUNTED_MAX:
            self.database.count_changed()
        if db != self.db_index or self.databases[db] is not self.database:
            self._use(db)

    def _use(self, db: int) -> None:
        database = self.databases[db]
        self.db_index: int = db
        # Cache the selected database's containers as attributes: saves 20 ns per command.
        self.database: Database = database
        self._cache: KeyCache = database.cache
        self._cached: KeyMap = database.cache.by_key
        self._uncounted: dict[bytes, None] = database.uncounted
        self._misplaced: dict[bytes, None] = database.misplaced
        self._watched_keys: dict[bytes, WatchedKey] = self.watch_table.keys_of(db)
        self._counter_seed: Any = crc32(b"%d" % db)  # compiled, an int is boxed for each call
        # The key that changed last, and its CRC: the next command often changes it too.
        self._changed_key: bytes = b""
        self._changed_crc: i64 = self._counter_seed

    def rng(self) -> SeededRng:
        """Return a random number generator for the current command; call it once per command.

        While applying, the seed is (term, index, position), so all replicas draw the same numbers.
        Reads are not replayed, so each read gets a fresh seed.
        """
        context = self.context
        if context.applying:
            return SeededRng(seed_of(context.term, context.index, context.position))
        context.read_picks += 1
        seed = seed_of(context.term, context.index, -context.read_picks)
        return SeededRng(seed ^ self.local.read_seed)

    # --- keys of the selected database -------------------------------------------------------

    def lookup(self, key: bytes) -> Value | None:
        """Return the value of `key`, None when it is absent or expired.

        A small container may be `Packed`, which suits callers that need only its type or length.

        Raises:
            LogTimeBehind: not applying, and the key or a field has expired only by the leader's
                clock.
        """
        cached = self._cached_key(key)
        if cached is None:
            cached = self._cache.load(key, self.now_ms, not self.context.applying)
            if cached is not None and not isinstance(cached.value, bytes):
                paging.page_if_reloaded(self.database, cached, self.local.lazy_free)
        if cached is None or (
            (cached.deadline_ms >= 0 or isinstance(cached.value, Hash)) and self._is_gone(cached)
        ):
            if not self.context.applying:
                self.local.stats.misses += 1
                self.notify(KEY_MISS, b"keymiss", key)
            return None
        if cached.spared:
            self._cache.use_flat(cached, self.context.leader_ms)
        value = cached.value
        if not self.context.applying:
            self.local.stats.hits += 1
        elif not isinstance(value, bytes):  # not every handler reports its changes
            if self.database.views:
                self.database.before_change(key)
            if cached.dirty_in != self._cache.epoch:
                self._cache.will_change(cached)
            if self.touched is not None:
                self.touched.add(key)
            if isinstance(value, Stream):  # deliveries take memory, and are not `modified`
                self._uncounted[key] = None
            if isinstance(value, Container) and value.may_need_other_form(
                self._budget.paged_elements
            ):
                self._misplaced[key] = None
        if self.local.accesses is not None:
            self._note_access(self.local.accesses, cached)
        return value

    def _cached_key(self, key: bytes) -> CachedKey | None:
        cached = self._cached.get(key)
        if (cached is None or cached.spared) and not self.context.applying:
            self._budget.trim()  # the cache grows if this read loads or thaws the value
            cached = None if cached is None else self._cached.get(key)
        if cached is None:
            return None
        # `cached.key` is the argument object of the command that cached the key. If that is this
        # command, the value was just read from its record, which is neither a hit nor a second use.
        # The test says nothing for keys of one byte, as the interpreter shares those objects.
        if cached.key is not key or len(key) <= 1:
            cached.is_used = True
            self._budget.hits += 1
        return cached

    def lookup_any_form(self, key: bytes) -> Value | None:
        """Like `lookup`, for a handler that uses the elements in either form; hot values unpack.

        Looking up the same key again may unpack it, so use only the latest result.
        """
        value = self.lookup(key)
        if isinstance(value, Packed):
            return self.unpack(key, value) if value.warm(self.context.leader_ms) else value
        if isinstance(value, Container):
            value.heat = 1
        return value

    def lookup_unpacked(self, key: bytes) -> Value | None:
        """Like `lookup`, but unpack a packed value; it stays so at least until the handler ends."""
        value = self.lookup(key)
        if isinstance(value, Packed):
            return self.unpack(key, value)
        if isinstance(value, Container):
            value.heat = 1
        return value

    def unpack(self, key: bytes, value: Packed) -> Container:
        """Replace the packed value at `key` by its unpacked form, and return that."""
        return packing.unpack(self.database, key, value)

    def glance(self, key: bytes, is_access: bool = True) -> Value | None:
        """Like `lookup`, for a handler that changes no value and needs at most its type and size.

        The value may be `Unloaded`. Without `is_access`, the key's LRU/LFU data stays as it is.
        """
        cached = self._existing(key)
        if cached is None:
            if not self.context.applying:
                self.local.stats.misses += 1
                self.notify(KEY_MISS, b"keymiss", key)
            return None
        if not self.context.applying:
            self.local.stats.hits += 1
        if cached.slot == BYPASSING:
            loss = cached.loss()
            if loss is not None and loss.damage.why == DERIVED:  # it may not even exist
                raise loss
        if is_access and self.local.accesses is not None:
            self._note_access(self.local.accesses, cached)
        return cached.value

    def peek(self, key: bytes, is_access: bool = False) -> Value | None:
        """Like `glance`, with the whole value. One that is large does not enter the cache."""
        value = self.glance(key, is_access)
        return self.database.peek(key) if isinstance(value, Unloaded) else value

    def contains(self, key: bytes) -> bool:
        """Return whether `key` exists; raises like `lookup`, but updates no LRU/LFU data."""
        return self.glance(key, False) is not None

    def exists_or_lost(self, key: bytes) -> bool:
        """Like `contains`, for deleting, listing and WATCH: every lost key exists.

        As in Redis, this is neither a hit nor a miss.
        """
        return self._existing(key) is not None

    def listed(self, key: bytes) -> Value | None:
        """Like `glance`, for a scan that has met a key: it is no access, hit or miss."""
        cached = self._existing(key)
        return None if cached is None else cached.value

    def _existing(self, key: bytes) -> CachedKey | None:
        cached = self._cached_key(key) or self._cache.load_head(key, True, True)
        return None if cached is None or self._is_gone(cached) else cached

    def set(self, key: bytes, value: Value, keeps_deadline: bool = False) -> None:
        """Store `value`, replacing any other; remove the deadline unless `keeps_deadline`."""
        self._put(key, value, keeps_deadline, not keeps_deadline)

    def _put(self, key: bytes, value: Value, keeps_deadline: bool, is_access: bool) -> CachedKey:
        cached = self._cached_key(key) or self._cache.load_head(key, True, False)
        if cached is None or (
            (cached.deadline_ms >= 0 or isinstance(cached.value, Hash))
            and self._expires_before_write(cached)
        ):
            self.notify(NEW, b"new", key)
            cached, is_access = self._cache.add(key, value), True
            self.database.track(cached)
            if self.database.origins is not None:
                self.database.move_to_origin(cached, self.database.origins)
        else:
            self._replace(cached, value)
            if cached.deadline_ms >= 0 and not keeps_deadline:
                self.database.clear_deadline(cached)
        if isinstance(value, Container) and _has_pages(value):
            self.scans.value_replaced(key)
        self._will_count(key, cached)
        self._count_change(key)
        if self.local.accesses is not None and is_access:
            self.local.accesses.touch(
                self.database.accesses, cached.position, self.context.leader_ms
            )
        if self.local.changed is not None:
            self.local.changed.append(key)
        if self._blocked_keys:
            self.blocked.mark_ready(self.db_index, key)
        return cached

    def _replace(self, cached: CachedKey, value: Value) -> None:
        if cached.dirty_in != self._cache.epoch:
            if cached.slot == BYPASSING:
                if self.database.views:
                    self.database.before_change(cached.key)
                self._cache.overwrite(cached, value)
                self.database.track(cached)
                return
            self._cache.will_change(cached)
        old = cached.value
        if isinstance(old, bytes) and isinstance(value, bytes) and len(old) == len(value):
            cached.value = value
            return
        if old is not value:
            if self.database.views:
                self.database.before_change(cached.key)
            self.database.discount(cached)
            self._release(old)
        cached.value = value
        self.database.count(cached)

    def notify(self, kind: int, event: bytes, key: bytes, db: int = -1) -> None:
        """Queue a keyspace notification, to be published once the change is committed.

        `db` is the key's database, if it is not the selected one. The change feed gets the event too.
        """
        if self.has_feed and not kind & (NEW | KEY_MISS):
            self.record_change(event, key, db)
        if self.local.events & kind and self.local.changed is not None:
            number = self.db_index if db < 0 else db
            self.local.changed.append(partial(self.local.on_event, number, event, key))

    def modified(self, key: bytes) -> None:
        """Record an in-place change to the value of `key`."""
        self._uncounted[key] = None
        self._count_change(key)
        if self.local.changed is not None:
            self.local.changed.append(key)
        if self._blocked_keys:
            self.blocked.mark_ready(self.db_index, key)

    def grown(self, key: bytes, container: Container, added: int, names: list[bytes]) -> None:
        """Like `modified`, for a hash, set or sorted set; `names` include the new elements."""
        if added and len(container) > ONE_PAGE_MAX:
            self.scans.elements_added(key, len(container) - added, names)
        self.modified(key)

    def shrunk(
        self,
        key: bytes,
        container: Container,
        kind: int,
        event: bytes,
        names: list[bytes] | None = None,
    ) -> None:
        """Record that elements were removed from the container at `key`; delete it if empty."""
        self.notify(kind, event, key)
        if _has_pages(container):
            self.scans.elements_removed(key, names)
        if len(container):
            self.modified(key)
        else:
            self.delete(key)
            self.notify(GENERIC, b"del", key)

    def delete(self, key: bytes) -> bool:
        """Remove `key`; return False if it was absent, or has been removed as expired instead."""
        cached = self._cached_key(key) or self._cache.head(key)
        if cached is None or self._expires_before_write(cached):
            return False
        self._release(self._unlink(cached))
        return True

    def store(self, db: int, key: bytes, value: Value, deadline_ms: int | None) -> None:
        """Store `value` at `key` of any database, with a deadline or without."""
        selected_db = self.db_index
        self.select(db)
        cached = self._put(key, value, deadline_ms is not None, True)
        if deadline_ms is not None:
            self.database.set_deadline(cached, deadline_ms)
        self.select(selected_db)

    def copy(self, key: bytes, value: Value, db: int, new_key: bytes) -> None:
        """Store a copy of the `value` at `key`, and its deadline, at `new_key` of `db`."""
        is_cached = key in self._cached
        self.store(db, new_key, copy_value(value), self.deadline(key))
        if not is_cached:
            self.databases[db].cache.unload(new_key)

    def make_unknown(self, db: int, key: bytes) -> None:
        """Make a key count as lost: the running command would have changed it in an unknown way."""
        selected_db = self.db_index
        self.select(db)
        loss = self.database.loss_of(key)
        if loss is None or loss.damage.why != DERIVED:
            self.set(key, b"")
            self._cache.make_unknown(key)
        self.unknown_counters.add(self.counter_number(key))
        self.select(selected_db)

    def note_failed_write(self) -> None:
        """Ask for a checkpoint: a replay could not tell that the running command had no effect."""
        if self._records.volume is not None:
            self._records.volume.loss_changes += 1

    def contains_in(self, db: int, key: bytes) -> bool:
        """Return whether `key` of any database exists; call it only while applying."""
        selected_db = self.db_index
        self.select(db)
        try:
            return self.contains(key)
        finally:
            self.select(selected_db)

    def move(self, key: bytes, db: int, new_key: bytes) -> None:
        """Move an existing key and its deadline to `new_key` of `db`, replacing what is there."""
        value, deadline_ms, is_cached = (
            self.database.peek(key),
            self.deadline(key),
            key in self._cached,
        )
        assert value is not None
        if self.context.semantics >= PROMPT_EXPIRY_SEMANTICS:
            self.contains_in(db, new_key)  # removes it if it has expired
        if self.databases[db].contains(new_key):
            self.notify(NEW, b"new", new_key, db)  # otherwise `set` emits the event
        self._unlink(self.database.located(key))
        self.store(db, new_key, value, deadline_ms)
        if self.context.semantics >= RENAMED_LIST_SEMANTICS and type_name(value) == "list":
            self.deliveries.move(self.db_index, key, db, new_key, deadline_ms)
        if not is_cached:
            self.databases[db].cache.unload(new_key)

    def _unlink(self, cached: CachedKey, has_expired: bool = False) -> Value:
        key, value = cached.key, cached.value
        if not has_expired and self.context.semantics >= KEY_ORIGIN_SEMANTICS:
            if self.database.origins is None:
                self._with_origins.append(self.database)
            if not self.database.keep_origin(cached):
                self.scans.database_replaced(self.db_index)
        self.database.remove(cached)
        if not has_expired or self.context.semantics < WATCH_EXPIRY_SEMANTICS:
            self._count_change(key)
        elif self.touched is not None:
            self.touched.add(key)
        if self.local.changed is not None:
            self.local.changed.append(key)
        if self._blocked_keys:
            self.blocked.mark_gone(self.db_index, key)
        return value

    def _release(self, value: Value) -> None:
        """Pass a removed value to lazy free, unless it is certainly small."""
        if len(value) > HUGE_BYTES if type(value) is bytes else not isinstance(value, Packed):
            self.local.lazy_free.add_value(value)

    # --- deadlines ---------------------------------------------------------------------------

    def to_unix_ms(self, log_ms: int) -> int:
        """Return a log time as the Unix time that clients see, within 64 bits."""
        return shifted_ms(log_ms, self.clock_offset_ms)

    def time_reply(self) -> list[bytes]:
        """Return the reply of TIME for the running command: Unix seconds and microseconds."""
        context = self.context
        is_in_entry = context.applying or context.in_batch or context.effects is not None
        log_us = self.local.clock.read_us(context.leader_ms, is_in_entry)
        unix_us = 1000 * self.to_unix_ms(log_us // 1000) + log_us % 1000
        return [b"%d" % (unix_us // 1_000_000), b"%d" % (unix_us % 1_000_000)]

    def to_log_ms(self, unix_ms: int) -> int:
        """Return a client's Unix time as log time; a deadline may exceed 63 bits then."""
        return unix_ms - self.clock_offset_ms

    def deadline(self, key: bytes) -> int | None:
        """Return the deadline of `key` in log time, None when it never expires."""
        return self.database.deadline(key)

    def set_deadline(self, key: bytes, deadline_ms: int) -> None:
        """Make an existing key expire once now > `deadline_ms`, which is not negative."""
        self.database.set_deadline(self.database.located(key), deadline_ms)
        self._note_deadline(key, deadline_ms)
        self._count_change(key)
        if self.local.changed is not None:
            self.local.changed.append(key)

    def persist(self, key: bytes) -> bool:
        """Remove the deadline of `key`; return whether it had one."""
        cached = self._cache.head(key)
        if cached is None or cached.deadline_ms < 0:
            return False
        self.database.clear_deadline(cached)
        self._note_deadline(key, NO_DEADLINE)
        self._count_change(key)
        if self.local.changed is not None:
            self.local.changed.append(key)
        return True

    def _note_deadline(self, key: bytes, deadline_ms: int) -> None:
        if self.deliveries.elements and self.context.semantics >= LIST_DEADLINE_SEMANTICS:
            self.deliveries.note_deadline(self.db_index, key, deadline_ms)

    def next_deadline_ms(self) -> int | None:
        """Return when the next sweep of keys is due, up to 1 s after the earliest deadline."""
        window = -1
        for database in self.databases.values():
            if database.deadlines.count:
                first = database.deadlines.first_window()
                if window < 0 or first < window:
                    window = first
        return None if window < 0 else window_end_ms(window)

    def sweep(self, keys_max: int) -> int:
        """Remove at most `keys_max` expired keys, earliest window first; return how many."""
        selected_db = self.db_index
        removed = 0
        while removed < keys_max:
            window, db = -1, 0
            for number, database in self.databases.items():
                if database.deadlines.count:
                    first = database.deadlines.first_window()
                    if window < 0 or first < window:
                        window, db = first, number
            if window < 0 or window_end_ms(window) >= self.now_ms:
                break
            self.select(db)
            removed += self._sweep_window(window, keys_max - removed)
        self.select(selected_db)
        return removed

    def _sweep_window(self, window: int, keys_max: int) -> int:
        removed = 0
        while (
            removed < keys_max and (position := self.database.deadlines.last_position(window)) >= 0
        ):
            cached = self._cache.head_at(position)
            self._release(self._unlink(cached, has_expired=True))
            if cached.has_name():
                self.notify(EXPIRED, b"expired", cached.key)
            removed += 1
        self.local.stats.expired += removed
        return removed

    def sweep_fields(self, fields_max: int) -> None:
        """Remove about `fields_max` expired hash fields at most, earliest first in each database."""
        selected_db = self.db_index
        for db, database in self.databases.items():
            for deadline_ms, key in database.expiring_hashes().due(self.now_ms, fields_max):
                if fields_max > 0:
                    self.select(db)
                    fields_max -= self._sweep_hash(key, deadline_ms, fields_max)
        self.select(selected_db)

    def _sweep_hash(self, key: bytes, deadline_ms: int, fields_max: int) -> int:
        """Return the cost in fields: finding a hash costs about as much as removing one."""
        self._budget.trim()
        is_loaded, hash_ = key not in self._cached, self.database.expiring_hash(key)
        if hash_ is not None and is_loaded:
            paging.page_if_reloaded(self.database, self._cached[key], self.local.lazy_free)
            hash_ = self.database.expiring_hash(key)
        if (
            hash_ is None
            or hash_.ensure_deadlines().indexed_ms != deadline_ms
            or self.database.paged_loss_of(key) is not None
        ):  # it is lost, or it has replaced a lost one
            self.database.expiring_hashes().remove_entry(deadline_ms, key)
            return 0
        if self._expired(self._cached[key]):
            return 0
        return 1 + self._expire_first_fields(key, hash_, fields_max)

    def expire_fields(self, key: bytes, hash_: Hash, fields: list[bytes]) -> None:
        """Remove expired fields, but not all fields, from the hash at `key`; WATCH ignores this."""
        self.database.before_change(key)
        self._cache.will_change(self._cached[key])
        if self.touched is not None:
            self.touched.add(key)
        self.local.stats.expired_fields += sum([hash_.remove(field) for field in fields])
        self._uncounted[key] = None
        if self.local.changed is not None:
            self.local.changed.append(key)
        self.notify(HASH, b"hexpired", key)

    def _expire_first_fields(self, key: bytes, hash_: Hash, fields_max: int) -> int:
        """Remove up to `fields_max` expired fields, or the key if all have expired; count them."""
        count = hash_.count_expired(self.now_ms)
        if count < len(hash_):
            count = min(count, fields_max)
            self.expire_fields(key, hash_, hash_.ensure_deadlines().first_fields(count))
        else:
            self.local.stats.expired_fields += count
            self._release(self._unlink(self._cached[key], has_expired=True))
            self.notify(HASH, b"hexpired", key)
            self.notify(GENERIC, b"del", key)
        return count

    def _expires_before_write(self, cached: CachedKey) -> bool:
        """Remove a value that is about to be replaced, if it has expired; return whether so."""
        return (
            self.context.applying
            and self.context.semantics >= PROMPT_EXPIRY_SEMANTICS
            and self._is_gone(cached)
        )

    def _is_gone(self, cached: CachedKey) -> bool:
        if self._expired(cached):
            return True
        value = cached.value
        return (
            isinstance(value, Hash)
            and value.deadlines is not None
            and self._emptied(cached.key, value)
        )

    def _emptied(self, key: bytes, hash_: Hash) -> bool:
        """Like `_expired`, for the fields of a hash: return whether all of them have expired."""
        count = hash_.count_expired(
            max(self.now_ms, 0 if self.context.applying else self.context.leader_ms)
        )
        if not count or (self.context.applying and self.imports.is_open()):
            return False
        is_empty = count == len(hash_)
        if not self.context.applying:
            self._note_expired(key)
            if count > hash_.count_expired(self.now_ms):
                raise LogTimeBehind
        elif is_empty or count <= FIELDS_ON_LOOKUP:
            self._expire_first_fields(key, hash_, count)
        return is_empty

    def _note_expired(self, key: bytes) -> None:
        if len(self.local.seen_expired) < SEEN_EXPIRED_MAX and not self.imports.is_open():
            self.local.seen_expired[self.db_index, key] = None

    def _expired(self, cached: CachedKey) -> bool:
        deadline_ms = cached.deadline_ms
        if deadline_ms < 0:
            return False
        if deadline_ms < self.now_ms:
            if self.context.applying:
                if self.imports.is_open():
                    return False
                self._release(self._unlink(cached, has_expired=True))
                self.notify(EXPIRED, b"expired", cached.key)
                self.local.stats.expired += 1
            else:
                self._note_expired(cached.key)
            return True
        if deadline_ms < self.context.leader_ms and not self.context.applying:
            self._note_expired(cached.key)
            raise LogTimeBehind
        return False

    # --- the whole database ------------------------------------------------------------------

    def size(self) -> int:
        """Return the number of keys, with expired ones that were not removed yet."""
        return self.database.size()

    def flush(self, db: int) -> int:
        """Empty one database and return how many keys it had; `free_some` frees them later."""
        database = self.databases[db]
        removed = database.size()
        self.restore.note_flush()
        self.deliveries.flush(db)
        if db == 0 and self.orders_indexes():
            self.indexes.clear()
        if self.imports.is_used():  # its positions would vouch for keys that are gone
            self.imports, self.watches_writes = Imports(), False
        if self.local.changed is not None:
            self.local.changed.append(None)
        if removed:
            if self.has_feed:
                self._append_event(db, FLUSHED, b"")
            self._count_keys_of(db)
            self.databases[db] = Database(self.backing)
            if removed <= FLUSHED_ORIGINS_MAX and self.context.semantics >= KEY_ORIGIN_SEMANTICS:
                self._with_origins.append(self.databases[db])
                self.databases[db].use_origins(database.origins_after_flush())
            else:
                self.scans.database_replaced(db)
            self.local.flushed_index, self.scans.has_flush = self.context.index, True
            self.local.lazy_free.add_database(database)
            if self._blocked_keys:
                self.blocked.mark_database(db)
            self.select(self.db_index)
        return removed

    def orders_indexes(self) -> bool:
        """Return False if any definitions of search indexes are copies of those of partition 0."""
        return not (self.indexes.is_copy or self.split.partition)

    def indexes_rank(self) -> tuple[bool, int]:
        """Of several partitions' definitions, those with the highest rank are the cluster's."""
        return self.indexes.version > 0 and self.orders_indexes(), self.indexes.version

    def flush_all(self) -> int:
        """Empty every database and return how many keys there were."""
        for db, _ in self.deliveries.destinations():  # a snapshot does not create an empty database
            self.deliveries.flush(db)
        return sum([self.flush(db) for db, _ in self.databases.items()])

    def resize_databases(self, count: int) -> None:
        """Resize to `count` databases, or more if the last ones still hold keys."""
        for database in self.databases.resize(count):
            self.local.lazy_free.add_database(database)
        self.select(0)

    def swap(self, first_db: int, second_db: int) -> None:
        """Exchange the contents of two databases."""
        databases = self.databases
        if self.local.changed is not None:
            self.local.changed.append(None)
        if self.has_feed:
            self._append_event(first_db, SWAPPED, b"")
            self._append_event(second_db, SWAPPED, b"")
        if self.watches_writes:
            self.imports.note_client_write(b"")
        self._count_keys_of(first_db, second_db)
        self.deliveries.swap(first_db, second_db)
        databases[first_db], databases[second_db] = databases[second_db], databases[first_db]
        if first_db != second_db:
            self.scans.database_replaced(first_db)
            self.scans.database_replaced(second_db)
        if self._blocked_keys:
            self.blocked.mark_database(first_db)
            self.blocked.mark_database(second_db)
        self.select(self.db_index)

    def drop(self, container: Container) -> None:
        """Queue a container that was detached from a value for lazy freeing."""
        self.local.lazy_free.add_value(container)

    def attach(self, node: NodeEnvironment) -> None:
        """Use a node's options, statistics and hooks from now on."""
        self.node = node
        self.track_accesses(node.access_tracker)

    def inherit_from(self, replaced: Keyspace) -> None:
        """Take over the node-local state of the keyspace that this one replaces.

        The replaced keyspace must no longer be in use: its data is queued for lazy freeing.
        """
        replaced.release_data()
        self.node = replaced.node
        self.local, replaced.local = replaced.local, LocalState()
        self.local.seen_expired.clear()

    def continue_from(self, undone: Keyspace) -> None:
        """Like `inherit_from`, if that keyspace had the same history, and then undone changes."""
        self.inherit_from(undone)
        self.blocked.answered.clear()  # their clients have those replies
        for call_id, call in self.blocked.by_id.items():
            known = undone.blocked.by_id.get(call_id)
            call.node = 0 if known is None else known.node
        self.watch_table, self.sizes_before_wave = undone.watch_table, undone.sizes_before_wave
        self.deliveries_before_wave = undone.deliveries_before_wave
        self._use(0)

    def drop_data(self) -> None:
        """Queue all keys for lazy freeing, before another keyspace is built to replace this one."""
        self.release_data()
        backing = self.backing.another()
        self.use_backing(backing, Database(backing))

    def release_data(self) -> None:
        """Give up the files, also those of a split; the keyspace is unusable afterwards."""
        self.unindexed = None
        self.abort_split()
        self.backing.close()  # first, so that no `KeyWalk` holds files it will not read
        for database in self.databases.values():
            self.local.lazy_free.add_database(database)

    def abort_split(self) -> None:
        """Discard the halves of an unfinished split, if there are any."""
        halves, self.split.halves = self.split.halves, None
        self.share_touched()
        if halves is not None:
            halves.discard(self.local.lazy_free)

    def share_touched(self) -> None:
        """Move the touched keys to a split and to the indexes; collect more while either exists."""
        touched, halves, unindexed = self.touched, self.split.halves, self.unindexed
        if halves is None and unindexed is None:
            self.touched = None
        elif touched is None:
            self.touched = set()
        else:
            if halves is not None:
                halves.changed.update(touched)
            if unindexed is not None:
                unindexed.update(touched)
            touched.clear()

    def tables(self) -> list[Table]:
        """Return the table of each database, followed by all subtables."""
        subtables = self.backing.subtables.by_number.values()
        return [each.cache.table for each in self.databases.values()] + [
            each.table for each in subtables
        ]

    def has_lost_values(self) -> bool:
        """Return whether a record of any table is known to be lost."""
        return any([len(table.lost) > 0 for table in self.tables()])

    def free_some(self, items: int) -> bool:
        """Free about `items` keys or elements of dropped containers; return whether any remain."""
        return self.local.lazy_free.free_some(items)

    # --- node-local memory accounting and LRU/LFU --------------------------------------------

    def used_bytes(self) -> int:
        """Return the estimated memory of the data; see `types/memory_estimate.py`."""
        total = KEYSPACE_BYTES + self.libraries.bytes + self.local.index_memory.used_bytes
        total += self.deliveries.memory_bytes
        if self.has_feed:
            total += self.feed.stream.memory_bytes()
        for database in self.databases.values():
            if database.uncounted:
                database.count_changed()
            total += database.used_bytes()
            if database.deadlines.count:
                total += DEADLINE_BYTES * database.deadlines.count
                total += BUCKET_BYTES * database.deadlines.buckets()
        return total

    def watch_bytes(self) -> int:
        """Return the memory that serves WATCH. It is no data, so `used_bytes` omits it."""
        return self.recent_changes.memory_bytes() + WATCHED_KEY_BYTES * self.watch_table.size()

    def track_accesses(self, accesses: AccessTracker | None) -> None:
        """Restart LRU/LFU tracking with empty history, or stop it if `accesses` is None."""
        self.local.accesses, self.tracked_since_ms = accesses, 0
        for database in self.databases.values():
            database.accesses = AccessHistory()

    def _note_access(self, tracker: AccessTracker, cached: CachedKey) -> None:
        """Record a lookup. That of a read is also reported, as no other replica has seen it."""
        known, now_ms = self.database.accesses, max(self.context.leader_ms, self.local.tick_ms)
        if self.context.applying:
            tracker.touch(known, cached.position, self.context.leader_ms)
        elif tracker.touch(known, cached.position, now_ms) and tracker.reserve_report(cached.key):
            counter = tracker.frequency(known, cached.position, now_ms) if tracker.counts else 0
            self.local.reads[self.db_index, cached.key] = counter

    def merge_read(self, db: int, key: bytes, counter: int) -> None:
        """Record a read at another node. A key that is not cached is found by its hash alone."""
        tracker = self.node.access_tracker
        if tracker is None or db >= len(self.databases):
            return
        database, now_ms = self.databases[db], max(self.context.leader_ms, self.local.tick_ms)
        cached = database.cache.by_key.get(key)
        if cached is not None:
            tracker.merge(database.accesses, cached.position, counter, now_ms)
        elif not database.cache.is_complete():
            for position in database.cache.table.candidates(key):
                tracker.merge(database.accesses, position, counter, now_ms)

    def begin_idle_times(self, now_ms: int) -> None:
        """Note the first time at which this keyspace is known to see all reads.

        No key counts as idle for longer. A replayed write has its old time, and a keyspace that
        replaces another has no history, although their keys may have been read since.
        """
        if self.local.accesses is not None and not self.tracked_since_ms:
            self.tracked_since_ms = now_ms

    def idle_ms(self, key: bytes) -> int:
        """Return the idle time of `key`; the first call starts tracking."""
        self._tracker()
        self.begin_idle_times(self.context.leader_ms)
        position, since_ms = self.database.located(key).position, self.tracked_since_ms
        accessed_ms = self.database.accesses.get(position, since_ms)
        if not self._has_set_idle:
            accessed_ms = max(accessed_ms, since_ms)
        return max(0, self.context.leader_ms - accessed_ms)

    def set_idle(self, key: bytes, idle_ms: int) -> None:
        """Set the idle time of `key`, and start tracking."""
        self._tracker().set_idle(
            self.database.accesses,
            self.database.located(key).position,
            idle_ms,
            self.context.leader_ms,
        )
        self._has_set_idle = True

    def set_frequency(self, key: bytes, counter: int) -> None:
        """Set the LFU counter of `key`; ignored without an LFU policy."""
        if self.local.accesses is not None:
            self.local.accesses.set_frequency(
                self.database.accesses,
                self.database.located(key).position,
                counter,
                self.context.leader_ms,
            )

    def _tracker(self) -> AccessTracker:
        self.node.track_idle_times()
        if self.local.accesses is None:  # a keyspace without a node has its own
            self.local.accesses = self.node.access_tracker or AccessTracker(False, 0, 0, 0)
        return self.local.accesses

    def frequency(self, key: bytes) -> int:
        """Return the LFU counter of `key`; -1 without an LFU policy."""
        if self.local.accesses is None or not self.local.accesses.counts:
            return -1
        return self.local.accesses.frequency(
            self.database.accesses, self.database.located(key).position, self.context.leader_ms
        )

    # --- the change feed ---------------------------------------------------------------------

    def is_feed(self, key: bytes) -> bool:
        """Return whether `key` names the change feed, in any database."""
        return self.has_feed and key == self.feed.name

    def record_change(self, event: bytes, key: bytes, db: int = -1) -> None:
        """Add an event to the change feed; handlers call this where Redis has no notification."""
        if self.has_feed and self.feed.covers(key):
            self._append_event(self.db_index if db < 0 else db, event, key)

    def _append_event(self, db: int, event: bytes, key: bytes) -> None:
        try:
            self.feed.append(self.to_unix_ms(self.now_ms), db, event, key)
        except RecordLost:  # its readers get FEEDGAP
            self.drop(self.feed.restart(self.to_unix_ms(self.now_ms)))
        if self.local.changed is not None:  # a client may have cached a read of the feed
            self.local.changed.append(self.feed.name)
        if self._blocked_keys:
            self.wake_readers(self.feed.name)

    # --- blocking commands -------------------------------------------------------------------

    def block(self, keys: list[bytes], argv: list[bytes], bound: bool = False) -> bool:
        """Block the current command on `keys`; return False if blocking is not allowed here.

        `argv` runs later, when a key is ready; it may differ from what the client sent (XREAD's
        `$`). A `bound` command also runs again when one of its keys is deleted.
        """
        if not (self.context.applying and self.context.may_block):
            return False
        call = BlockedCall(
            self.context.index, self.context.position, self.db_index, keys, argv, bound
        )
        self.blocked.add(self.context.term, call)
        if self.has_feed:
            self.feed.note_blocked(self.db_index, keys)
        return True

    def wake_readers(self, key: bytes) -> None:
        """Check the calls that are blocked on a stream once the current command ends."""
        for db in self.feed.awaited_in if self.is_feed(key) else [self.db_index]:
            self.blocked.mark_ready(db, key)

    # --- modification counters ---------------------------------------------------------------

    def counter(self, db: int, key: bytes) -> int:
        """Return a number that differs after any change of `key` of `db`."""
        number = self.counter_number(key) if db == self.db_index else counter_of(db, key)
        return self.counters[number]

    def watched(self, db: int, key: bytes) -> Watched:
        """Return the WATCH state of a key, for a later `has_changed`."""
        deadline_ms = -1  # under semantics 3 only the removal counts as a change
        if self.context.semantics >= WATCH_EXPIRY_SEMANTICS:
            deadline_ms = self.databases[db].next_expiry_ms(key, self.now_ms)
        return db, key, self.counter(db, key), deadline_ms

    def has_changed(self, watched: Watched) -> bool:
        """Return whether a key has changed or expired since `watched` was called for it.

        Raises:
            LogTimeBehind: not applying, and the key has expired only by the leader's clock.
        """
        db, key, _, deadline_ms = watched
        if db != self.db_index:
            self.select(db)
        self.exists_or_lost(key)  # under semantics 3 this may count the change of an expired key
        return 0 <= deadline_ms < self.now_ms or self._search(watched, CHANGES_KEPT) != UNCHANGED

    def is_doubtful(self, watched: Watched) -> bool:
        """Return whether `has_changed` may differ from its first run, after a replay met a loss.

        Such a replay makes more or fewer changes, so the recent changes begin elsewhere.
        """
        db, key, counter, _ = watched
        return counter_of(db, key) in self.unknown_counters or (
            counter >= 0
            and self.context.semantics >= EXACT_WATCH_SEMANTICS
            and self._search(watched, CHANGES_KEPT // 2) == UNKNOWN
        )

    def _search(self, watched: Watched, depth: int) -> int:
        db, key, counter, _ = watched
        crc = crc_of(db, key)
        increments = int(self.counters[crc & COUNTER_MASK]) - counter
        return self.recent_changes.search(db, crc, increments, depth)

    def renew(self, watches: list[Watched], is_ahead: bool) -> None:
        """Give the latest committed counter to each watched key that is known to be unchanged.

        `is_ahead`: the keyspace has the changes of a wave.
        """
        for position, (db, key, counter, deadline_ms) in enumerate(watches):
            latest = self.watch_table.latest_counter(db, key, counter, self.counters, is_ahead)
            if latest != counter:
                watches[position] = db, key, latest, deadline_ms

    def begin_wave(self) -> None:
        """Note that the following changes may never be committed."""
        self.watch_table.begin_wave(self.counters)
        self.sizes_before_wave = self.sizes()
        self.deliveries_before_wave = self.deliveries.counts()

    def sizes(self) -> list[tuple[int, int, int, int]]:
        """Return each database's number, keys, keys with a deadline, and hashes with deadlines."""
        return [
            (at, each.size(), each.deadlines.count, each.expiring_hashes().count())
            for at, each in self.databases.items()
        ]

    def abort_watchers(self, key: bytes) -> None:
        """Make WATCH see a change of `key`, where Redis stores a value that no client can read."""
        if self.context.semantics >= EXACT_WATCH_SEMANTICS:
            self._count_change(key)

    def load_counters(self, counters: list[int]) -> None:
        """Replace `counters`. mypyc 2.5 leaks a `vec` that interpreted code assigns."""
        self.counters = vec[u64](counters)

    def counter_number(self, key: bytes) -> int:
        """Return the index in `counters` for `key` of the selected database."""
        return _crc32(key, self._counter_seed) & COUNTER_MASK

    def _will_count(self, key: bytes, cached: CachedKey) -> None:
        """Spare `_count_change` the CRC of a key that has changed before."""
        if cached.crc_db != self.db_index:
            cached.crc, cached.crc_db = _crc32(key, self._counter_seed), self.db_index
        self._changed_key, self._changed_crc = key, i64(cached.crc)

    def _count_change(self, key: bytes) -> None:
        if key != self._changed_key:
            self._changed_key = key
            self._changed_crc = _crc32(key, self._counter_seed)
        self._count_crc(self._changed_crc)
        if len(self._watched_keys) > 0 and key in self._watched_keys:
            del self._watched_keys[key]
        if self.touched is not None:
            self.touched.add(key)
        if self.watches_writes and not self.is_feed(key):
            self.imports.note_client_write(key)
        if self.written is not None:
            self.written.append((self.db_index, key))

    def _count_crc(self, crc: i64) -> None:
        self.counters[crc & COUNTER_MASK] += 1
        if self.context.semantics >= EXACT_WATCH_SEMANTICS:
            self.recent_changes.add(crc)

    def _count_keys_of(self, *dbs: int) -> None:
        """Bump the counters of all keys of these databases, under each of the database numbers."""
        databases = [self.databases[db] for db in dbs]
        for db in dbs:
            watched = self.watch_table.keys_of(db)
            for key in [key for key in watched if self._may_exist(databases, key)]:
                del watched[key]
        count = sum([database.size() for database in databases])
        if self.context.semantics < FLUSH_PER_KEY_SEMANTICS or count > COUNTED_SINGLY:
            self._count_any_key_of(dbs)
            return
        for database in databases:
            keys = database.copy_keys()
            if len(keys) < database.size():  # a name is lost
                self.unknown_counters.update(range(COUNTERS))
            if self.context.semantics >= WATCH_EXPIRY_SEMANTICS:
                keys = database.unexpired(keys, self.now_ms)
            for db in dbs:
                for crc in crcs_of(db, keys):
                    self._count_crc(crc)

    def _count_any_key_of(self, dbs: tuple[int, ...]) -> None:
        increments = 1
        if self.context.semantics >= EXACT_WATCH_SEMANTICS:
            increments = len(dbs)
            for db in dbs:
                self.recent_changes.add_database(db)
        self.counters = vec[u64]([int(counter) + increments for counter in self.counters])

    def _may_exist(self, databases: list[Database], key: bytes) -> bool:
        """Return whether a flush or swap of these databases changes a key, as far as WATCH goes."""
        counts_expired = self.context.semantics < WATCH_EXPIRY_SEMANTICS
        for database in databases:
            if database.contains(key) and (
                counts_expired or not database.has_expired(key, self.now_ms)
            ):
                return True
        return False


def _has_pages(container: Container) -> bool:
    """Return whether a value is one that HSCAN, SSCAN or ZSCAN returns in several pages."""
    return isinstance(container, IndexedContainer) and len(container) > ONE_PAGE_MAX
