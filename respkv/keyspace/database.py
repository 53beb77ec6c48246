"""One numbered database: values by key, and keys by position for random picks and scans."""

from collections.abc import Iterator

from respkv.keyspace.expires import Deadlines, window_end_ms
from respkv.keyspace.expiring_hashes import ExpiringHashes
from respkv.keyspace.key_index import KeyIndex
from respkv.keyspace.types.field_deadlines import NEVER
from respkv.keyspace.types.hash import Hash, has_only_expired_fields
from respkv.keyspace.types.memory_estimate import KEY_BYTES
from respkv.keyspace.types.values import Container, Value


class Database:
    """Values by key, and keys at dense positions.

    When a key is removed, the last key takes its position. This order is replicated state: it
    follows from the log alone, and SCAN cursors are positions, so a scan survives a leader change.
    Only inserts, removals and deadlines use positions. With 100,000 keys in random order a GET is
    bound by cache misses, and finding a value through its position would cost two more.

    Only `Keyspace`, where a call would slow down each command, and `LazyFreeQueue` use `value_table`
    and `key_index` directly. Other code calls the methods under "stored keys". These include expired
    keys that were not removed yet, return values in either form, and record no access or change.
    """

    def __init__(self) -> None:
        self.value_table: dict[bytes, Value] = {}
        self.key_index = KeyIndex()
        self.deadlines = Deadlines(self.key_index)
        self._expiring_hashes = ExpiringHashes()  # stale for the `uncounted` keys
        # Node-local estimates, not replicated: see `memory_estimate.py` and `lru_lfu.py`.
        self.used_bytes: int = 0
        self.grown_bytes: dict[bytes, int] = {}  # of strings changed in place
        self.uncounted: dict[bytes, None] = {}  # keys whose memory estimate is stale
        self.accesses: dict[bytes, int] = {}
        # The keys of small unpacked values, noted before and during the current round of
        # `packing.py`. A key is in at most one of them, and may be gone by now.
        self.unpacked_earlier: dict[bytes, None] = {}
        self.unpacked_lately: dict[bytes, None] = {}
        self.round_end_ms: int = 0
        self.unpackings: int = 0  # since the last step of packing

    # --- stored keys -------------------------------------------------------------------------

    def size(self) -> int:
        """Return the number of keys."""
        return len(self.key_index.keys)

    def contains(self, key: bytes) -> bool:
        """Return whether `key` is stored."""
        return key in self.value_table

    def get(self, key: bytes) -> Value | None:
        """Return the value of `key`, None if it is not stored."""
        return self.value_table.get(key)

    def value_of(self, key: bytes) -> Value:
        """Return the value of a key that is known to be stored."""
        return self.value_table[key]

    def key_at(self, position: int) -> bytes:
        """Return the key at a position below `size()`."""
        return self.key_index.keys[position]

    def copy_keys(self, start: int = 0, end: int | None = None) -> list[bytes]:
        """Return a new list of the keys at `start` <= position < `end`."""
        return self.key_index.keys[start:end]

    def iter_keys(self) -> Iterator[bytes]:
        """Iterate over the keys by position; none may be added or removed meanwhile."""
        return iter(self.key_index.keys)

    def iter_items(self) -> Iterator[tuple[bytes, Value]]:
        """Like `iter_keys`, with the values, in a node-local order that saves a lookup per key."""
        return iter(self.value_table.items())

    def load(self, key: bytes, value: Value) -> None:
        """Append a new key of a snapshot, whose value is not `bytes`."""
        self.key_index.append(key)
        self.value_table[key] = value
        self.used_bytes += KEY_BYTES + len(key)
        self.count(key, value)

    def load_strings(self, keys: list[bytes], values: list[bytes]) -> None:
        """Append new keys of a snapshot, with their strings."""
        self.key_index.extend(keys)
        self.value_table.update(zip(keys, values, strict=True))
        self.used_bytes += sum(map(len, keys)) + sum(map(len, values)) + KEY_BYTES * len(keys)

    def change_form(self, key: bytes, old: Container, new: Container) -> None:
        """Replace the container at `key` by its packed or unpacked equivalent."""
        self.discount(key, old)
        self.value_table[key] = new
        self.count(key, new)

    # --- expiry ------------------------------------------------------------------------------

    def expiring_hashes(self) -> ExpiringHashes:
        """Return the index of hashes with field deadlines, brought up to date."""
        if self.uncounted:
            self.count_changed()
        return self._expiring_hashes

    def may_have_expired(self, now_ms: int) -> bool:
        """Return False if no key and no field can have expired by `now_ms`."""
        if self.deadlines.count and window_end_ms(self.deadlines.first_window() - 1) < now_ms:
            return True
        return self.expiring_hashes().earliest_ms() < now_ms

    def unexpired(self, keys: list[bytes], now_ms: int) -> list[bytes]:
        """Return the keys that have not expired, nor all their fields; possibly the same list."""
        keys = self.deadlines.unexpired(keys, now_ms)
        if self.expiring_hashes().earliest_ms() >= now_ms:
            return keys
        return [
            key for key in keys if not has_only_expired_fields(self.value_table.get(key), now_ms)
        ]

    def next_expiry_ms(self, key: bytes, now_ms: int) -> int:
        """Return the next deadline of `key` or its fields; -1 if there is none or the key is absent."""
        deadline_ms, value = self.deadlines.get(key), self.value_table.get(key)
        next_ms = NEVER if deadline_ms is None else deadline_ms
        if isinstance(value, Hash) and value.deadlines is not None:
            if has_only_expired_fields(value, now_ms):
                return -1
            next_ms = min(next_ms, value.deadlines.next_ms(now_ms))
        return next_ms if now_ms <= next_ms < NEVER else -1

    # --- node-local memory accounting --------------------------------------------------------

    def unpacked_count(self) -> int:
        """Return how many keys are noted as holding a small unpacked value."""
        return len(self.unpacked_earlier) + len(self.unpacked_lately)

    def count(self, key: bytes, value: Value) -> None:
        """Add the memory of a value (not `bytes`) that was stored at `key` or changed there.

        If it is small and unpacked, its key is noted for packing. Field deadlines are indexed.
        """
        if isinstance(value, Container):
            size = value.memory_bytes()
            self.used_bytes += size - value.counted_bytes
            value.counted_bytes = size
            if value.is_small() and key not in self.unpacked_earlier:
                self.unpacked_lately[key] = None
            elif isinstance(value, Hash) and value.deadlines is not None:
                self._expiring_hashes.update(key, value.deadlines)
        elif not isinstance(value, bytes):
            size = len(value) if isinstance(value, bytearray) else value.memory_bytes()
            self.used_bytes += size - self.grown_bytes.get(key, 0)
            self.grown_bytes[key] = size

    def count_changed(self) -> None:
        """Estimate the memory of the values at the `uncounted` keys again."""
        for key in self.uncounted:
            value = self.value_table.get(key)
            if value is not None:
                self.count(key, value)
        self.uncounted.clear()

    def discount(self, key: bytes, value: Value) -> None:
        """Undo `count` for a value (not `bytes`) that is leaving `key`."""
        if isinstance(value, Container):
            self.used_bytes -= value.counted_bytes
            value.counted_bytes = 0
            if isinstance(value, Hash) and value.deadlines is not None:
                self._expiring_hashes.remove(key, value.deadlines)
        else:
            self.used_bytes -= self.grown_bytes.pop(key, 0)
