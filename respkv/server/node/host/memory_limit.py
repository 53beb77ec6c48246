"""Fits a node into its memory limit: that of its control group, or `memory-limit` if that is lower.

`budget/DESIGN.md` has the rules. Nothing here affects replicated state: a follower shrinks its
cache, and applies every entry.
"""

import logging
from collections.abc import Callable
from typing import Final

from respkv.base.config import Config
from respkv.base.config.options import OPTIONS
from respkv.base.errors import Refused
from respkv.base.steps import Steps, Waits, finish
from respkv.data.budget import shares
from respkv.data.budget.resident import HostMemory, ResidentMemory
from respkv.data.budget.shares import MIB, least_limit_bytes, lower_limit, usable_bytes
from respkv.data.keyspace.cache.cache import UNLIMITED
from respkv.data.modules.json.value import PARSED_BYTES_MIN, TREE_FACTOR, TREES
from respkv.replication.replica.maxmemory import MemoryGuard
from respkv.replication.replica.node_storage import SHRUNK_BYTES_MAX
from respkv.replication.replica.refusals import PENDING_BYTES_MAX
from respkv.replication.replica.replica import Replica
from respkv.server.runtime.node_runtime import NodeRuntime

logger = logging.getLogger("respkv")

PINNED_STEP_BYTES: Final = 2 * MIB  # clients can pin 50 MB within a tick, so this causes a check
GROWTH_FACTOR: Final = 4  # a step evicts this multiple of the growth, to outpace the writers
STEP_BYTES_MAX: Final = 32 * MIB

_INDEX_FULL: Final = (
    "OOM command not allowed when the index has filled the memory limit of the server (%d MiB). "
    "Delete keys or large values, or raise that limit."
)
_PROCESS_FULL: Final = (
    "OOM command not allowed when the process has filled the memory limit of the server (%d MiB). "
    "Delete keys or large values, close clients with large buffers, or raise that limit."
)
_RESULT_TOO_LARGE: Final = (
    b"OOM the result does not fit into the memory limit of the server (%d MiB). %b, or raise that "
    b"limit."
)


class MemoryLimit:
    """Divides what a node may use, and is its `MemoryBudget`. `limit_bytes` 0: no limit."""

    def __init__(self, config: Config, host: HostMemory, runtime: NodeRuntime) -> None:
        """Fit the defaults of `config` to the memory, and size the runtime's storage."""
        self.group_limit_bytes = host.group_limit()
        self.limit_bytes = 0  # of all nodes of `processes` together
        self.cache_bytes_max = 0  # `cache-memory`, or less while memory is short
        self.index_bytes_max = 0  # together with the search indexes and the pinned values
        self.tracking_bytes = 0  # set by the tracking table's owner
        self.replicas: Callable[[], list[Replica]]  # set by the node, which is built later
        self._config = config
        self._host = host
        self._has_own_limit = host.has_own_limit()
        self._runtime = runtime
        self._resident = ResidentMemory(host)
        self._usable_bytes = 0
        self._tree_bytes_max = 0  # of parsed JSON documents
        self._unevictable_bytes = 0
        self._search_bytes = 0  # the part of that in search indexes
        self._building_bytes = 0  # and in their unfinished builds
        self._divided = (0, 0, -1)  # the limit, the usable memory and `cache-memory`
        self._is_index_full = False
        self._is_fitting = False
        self._refusal = ""
        self.config_changed()
        queue = "cluster-peer-queue-bytes"  # the links read it only once
        config.derive_default(queue, self._buffer_bytes(OPTIONS[queue].default_value()))
        runtime.storage.trim_cache(self.cache_bytes_max)

    # --- dividing the limit ------------------------------------------------------------------

    def read_group_limit(self) -> None:
        """Follow a change of the control group's limit, as by `docker update`."""
        found = self._host.group_limit(), self._host.has_own_limit()
        if found != (self.group_limit_bytes, self._has_own_limit):
            self.group_limit_bytes, self._has_own_limit = found
            self.config_changed()

    def config_changed(self) -> None:
        """Divide the limit again, if it or an option that takes from it has changed."""
        config, earlier_limit = self._config, self.limit_bytes
        limit = self.limit_bytes = lower_limit(self.group_limit_bytes, config["memory-limit"])
        usable = max(usable_bytes(config, limit), shares.USABLE_BYTES_MIN) if limit else UNLIMITED
        config.derive_default("cache-memory", self._default_cache_bytes())
        cache = config["cache-memory"]
        if (limit, usable, cache) == self._divided:
            return
        self._divided = limit, usable, cache
        self._usable_bytes = usable // self._host.scale
        servers = max(config["processes"], 1) * config["servers-per-host"]
        affordable = self._host.machine_bytes // shares.MACHINE_SHARE // servers or UNLIMITED
        self._tree_bytes_max = min(TREE_FACTOR * cache, max(cache, affordable))
        self._runtime.storage.pending_bytes_max = self._buffer_bytes(PENDING_BYTES_MAX)
        self._runtime.storage.budget.is_tight = TREES.is_tight = limit > 0
        TREES.bytes_min = min(usable // shares.PARSED_SHARE, PARSED_BYTES_MIN)
        if limit:
            # Without the HTTP process. A limit that is too low counts as the lowest one.
            spare = max(self.share_bytes(), shares.SERVER_BYTES + usable) // shares.SPARE_SHARE
            self._resident.set_limit(shares.SERVER_BYTES + usable + spare)
            self.index_bytes_max = self._usable_bytes - self._least_cache_bytes()
            self.cache_bytes_max = min(cache, self.cache_room_bytes())
            self._log_division()
        else:
            self._resident.set_limit(0)
            self.index_bytes_max, self.cache_bytes_max = 0, cache
            if earlier_limit:
                logger.info("there is no memory limit now: cache-memory is %dmb", cache // MIB)

    def _default_cache_bytes(self) -> int:
        """Return this node's share. Only a limit takes it below the option's declared default.

        An inherited limit never raises it: others share that limit, as all pods of a node do.
        """
        config, machine = self._config, self._host.machine_bytes
        least: int = OPTIONS["cache-memory"].default_value()
        size: int = min(machine // shares.MACHINE_SHARE, shares.MACHINE_CACHE_BYTES_MAX)
        size //= max(config["processes"], 1)
        if self.limit_bytes:
            usable = usable_bytes(config, lower_limit(self.limit_bytes, machine))
            fitting = max(usable, shares.USABLE_BYTES_MIN) // shares.CACHE_SHARE
            least = min(least, fitting)
            size = fitting if self._has_own_limit or config["memory-limit"] else min(size, fitting)
        size //= config["servers-per-host"]
        return max(size, least) // MIB * MIB

    def share_bytes(self) -> int:
        """Return this node's part of the limit."""
        nodes: int = max(self._config["processes"], 1)
        return self.limit_bytes // nodes

    def cache_room_bytes(self) -> int:
        """Return the most that the cache could take now, whatever `cache-memory` is."""
        room = self._usable_bytes - self._unevictable_bytes - self.tracking_bytes
        return max(room, self._least_cache_bytes())

    def tracking_bytes_max(self) -> int:
        """Return the memory that the tracking table may take now."""
        room = self._usable_bytes - self._unevictable_bytes
        return max(room, self._usable_bytes // shares.CACHE_SHARE_MIN) // shares.TRACKING_SHARE

    def gap_bytes(self) -> int:
        """Return the size below which freeing something would make no difference."""
        return self.share_bytes() // shares.GAP_SHARE

    def search_bytes_max(self) -> int:
        """Return the estimated size that all search indexes together may have."""
        others = self._unevictable_bytes - self._search_bytes
        return self.index_bytes_max - others if self.limit_bytes else UNLIMITED

    def may_build(self, search_bytes: int) -> bool:
        """Return whether a build may go on, when all search indexes have this estimated size."""
        return search_bytes <= self.search_bytes_max() and not self.is_exhausted()

    def may_keep(self, search_bytes: int, has_grown: bool) -> bool:
        """Like `may_build`, for complete indexes. They may also take the spare memory."""
        if not self._resident.is_measured():
            spare = self._usable_bytes // shares.SPARE_SHARE
            return search_bytes <= self.search_bytes_max() + spare
        return not (has_grown and self._exceeds_without_cache(self._resident.last_mark_bytes()))

    def is_exhausted(self) -> bool:
        """Return whether the process would be near the limit even without its cache."""
        return self._exceeds_without_cache(self._resident.build_mark_bytes())

    def _exceeds_without_cache(self, mark_bytes: int) -> bool:
        """Above the mark, also shrink the cache: an index can outgrow the limit within a tick."""
        resident, storage = self._resident, self._runtime.storage
        if not resident.exceeds(mark_bytes):
            return False
        storage.trim_cache(0)
        return resident.exceeds(mark_bytes + storage.budget.used_bytes)

    def release(self) -> None:
        """Return the free heap to the system."""
        self._host.release()

    def is_near(self) -> bool:
        """Return whether a thread must abandon work that grows the process. Any thread may ask."""
        resident = self._resident
        return resident.is_measured() and self._host.resident_bytes() > resident.build_mark_bytes()

    # --- `MemoryBudget` ----------------------------------------------------------------------

    def command_room_bytes(self, wanted_bytes: int) -> int:
        # The cache counts with at least its default size: the command may fill it, and it may be
        # full on another replica, or in a replay.
        used = self._runtime.storage.budget.used_bytes
        unused = max(min(self.cache_bytes_max, self._usable_bytes // shares.CACHE_SHARE) - used, 0)
        free = self._resident.free_bytes(wanted_bytes + unused, self._runtime.monotonic_ms())
        if free is None:
            free = (self._usable_bytes - self._unevictable_bytes - used) * self._host.scale
        return max(free - unused, self.small_bytes())

    def pinned_room_bytes(self, value_bytes: int) -> int:
        mark, scale = self._index_mark_bytes(), self._host.scale
        if self._resident.is_measured():
            largest = max(value_bytes, _largest_value_bytes(self.replicas()))
            mark = min(mark, self._resident.refusal_mark_bytes(largest) - shares.SERVER_BYTES)
        return max(mark - unevictable_bytes(self.replicas(), scale), 0) * scale

    def check_result(self, held_bytes: int, more_bytes: int, advice: bytes) -> None:
        """Until the cache is empty, and for a small result, the last mark applies."""
        resident, storage = self._resident, self._runtime.storage
        last = resident.last_mark_bytes() - self.gap_bytes()
        is_small = held_bytes <= self.small_bytes()
        mark = last if is_small else resident.build_mark_bytes()
        while resident.exceeds(mark - more_bytes):
            cache = storage.budget.used_bytes
            storage.trim_cache(0, GROWTH_FACTOR * MIB)
            if storage.budget.used_bytes >= cache or resident.exceeds(last + cache - more_bytes):
                raise Refused(_RESULT_TOO_LARGE % (self.limit_bytes // MIB, advice))
            mark = last

    def small_bytes(self) -> int:
        return self.share_bytes() // shares.COMMAND_SHARE_MIN

    def likely_free_bytes(self) -> int:
        """It measures only if the last measurement exceeds the estimate, as with a free heap."""
        resident = self._resident
        if not resident.is_measured():
            return UNLIMITED
        used = self._unevictable_bytes + self._runtime.storage.budget.used_bytes
        free = resident.command_mark_bytes() - resident.size_bytes
        if free < (expected := self._usable_bytes - used):
            free = resident.free_bytes(expected, self._runtime.monotonic_ms()) or 0
        return max(free, self.small_bytes())

    def making_room(self, wanted_bytes: int) -> Steps[int]:
        storage = self._runtime.storage
        while (free := self._resident.free_bytes_now(wanted_bytes)) is not None:
            cache = storage.budget.used_bytes
            if not free < wanted_bytes <= free + cache:
                return free
            storage.trim_cache(0, GROWTH_FACTOR * MIB)
            if storage.budget.used_bytes >= cache:
                return free
            yield 0
        return UNLIMITED

    # --- for the node itself -----------------------------------------------------------------

    def make_room(self, wanted_bytes: int) -> None:
        """Like `making_room`, at once, for a large entry that cannot be refused."""
        if self.limit_bytes:
            finish(self.making_room(wanted_bytes))

    def has_free(self, wanted_bytes: int) -> bool:
        """Return whether the process is measured to have room to grow by so much."""
        free = self._resident.free_bytes(wanted_bytes, self._runtime.monotonic_ms())
        return free is not None and free > wanted_bytes

    def _index_mark_bytes(self) -> int:
        """Return the size of the unevictable data above which new keys are refused."""
        return self.index_bytes_max - self.index_bytes_max // shares.UPDATES_SHARE

    def _least_cache_bytes(self) -> int:
        cache: int = self._config["cache-memory"]
        return min(cache, self._usable_bytes // shares.CACHE_SHARE_MIN)

    def _buffer_bytes(self, unlimited_bytes: int) -> int:
        """Return the size of a queue that has `unlimited_bytes` in a server without a limit."""
        return min(unlimited_bytes, max(self._usable_bytes // shares.BUFFER_SHARE // MIB, 1) * MIB)

    def _log_division(self) -> None:
        config, limit = self._config, self.limit_bytes
        if usable_bytes(config, limit) < shares.USABLE_BYTES_MIN:
            logger.warning(
                "the memory limit of %d MiB is too low, so the kernel may kill the server: raise it "
                "to at least %d MiB",
                limit // MIB,
                least_limit_bytes(config) // MIB,
            )
        if config["cache-memory"] > self._usable_bytes:
            logger.warning(
                "cache-memory %dmb does not fit into the memory limit of %d MiB, so the cache gets "
                "at most %d MiB",
                config["cache-memory"] // MIB,
                limit // MIB,
                self._usable_bytes // MIB,
            )
        processes = config["processes"]
        logger.info(
            "the memory limit is %d MiB%s, from %s: cache-memory is %dmb, and the index may take "
            "%d MiB, for which the cache shrinks",
            limit // MIB,
            f", for {processes} nodes" * (processes > 1),
            "the control group" if limit == self.group_limit_bytes else "memory-limit",
            config["cache-memory"] // MIB,
            self.index_bytes_max // MIB,
            extra={"fields": {"event": "memory_limit", "bytes": limit}},
        )

    # --- staying within it -------------------------------------------------------------------

    def fit(self, guard: MemoryGuard) -> None:
        """Resize the cache, and refuse writes if that is not enough; call it between turns."""
        if not self.limit_bytes:
            self.cache_bytes_max = self._config["cache-memory"]
            TREES.fit(self._tree_bytes_max)
            self._is_index_full = False
            self._update_refusal(guard)
        elif not self._is_fitting:
            self._runtime.run_waits(self._fitting(guard))

    def _fitting(self, guard: MemoryGuard) -> Waits:
        """Run beside the ticks: one step a tick would free only 20 MiB a second."""
        self._is_fitting = True
        while self.limit_bytes and self._step(self.replicas(), guard):
            yield 0
        self._is_fitting = False
        self._runtime.storage.budget.pinnable_bytes = PINNED_STEP_BYTES

    def _step(self, replicas: list[Replica], guard: MemoryGuard) -> bool:
        """Measure, and evict some values if necessary; return whether more must be evicted."""
        storage, resident = self._runtime.storage, self._resident
        budget, cache = storage.budget, storage.budget.used_bytes
        used, earlier_size = unevictable_bytes(replicas, self._host.scale), resident.size_bytes
        growth, self._unevictable_bytes = used - self._unevictable_bytes, used
        search = [replica.keyspace.local.index_memory for replica in replicas]
        self._search_bytes = sum([each.used_bytes for each in search])
        self._building_bytes = sum([each.building_bytes for each in search])
        resident.measure(cache, used, _largest_value_bytes(replicas), self._runtime.monotonic_ms())
        if not earlier_size:  # the first measurement under this limit, or the simulator
            growth = 0
        elif resident.is_high:
            growth = max(growth, resident.size_bytes - earlier_size)
        room = self.cache_room_bytes()
        room -= min(storage.volume.reader_bytes, room // 2)  # views end, so they refuse no write
        room = max(room - self._host.lua_bytes(), min(room, self._least_cache_bytes()))
        self.cache_bytes_max = min(self._config["cache-memory"], room, resident.cache_bytes_max)
        step = min(SHRUNK_BYTES_MAX + GROWTH_FACTOR * max(growth, 0), STEP_BYTES_MAX)
        storage.trim_cache(self.cache_bytes_max, step)
        trees = TREES.memory_bytes()  # they get half of what the cache leaves
        spare = min(room, resident.cache_bytes_max + trees) - budget.used_bytes
        TREES.fit(min(self._tree_bytes_max, spare // 2))
        has_shrunk = budget.used_bytes < cache or TREES.memory_bytes() < trees
        threshold = self._index_mark_bytes()
        # A checkpoint frees the index's journal, which must not end the refusal for a moment.
        margin = self._is_index_full * (threshold // (2 * shares.UPDATES_SHARE))
        self._is_index_full = used - self._building_bytes > threshold - margin
        if not has_shrunk:
            resident.check_full()
        self._update_refusal(guard)
        return has_shrunk and (resident.is_high or budget.used_bytes > self.cache_bytes_max)

    def _update_refusal(self, guard: MemoryGuard) -> None:
        is_full = self._is_index_full or self._resident.is_full
        error = _INDEX_FULL if self._is_index_full else _PROCESS_FULL
        refusal = error % (self.limit_bytes // MIB) if is_full else ""
        if refusal != self._refusal:
            self._refusal = refusal
            logger.warning("writes that add keys: %s", refusal or "accepted again")
        elif not refusal:
            return
        used = self._unevictable_bytes - self._building_bytes
        has_room = used <= self.index_bytes_max and not self._resident.is_full
        guard.refuse_new_keys(refusal.encode(), has_room)


def _largest_value_bytes(replicas: list[Replica]) -> int:
    databases = [
        database for replica in replicas for database in replica.keyspace.databases.values()
    ]
    return max([at.size for each in databases for at in each.cache.pinned.whole.keys], default=0)


def unevictable_bytes(replicas: list[Replica], scale: int = 1) -> int:
    """Return the memory of the index, pinned values, deliveries, search indexes and recent changes.

    The last have a fixed bound, so they are divided by `HostMemory.scale` as the limit is.
    """
    used = 0
    for replica in replicas:
        keyspace = replica.keyspace
        used += keyspace.deliveries.resident_bytes
        used += sum(
            [each.index_bytes() + each.pinned_bytes() for each in keyspace.databases.values()]
        )
        used += (
            keyspace.local.index_memory.used_bytes + keyspace.recent_changes.memory_bytes() // scale
        )
    return used
