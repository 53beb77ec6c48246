"""Finds the hashes of a database whose fields expire next."""

from respkv.keyspace.types.field_deadlines import NEVER, FieldDeadlines
from respkv.keyspace.types.zset_index import ScoreIndex


class ExpiringHashes:
    """The keys of the hashes with field deadlines, by earliest deadline and then by name.

    The order follows from the data alone, so it is equal on all replicas, and loading rebuilds it.
    """

    def __init__(self) -> None:
        self._sorted = ScoreIndex()

    def __len__(self) -> int:
        return len(self._sorted)

    def update(self, key: bytes, deadlines: FieldDeadlines) -> None:
        """Index a hash that was stored at `key` or changed there."""
        earliest_ms = deadlines.earliest_ms()
        if earliest_ms != deadlines.indexed_ms:
            self.remove(key, deadlines)
            if earliest_ms != NEVER:
                self._sorted.add(float(earliest_ms), key)
                deadlines.indexed_ms = earliest_ms

    def remove(self, key: bytes, deadlines: FieldDeadlines) -> None:
        """Forget a hash that is leaving `key`."""
        if deadlines.indexed_ms != NEVER:
            self._sorted.remove(float(deadlines.indexed_ms), key)
            deadlines.indexed_ms = NEVER

    def earliest_ms(self) -> int:
        """Return the earliest deadline of any field, or NEVER."""
        return int(self._sorted.first_score()) if len(self._sorted) else NEVER

    def due(self, now_ms: int, count: int) -> list[bytes]:
        """Return at most `count` keys with expired fields, earliest first."""
        return self._sorted.members(0, min(count, self._sorted.rank_of_score(float(now_ms), False)))

    def free_some(self, count: int) -> int:
        """Drop at most `count` keys and return how many; the index is unusable afterwards."""
        return self._sorted.free_some(count)
