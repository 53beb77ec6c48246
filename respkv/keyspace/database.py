"""One numbered database: values by key, and keys by position for random picks and scans."""

from respkv.keyspace.expires import Deadlines
from respkv.keyspace.key_index import KeyIndex
from respkv.keyspace.types.values import Container, Value


class Database:
    """Values by key, plus the dense list `keys`, which `positions` indexes and maintains.

    When a key is removed, the last key takes its position. This order is replicated state: it
    follows from the log alone, and SCAN cursors are positions, so a scan survives a leader change.
    Only inserts, removals and deadlines use positions. With 100,000 keys in random order a GET is
    bound by cache misses, and finding a value through its position would cost two more.
    """

    def __init__(self) -> None:
        self.values: dict[bytes, Value] = {}
        self.positions = KeyIndex()
        self.keys: list[bytes] = self.positions.keys
        self.deadlines = Deadlines(self.positions)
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

    def unpacked_count(self) -> int:
        """Return how many keys are noted as holding a small unpacked value."""
        return len(self.unpacked_earlier) + len(self.unpacked_lately)

    def count(self, key: bytes, value: Value) -> None:
        """Add the memory of a value (not `bytes`) that was stored at `key` or changed there.

        If it is small and unpacked, its key is noted for packing.
        """
        if isinstance(value, Container):
            size = value.memory_bytes()
            self.used_bytes += size - value.counted_bytes
            value.counted_bytes = size
            if value.is_small() and key not in self.unpacked_earlier:
                self.unpacked_lately[key] = None
        elif not isinstance(value, bytes):
            size = len(value) if isinstance(value, bytearray) else value.memory_bytes()
            self.used_bytes += size - self.grown_bytes.get(key, 0)
            self.grown_bytes[key] = size

    def count_changed(self) -> None:
        """Estimate the memory of the values at the `uncounted` keys again."""
        for key in self.uncounted:
            value = self.values.get(key)
            if value is not None:
                self.count(key, value)
        self.uncounted.clear()

    def discount(self, key: bytes, value: Value) -> None:
        """Subtract the memory of a value (not `bytes`) that is leaving `key`."""
        if isinstance(value, Container):
            self.used_bytes -= value.counted_bytes
            value.counted_bytes = 0
        else:
            self.used_bytes -= self.grown_bytes.pop(key, 0)
