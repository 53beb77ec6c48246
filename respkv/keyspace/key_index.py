"""A dense key list with a key-to-position index in 10 bytes per key; a dict would take 75.

The first positions are indexed by a dict. Later ones fall into *tiers*, each ending at four times
its first position. A tier has a fixed number of hash *buckets*, so growth never causes a rehash. A
key's hash selects its bucket and a *tag*; the bucket stores a record of tag and position.
"""

from typing import TYPE_CHECKING, Final

from respkv.keyspace.word_array import COMPILED

if TYPE_CHECKING:
    from mypy_extensions import i64

IN_DICT: Final = 4_096  # positions
TIER_GROWTH: Final = 4
BUCKET_RECORDS: Final = 32  # on average, in a full tier
TAG_BYTES: Final = 3
TAG_BITS: Final = 8 * TAG_BYTES
TAG_MASK: Final = (1 << TAG_BITS) - 1
RECORD_BYTES: Final = TAG_BYTES + 4
HASH_MASK: Final = (1 << 60) - 1  # compiled, a larger integer would be boxed


class Tier:
    """The records of the positions `first` <= position < `end`."""

    def __init__(self, first: int) -> None:
        self.first = first
        self.end = TIER_GROWTH * first
        self.buckets: list[bytes] = [b""] * ((self.end - first) // BUCKET_RECORDS)

    def insert(self, hashed: "i64", position: "i64") -> None:
        """Add the record of a key with this hash."""
        number = (hashed >> TAG_BITS) % len(self.buckets)
        record: int = hashed & TAG_MASK | position << TAG_BITS
        self.buckets[number] += record.to_bytes(RECORD_BYTES, "little")

    def find(self, hashed: "i64", key: bytes, keys: list[bytes], removes: bool) -> int:
        """Return a key's position, -1 if it is not in this tier; `removes` deletes its record."""
        number = (hashed >> TAG_BITS) % len(self.buckets)
        bucket = self.buckets[number]
        at = _last_tagged(bucket, hashed & TAG_MASK, len(bucket))
        while at >= 0:
            position = _position_at(bucket, at + TAG_BYTES)
            if keys[position] == key:
                if removes:
                    start: int = at
                    self.buckets[number] = bucket[:start] + bucket[start + RECORD_BYTES :]
                return position
            at = _last_tagged(bucket, hashed & TAG_MASK, at)
        return -1


def _last_tagged(bucket: bytes, tag: "i64", end: "i64") -> "i64":
    """Return the offset of the last record before offset `end` that has this tag, or -1."""
    if not COMPILED:
        wanted = int(tag).to_bytes(TAG_BYTES, "little")
        found = bucket.rfind(wanted, 0, end)
        while found > 0 and found % RECORD_BYTES:
            found = bucket.rfind(wanted, 0, found + TAG_BYTES - 1)
        return found
    at = end - RECORD_BYTES
    while at >= 0:
        low: i64 = bucket[at]
        if low == tag & 0xFF:
            middle: i64 = bucket[at + 1]
            high: i64 = bucket[at + 2]
            if low | middle << 8 | high << 16 == tag:
                return at
        at -= RECORD_BYTES
    return -1


def _hash_of(key: bytes) -> "i64":
    hashed: i64 = hash(key)
    return hashed & HASH_MASK


def _position_at(bucket: bytes, at: "i64") -> "i64":
    first: i64 = bucket[at]
    second: i64 = bucket[at + 1]
    third: i64 = bucket[at + 2]
    fourth: i64 = bucket[at + 3]
    return first | second << 8 | third << 16 | fourth << 24


class KeyIndex:
    """The dense list `keys` and its index; the last key fills the gap of a removed one."""

    def __init__(self) -> None:
        self.keys: list[bytes] = []
        self._first: dict[bytes, int] = {}
        self._tiers: list[Tier] = []

    def append(self, key: bytes) -> None:
        """Append a new key."""
        self._insert(key, len(self.keys))
        self.keys.append(key)

    def extend(self, keys: list[bytes]) -> None:
        """Append keys, all distinct and new."""
        for key in keys:
            self.append(key)

    def position(self, key: bytes) -> int:
        """Return the position of a key, -1 if it does not exist."""
        if self.keys and self.keys[-1] == key:  # as when a new key gets its deadline
            return len(self.keys) - 1
        return self._find(key, False)

    def remove(self, key: bytes) -> int:
        """Remove an existing key, and return the position that it had."""
        keys = self.keys
        position = self._find(key, True)
        if position != len(keys) - 1:
            last = keys[-1]
            self._find(last, True)
            self._insert(last, position)
            keys[position] = last
        keys.pop()
        if self._tiers and 2 * len(keys) < self._tiers[-1].first:
            self._tiers.pop()
        return position

    def free_some(self, count: int) -> int:
        """Drop about `count` references and return how many; the index is unusable afterwards."""
        while self._tiers:
            buckets = self._tiers[-1].buckets
            if buckets:
                del buckets[-count:]
                return count
            self._tiers.pop()
        self._first.clear()
        freed = min(count, len(self.keys))
        del self.keys[-count:]
        return freed

    def _insert(self, key: bytes, position: int) -> None:
        if position < IN_DICT:
            self._first[key] = position
            return
        tiers = self._tiers
        end = tiers[-1].end if tiers else IN_DICT
        if position == end:
            tiers.append(Tier(end))
        at = len(tiers) - 1
        while position < tiers[at].first:
            at -= 1
        tiers[at].insert(_hash_of(key), position)

    def _find(self, key: bytes, removes: bool) -> int:
        at = len(self._tiers) - 1
        hashed = _hash_of(key) if at >= 0 else 0
        while at >= 0:
            position = self._tiers[at].find(hashed, key, self.keys, removes)
            if position >= 0:
                return position
            at -= 1
        return self._first.pop(key) if removes else self._first.get(key, -1)
