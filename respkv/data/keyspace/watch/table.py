"""Node-local: the keys that this node's clients watch, and that have not changed since.

The table covers the time from WATCH until EXEC is submitted, however long that is. It only ever
lets EXEC carry a later counter. So a key that is missing costs no correctness, and the replicas
need not agree on the table.
"""

from array import array
from typing import Final

from librt.vecs import vec
from mypy_extensions import u64

from respkv.data.keyspace.counters import counter_of
from respkv.data.keyspace.slots import slot_of

WATCHED_KEY_BYTES: Final = 400  # in the table and on the connection, without the name


class WatchedKey:
    """An entry of the table. All clients that watch the key until its next change share it."""

    def __init__(self, owner: dict[bytes, WatchedKey], key: bytes, since: int) -> None:
        self.owner = owner  # has this entry until the key changes, or its last watcher leaves
        self.key = key
        self.since = since  # the key's counter when the entry was made
        self.watchers = 0

    def release(self) -> None:
        """Undo one `WatchTable.add`."""
        self.watchers -= 1
        if self.watchers == 0 and self.owner.get(self.key) is self:
            del self.owner[self.key]


class WatchTable:
    """The watched keys of one keyspace, which removes each key when it changes.

    A keyspace that replaces this one starts with an empty table, as it may have other changes.
    """

    def __init__(self) -> None:
        self._by_db: dict[int, dict[bytes, WatchedKey]] = {}
        self._before_wave: array[int] | None = None  # the counters

    def keys_of(self, db: int) -> dict[bytes, WatchedKey]:
        """Return the entries of a database; it is always the same dictionary."""
        keys = self._by_db.get(db)
        if keys is None:
            keys = self._by_db[db] = {}
        return keys

    def size(self) -> int:
        """Return the number of keys."""
        size = 0
        for keys in self._by_db.values():
            size += len(keys)
        return size

    def add(self, db: int, key: bytes, counter: int) -> WatchedKey:
        """Add a watcher of a key whose counter is now `counter`. It must release the entry."""
        keys = self.keys_of(db)
        entry = keys.get(key)
        if entry is None:
            entry = keys[key] = WatchedKey(keys, key, counter)
        entry.watchers += 1
        return entry

    def begin_wave(self, counters: vec[u64]) -> None:
        """Remember the committed counters, before changes that may never be committed."""
        self._before_wave = array("Q", bytes(memoryview(counters))) if self.size() else None

    def latest_counter(
        self, db: int, key: bytes, counter: int, counters: vec[u64], is_ahead: bool
    ) -> int:
        """Return the latest committed counter if the key is as it was at `counter`, else `counter`.

        A counter of a wave must not be used. If the wave is discarded, a write to the key itself
        can bring the counter to the same value, and EXEC would miss that write.
        """
        entry = self.keys_of(db).get(key)
        if entry is None or entry.since > counter:
            return counter
        if not is_ahead:
            return max(counter, int(counters[counter_of(db, key)]))
        committed = self._before_wave
        return counter if committed is None else max(counter, committed[counter_of(db, key)])

    def move_to(self, child: WatchTable, first_slot: int) -> None:
        """Move the keys from `first_slot` on to the table of a split's child."""
        keys, moved = self.keys_of(0), child.keys_of(0)
        for key in [key for key in keys if slot_of(key) >= first_slot]:
            entry = moved[key] = keys.pop(key)
            entry.owner = moved
