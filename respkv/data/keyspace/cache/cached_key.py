"""A key as the cache holds it, and the lists of such keys."""

from typing import Final

from mypy_extensions import i32, i64, mypyc_attr, u32

from respkv.data.keyspace.types.values import Unloaded, Value
from respkv.data.storage.damage import RecordLost

CLEAN: Final = 0
BYPASSING: Final = -1  # in place of a slot


@mypyc_attr(acyclic=True)
class CachedKey:
    """A key with its value. Sizes include the key, and no overhead."""

    __slots__ = (
        "crc", "crc_db", "deadline_ms", "dirty_in", "hash", "is_pinned", "is_used", "key", "next",
        "position", "size", "slot", "spared", "stored_size", "value",
    )  # fmt: skip

    def __init__(self, key: bytes, value: Value, position: int) -> None:
        # What a lookup reads comes first, so that it spans few lines of the CPU's cache.
        self.hash: i64 = 0  # this and `next` belong to `KeyMap`
        self.next: CachedKey | None = None
        self.key = key
        self.value = value
        self.deadline_ms = -1  # a copy, so that lookups touch no other memory
        self.spared: int = 0  # the part of `size` that is not charged; positive for a flat value
        self.is_used = False  # since the clock hand has passed
        self.is_pinned = False
        self.dirty_in = CLEAN  # the cache's `epoch` at the last change
        self.crc: u32 = 0  # see `Keyspace._will_count`
        self.crc_db: i32 = -1
        self.position = position
        self.size = 0
        self.stored_size = 0  # by its record's weight
        self.slot = BYPASSING  # in its `KeyList`

    def loss(self) -> RecordLost | None:
        """Return the error for reading the value, if it is lost."""
        loss = self.value.loss if isinstance(self.value, Unloaded) else None
        return loss if isinstance(loss, RecordLost) else None

    def has_name(self) -> bool:
        """Return False for a key from `head_at` whose name is lost too; `key` is empty then."""
        loss = self.loss()
        return loss is None or loss.key is not None


class KeyList:
    """Cached keys in no order, and the sum of their sizes. Each key is in one such list."""

    def __init__(self) -> None:
        self.keys: list[CachedKey] = []
        self.size: int = 0

    def holds(self, cached: CachedKey) -> bool:
        """Return whether a cached key is in this list."""
        return cached.slot < len(self.keys) and self.keys[cached.slot] is cached

    def add(self, cached: CachedKey) -> None:
        """Append a key."""
        cached.slot = len(self.keys)
        self.keys.append(cached)
        self.size += cached.size

    def remove(self, cached: CachedKey) -> None:
        """Remove a key; the last one takes its slot."""
        last = self.keys.pop()
        if last is not cached:
            self.keys[cached.slot], last.slot = last, cached.slot
        self.size -= cached.size
