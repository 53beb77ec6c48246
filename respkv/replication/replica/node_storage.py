"""What the replicas of a node share for storing their data."""

from collections.abc import Collection
from typing import Final

from respkv.base import file_names
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.cache.cache import UNLIMITED, CacheBudget
from respkv.data.log.files import FileSystem
from respkv.data.storage.prefetch import Prefetcher
from respkv.data.storage.volume import FileSet, Volume, owner_of
from respkv.replication.replica.refusals import PENDING_BYTES_MAX

AMPLE: Final = -1  # in place of the room: no write can exceed it
SHRUNK_BYTES_MAX: Final = 2 << 20  # evicting this much takes about 10 ms
READ_ERROR_TICKS: Final = 100


class NodeStorage:
    """The data directory, the cache's budget, and the state of the node's disk."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self.volume = Volume(fs, directory)
        self.volume.reads_ahead = False
        self.prefetcher = Prefetcher(self.volume)
        self.budget = CacheBudget(0)
        self.pending_bytes_max: int = PENDING_BYTES_MAX  # less under a memory limit
        self.is_crowded = False  # a replica may have half of that in flight; the node clears this
        # Whether the log is still short enough to be kept for followers that need it.
        self.waits_for_silent = False
        self.waits_for_lagging = False
        self.is_low = False  # on disk space
        self.is_full = False  # only the reserve is left; see `daemon/disk_space.py`
        self.room_bytes = AMPLE  # that writes may add to the disk until it is next measured
        self.charged_bytes = 0  # of that room
        self.checks_keys = False  # the room is not ample, or a value may be lost or unreadable
        self.may_have_lost_keys = False
        self.read_error_ticks = 0  # while positive, a write's records are read before it is logged
        self.volume.on_read_error = self._note_read_error
        self.compactions_running = 0
        self.scrub_credit = 0  # the cost of the steps that scrubbers may still take
        self.scrub_passes = 0
        self.damage_found = 0
        self.damage_repairs = 0
        self.has_new_format = False  # see `SavedStates.raising_format`
        self.is_raising_format = False
        self._reserved: dict[int, FileSet] = {}

    def set_room(self, room_bytes: int, charged_bytes: int) -> None:
        """Record a measurement of the disk, which does not include `charged_bytes` yet."""
        self.room_bytes, self.charged_bytes = room_bytes, charged_bytes
        self.checks_keys = (
            room_bytes != AMPLE or self.may_have_lost_keys or self.read_error_ticks > 0
        )

    def _note_read_error(self) -> None:
        self.read_error_ticks, self.checks_keys = READ_ERROR_TICKS, True

    def new_backing(self, partition: int) -> Backing:
        """Return the backing for the first keyspace of a replica."""
        file_set = self._reserved.pop(partition, None) or FileSet(self.volume, partition)
        return Backing(file_set, self.budget)

    def reserve(self, partition: int) -> FileSet:
        """Return the files of a replica that is not open yet."""
        return self._reserved.setdefault(partition, FileSet(self.volume, partition))

    def remove_strays(self, partitions: Collection[int]) -> None:
        """At startup, remove the files of partitions that are no longer in the WAL."""
        for name in self.volume.fs.names(self.volume.directory):
            owner = file_names.partition_in(file_names.STATE, name)
            if owner is None:
                owner = owner_of(name)
            if owner is not None and owner not in partitions:
                self.volume.fs.remove(self.volume.path(name))

    def trim_cache(self, limit_bytes: int, step_bytes: int = SHRUNK_BYTES_MAX) -> None:
        """Approach the cache's limit by one step; call it between turns."""
        least = self.budget.used_bytes - step_bytes
        self.budget.limit_bytes = min(
            max(limit_bytes, min(least, self.budget.limit_bytes)), UNLIMITED - 1
        )
        self.budget.trim()

    def tick(self, cache_bytes: int) -> None:
        """Keep the cache and the probes within their bounds; call it between turns."""
        self.volume.forget_fetched()
        self.prefetcher.tick()
        self.read_error_ticks = max(self.read_error_ticks - 1, 0)
        self.trim_cache(cache_bytes)
