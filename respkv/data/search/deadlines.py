"""When indexed documents next change by expiry, which happens without any write."""

from typing import Final

from sortedcontainers import SortedList

SHARDS: Final = 64  # growing a single dict of a million keys would pause the node
TIME_BYTES: Final = 9
ENTRY_BYTES: Final = 130


class DocumentDeadlines:
    """Keys, ordered by the next deadline of the key or of one of its fields."""

    def __init__(self) -> None:
        self.memory_bytes = 0
        self._entries = SortedList()  # each is a big-endian deadline followed by the key
        self._shards: list[dict[bytes, bytes]] = [{} for _ in range(SHARDS)]

    def set(self, key: bytes, deadline_ms: int) -> None:
        """Replace the deadline of a key; -1 removes it."""
        if deadline_ms < 0 and not self.memory_bytes:
            return
        shard = self._shards[hash(key) % SHARDS]
        if entry := shard.pop(key, None):
            self._entries.remove(entry)
            self.memory_bytes -= ENTRY_BYTES + len(key)
        if deadline_ms >= 0:
            entry = shard[key] = deadline_ms.to_bytes(TIME_BYTES) + key
            self._entries.add(entry)
            self.memory_bytes += ENTRY_BYTES + len(key)

    def count_before(self, time_ms: int) -> int:
        """Return the number of deadlines that have passed at this time."""
        return self.memory_bytes and int(self._entries.bisect_left(time_ms.to_bytes(TIME_BYTES)))

    def first_key(self) -> bytes:
        """Return the key with the earliest deadline."""
        return bytes(self._entries[0][TIME_BYTES:])

    def free_some(self) -> bool:
        """Remove a few hundred deadlines; return whether any are left."""
        for entry in self._entries[-300:]:
            self.set(entry[TIME_BYTES:], -1)
        return bool(self._entries)
