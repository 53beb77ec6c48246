"""Node-local state of keyspaces. It differs between replicas, and no snapshot contains it."""

from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from respkv.base.clock import RisingClock
from respkv.base.errors import NotAllowedInScript
from respkv.base.semantics import SEMANTICS
from respkv.data.budget.memory import MemoryBudget
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.command_stats import CommandStats
from respkv.data.keyspace.cross_slot import Kind, Offences, offences_in
from respkv.data.keyspace.hash_order import HashOrders
from respkv.data.keyspace.lazyfree import LazyFreeQueue
from respkv.data.keyspace.lru_lfu import AccessTracker
from respkv.data.keyspace.slots import Layout
from respkv.data.keyspace.types.encoding_limits import Limits
from respkv.data.keyspace.types.filter_defaults import (
    FILTER_OPTIONS,
    STANDARD_FILTER,
    FilterDefaults,
)

# A changed key; None for entire databases; or a callback to run at this point in the sequence.
Change = bytes | None | Callable[[], None]
ConsumerId = tuple[int, bytes, bytes, bytes]  # database, key, group, consumer


def _ignore(*_: object) -> None:
    """Do nothing; the default of a hook."""


class NodeServices(Protocol):
    """What commands need from the node that runs them. `Any` stands for types of higher layers."""

    def users_changed(self) -> None:
        """Note that an entry has changed the ACL."""

    def child_backing(self, partition: int) -> Backing | None:
        """Return where a split builds the partition with this number; None discards its keys."""

    def indexer_of(self, keyspace: Any) -> Any:
        """Return the search indexes of a keyspace."""

    def run_for_script(self, command: Any, keyspace: Any, argv: list[bytes]) -> Any:
        """Return the reply to a script's call of a node's command, such as INFO."""

    def script_denied(self, client_id: int, user: bytes, kind: int, target: bytes) -> None:
        """Record that the ACL has denied a script's call."""

    def script_call_failed(self, error_line: bytes) -> None:
        """Count an error that a script has caught."""


class NoNode:
    """The `NodeServices` of a keyspace that a tool replays, or that is still being loaded."""

    def __init__(self, child_backing: Callable[[int], Backing | None] = _ignore) -> None:
        self._child_backing = child_backing

    def users_changed(self) -> None:
        """Do nothing: there are no clients."""

    def child_backing(self, partition: int) -> Backing | None:
        """By default, discard the keys of a split's child."""
        return self._child_backing(partition)

    def indexer_of(self, keyspace: Any) -> Any:
        """Return None: only a node builds indexes."""

    def run_for_script(self, command: Any, keyspace: Any, argv: list[bytes]) -> Any:
        """Refuse the call, unless it only counts the receivers of a message."""
        if command.name not in (b"PUBLISH", b"SPUBLISH"):
            raise NotAllowedInScript
        return 0

    def script_denied(self, client_id: int, user: bytes, kind: int, target: bytes) -> None:
        """Do nothing: there is no ACL LOG."""

    def script_call_failed(self, error_line: bytes) -> None:
        """Do nothing: there are no statistics."""


class NodeEnvironment:
    """A node's options, command statistics and services; all its keyspaces share one instance."""

    def __init__(self, command_stats: CommandStats, services: NodeServices) -> None:
        self.services: NodeServices = services
        self.command_stats: CommandStats = command_stats  # calls by this node's clients
        self.limits: Limits = Limits()
        self.filter_defaults: FilterDefaults = STANDARD_FILTER
        self.in_cluster: bool = False  # True: a script may use the keys of one slot only
        self.layout: Layout | None = None  # as far as the node knows; only in cluster mode
        # Calls that cluster mode would refuse, by hour and kind. Empty except in replicated mode.
        self.cross_slot: list[dict[Kind, Offences]] = []
        self.is_paused: bool = False  # during CLIENT PAUSE, no expiry or eviction is logged
        self.maxmemory_bytes: int = 0  # 0: no limit
        self.refuses_huge: bool = False  # see `respkv.data.commands.estimates`
        self.memory_budget: MemoryBudget | None = None  # None: no memory limit
        self.semantics: int = SEMANTICS  # those that the node's cluster uses
        self.hash_orders: HashOrders = HashOrders()
        self.access_tracker: AccessTracker | None = None  # None: nothing needs one
        self.track_idle_times: Callable[[], None] = lambda: None  # starts one, on all nodes
        # `Monitors.script`, which encloses each run of a script; None if there is no MONITOR.
        self.monitor_script: Callable[[int, list[bytes], bool], Any] | None = None

    def count_cross_slot(self, kind: Kind, client: str, keys: list[bytes], calls: int = 1) -> int:
        """Count a call for `respkv cluster shard --dry-run`; return this hour's count of its kind."""
        if not self.cross_slot:
            return 0
        offences = offences_in(self.cross_slot[-1], kind)
        offences.count += calls
        offences.add_example(client, keys)
        return offences.count

    def configure(self, option: Callable[[str], Any]) -> None:
        """Reload the options from the configuration; `option` returns a directive's value."""
        self.limits.configure(option)
        self.filter_defaults = FilterDefaults(*map(option, FILTER_OPTIONS))
        self.in_cluster = bool(option("cluster-enabled"))
        self.refuses_huge = bool(option("refuse-huge-commands"))
        self.maxmemory_bytes = option("maxmemory")


class KeyStats:
    """One replica's counters in INFO stats; CONFIG RESETSTAT replaces the instance."""

    def __init__(self) -> None:
        self.hits: int = 0
        self.misses: int = 0
        self.expired: int = 0
        self.expired_fields: int = 0
        self.evicted: int = 0


class IndexMemory:
    """The estimated memory of the indexes over database 0, which are updated in the background."""

    def __init__(self) -> None:
        self.used_bytes: int = 0
        self.building_bytes: int = 0  # the part of that in unfinished builds
        self.evicted_bytes: int = 0  # of evicted keys, until the indexes are current again
        self.key_bytes: list[tuple[tuple[bytes, ...], int]] = []  # each index's prefixes and mean

    def bytes_of(self, db: int, key: bytes) -> int:
        """Return what the indexes will free if a key is removed."""
        if db or not self.key_bytes:
            return 0
        return sum([size for prefixes, size in self.key_bytes if key.startswith(prefixes)])


class LocalState:
    """One replica's statistics and queues, which it keeps when it replaces its keyspace."""

    def __init__(self) -> None:
        self.stats: KeyStats = KeyStats()
        self.clock: RisingClock = RisingClock()
        self.read_seed: int = 0  # differs between nodes, or their reads would draw the same numbers
        self.evicted_bytes: int = 0  # never reset: `MemoryGuard` follows its growth
        self.index_memory: IndexMemory = IndexMemory()
        self.flushed_index: int = 0  # of the last entry that emptied a database
        self.accesses: AccessTracker | None = None  # the node's, except under CLIENT NO-TOUCH
        # The LFU counters, or 0, of the keys whose reads are still to be reported to other nodes.
        self.reads: dict[tuple[int, bytes], int] = {}
        self.tick_ms: int = 0  # log time at the last report, which passes also without entries
        # Collects the changes that entries make; None while they have no consumer.
        self.changed: list[Change] | None = None
        # The enabled event classes, and the callback that publishes events; see `Keyspace.notify`.
        self.events: int = 0
        self.on_event: Callable[[int, bytes, bytes], None] = _ignore
        # (database, key) where reads have met something expired; the replica logs its removal.
        self.seen_expired: dict[tuple[int, bytes], None] = {}
        self.polled_ms: dict[ConsumerId, int] = {}  # log times of polls that no entry has yet
        self.lazy_free: LazyFreeQueue = LazyFreeQueue()

    def publish_events(self, changes: list[Change], start: int, end: int) -> None:
        """Publish the keyspace events among some committed changes now, as a message follows them."""
        for at, change in enumerate(changes[start:end], start):
            if isinstance(change, partial) and change.func == self.on_event:
                changes[at] = _ignore
                change()
