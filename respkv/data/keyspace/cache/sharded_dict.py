"""A dict without long pauses: Python resizes one of 1.4 million keys at once, in 250 ms."""

from typing import Final

from respkv.data.keyspace.types.shrinking import shrink_dict

FIRST_ITEMS_MAX: Final = 340_000  # about what a cache of 128 MiB holds
SHARDS: Final = 251
# Consecutive integers share a shard. Otherwise all shards would grow at the same moment.
RUN_BITS: Final = 12


class ShardedDict[K, V]:
    """Items are in one dict while that has room, and otherwise in shards. No value may be None."""

    def __init__(self) -> None:
        self._first: dict[K, V] = {}
        self._shards: list[dict[K, V]] = []
        self._sharded: int = 0  # items

    def _shard(self, key: K) -> dict[K, V]:
        return self._shards[(hash(key) >> RUN_BITS) % SHARDS]

    def get(self, key: K) -> V | None:
        """Return the value of a key, or None."""
        value = self._first.get(key)
        return self._shard(key).get(key) if value is None and self._sharded else value

    def add(self, key: K, value: V) -> None:
        """Store a key that is absent."""
        if len(self._first) < FIRST_ITEMS_MAX:
            self._first[key] = value
            return
        if not self._shards:
            self._shards = [{} for _ in range(SHARDS)]
        self._shard(key)[key] = value
        self._sharded += 1

    def replace(self, key: K, value: V) -> None:
        """Store a key that is present."""
        (self._shard(key) if self._sharded and key not in self._first else self._first)[key] = value

    def remove(self, key: K) -> None:
        """Remove a key that is present."""
        items = self._first
        if self._sharded and key not in items:
            items = self._shard(key)
            self._sharded -= 1
        del items[key]
        shrink_dict(items)

    def compact(self) -> None:
        """Free the slots of removed items, which a dict keeps until it grows."""
        self._first, self._shards = self._first.copy(), self._shards if self._sharded else []

    def __getitem__(self, key: K) -> V:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __contains__(self, key: K) -> bool:
        return self.get(key) is not None

    def __len__(self) -> int:
        return len(self._first) + self._sharded
