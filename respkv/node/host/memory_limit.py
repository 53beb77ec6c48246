"""Fits a node into the memory limit of its container, or of any other control group.

A process that exceeds the limit is killed, and again at each start if the index is what exceeds it.
"""

import logging
from typing import Final

from respkv.config import Config
from respkv.config.options import OPTIONS
from respkv.replica.maxmemory import MemoryGuard
from respkv.replica.replica import Replica

logger = logging.getLogger("respkv")

MIB: Final = 1 << 20
SERVER_BYTES: Final = 58 * MIB  # of an empty server, with its fsync process and a probe
HTTP_BYTES: Final = 50 * MIB
USABLE_BYTES_MIN: Final = 12 * MIB
SPARE_SHARE: Final = 8  # of the limit: for buffers, checkpoints and fragmentation
CACHE_SHARE: Final = 3  # of the usable memory, by default
BUFFER_SHARE: Final = 16  # of the usable memory, for each queue
UPDATES_SHARE: Final = 16  # the last part of the index's memory is kept for existing keys

_OUT_OF_MEMORY: Final = (
    "OOM command not allowed when the index has filled the memory limit of the server's container "
    "or cgroup (%d MiB). Delete keys, raise that limit, or lower cache-memory."
)


class MemoryLimit:
    """Divides what a node may use between its cache and its index. `limit_bytes` 0: no limit."""

    def __init__(self, config: Config, limit_bytes: int) -> None:
        """Lower the defaults of `config` that do not fit."""
        self.limit_bytes = limit_bytes
        self.index_bytes_max = 0  # together with the search indexes and the pinned values
        self._config = config
        self._cache_bytes = -1
        self._is_full = False
        self._error = _OUT_OF_MEMORY % (limit_bytes // MIB)
        self._usable_bytes = max(usable_bytes(config, limit_bytes), USABLE_BYTES_MIN)
        if not limit_bytes:
            return
        queue = "cluster-peer-queue-bytes"
        config.lower_default("cache-memory", self._default_cache_bytes())
        config.lower_default(queue, self.buffer_bytes(OPTIONS[queue].default_value()))
        if usable_bytes(config, limit_bytes) < USABLE_BYTES_MIN:
            logger.warning(
                "the memory limit of %d MiB is too low, so the kernel may kill the server: raise it "
                "to at least %d MiB",
                limit_bytes // MIB,
                least_limit_bytes(config) // MIB,
            )

    def _default_cache_bytes(self) -> int:
        default: int = OPTIONS["cache-memory"].default_value()
        return min(default, self._usable_bytes // CACHE_SHARE // MIB * MIB)

    def buffer_bytes(self, unlimited_bytes: int) -> int:
        """Return the size of a queue that has `unlimited_bytes` in a server without a limit."""
        if not self.limit_bytes:
            return unlimited_bytes
        return min(unlimited_bytes, max(self._usable_bytes // BUFFER_SHARE // MIB, 1) * MIB)

    def config_changed(self) -> None:
        """Give the index what `cache-memory` leaves, and log that."""
        cache = self._config["cache-memory"]
        if not self.limit_bytes or cache == self._cache_bytes:
            return
        self._cache_bytes = cache
        if cache > self._usable_bytes - self._usable_bytes // SPARE_SHARE:
            cache = self._default_cache_bytes()
            logger.warning(
                "cache-memory %dmb does not fit into the memory limit of %d MiB, so the kernel may "
                "kill the server once the cache fills: lower it to %dmb, or raise the limit",
                self._cache_bytes // MIB,
                self.limit_bytes // MIB,
                cache // MIB,
            )
        self.index_bytes_max = self._usable_bytes - cache
        processes = self._config["processes"]
        logger.info(
            "the memory limit is %d MiB%s: cache-memory is %dmb, and the index may take %d MiB",
            self.limit_bytes // MIB,
            f", for {processes} nodes" * (processes > 1),
            self._cache_bytes // MIB,
            self.index_bytes_max // MIB,
            extra={"fields": {"event": "memory_limit", "bytes": self.limit_bytes}},
        )

    def tick(self, replicas: list[Replica], guard: MemoryGuard) -> None:
        """Refuse new keys while what the cache cannot evict is near its maximum."""
        if not self.limit_bytes:
            return
        used = unevictable_bytes(replicas)
        threshold = self.index_bytes_max - self.index_bytes_max // UPDATES_SHARE
        # A checkpoint frees the index's journal, which must not end the refusal for a moment.
        is_full = used > threshold - self._is_full * (threshold // (2 * UPDATES_SHARE))
        if is_full != self._is_full:
            self._is_full = is_full
            logger.warning("writes that add keys: %s", self._error if is_full else "accepted again")
        guard.refuse_new_keys(self._error.encode() * is_full, used <= self.index_bytes_max)


def usable_bytes(config: Config, limit_bytes: int) -> int:
    """Return the memory for one node's cache and index; negative if the limit is too low."""
    share: int = limit_bytes // max(config["processes"], 1)
    return share - share // SPARE_SHARE - SERVER_BYTES - HTTP_BYTES * bool(config["http-port"])


def least_limit_bytes(config: Config) -> int:
    """Return the lowest limit that needs no warning, in whole MiB."""
    needed = USABLE_BYTES_MIN - usable_bytes(config, 0)
    nodes: int = max(config["processes"], 1)
    return (needed * SPARE_SHARE // (SPARE_SHARE - 1) // MIB + 1) * MIB * nodes


def unevictable_bytes(replicas: list[Replica]) -> int:
    """Return the memory of the index, the pinned values and the search indexes."""
    used = 0
    for replica in replicas:
        keyspace = replica.keyspace
        used += sum([each.index_bytes() + each.pinned_bytes() for each in keyspace.databases])
        used += keyspace.local.index_memory.used_bytes
    return used
