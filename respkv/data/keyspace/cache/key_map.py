"""Finds cached keys by name: a chained hash table that grows by linear hashing.

Among many keys, a lookup takes as long as its misses of the CPU's cache. A dict has one more, cannot
overlap those of several lookups, and is resized in one pause: 250 ms for 1.4 million keys.
"""

from typing import Final

from librt.vecs import vec
from mypy_extensions import i64

from respkv.data.keyspace.cache.cached_key import CachedKey

BUCKETS_PER_KEY_MIN: Final = 2
BUCKETS_PER_KEY_MAX: Final = 4
HASH_MASK: Final = (1 << 30) - 1  # interpreted, a larger int takes more memory
LOOK_AHEAD_KEYS_MIN: Final = 8_192  # fewer stay in the CPU's cache


class KeyMap:
    """A bucket is a chain through `CachedKey.next`. Python's hash is keyed, so chains stay short."""

    def __init__(self) -> None:
        self._buckets: list[CachedKey | None] = [None]
        self._mask: i64 = 0  # the least that covers all buckets
        self._count: i64 = 0
        self._seen: i64 = 0  # keeps the C compiler from dropping the reads of `look_ahead`

    def _bucket_of(self, number: i64) -> i64:
        at = number & self._mask
        return at if at < len(self._buckets) else at & (self._mask >> 1)

    def get(self, key: bytes) -> CachedKey | None:
        """Return the cached key of this name, or None."""
        number: i64 = hash(key)
        number &= HASH_MASK
        cached = self._buckets[self._bucket_of(number)]
        while cached is not None and (cached.hash != number or cached.key != key):
            cached = cached.next
        return cached

    def is_large(self) -> bool:
        """Return whether `look_ahead` can pay."""
        return self._count >= LOOK_AHEAD_KEYS_MIN

    def look_ahead(self, keys: list[bytes]) -> None:
        """Bring what `get` will read into the CPU's cache. In short loops, the misses overlap."""
        numbers = vec[i64]([hash(key) for key in keys])
        buckets = self._buckets
        seen: i64 = 0
        for number in numbers:
            if (first := buckets[self._bucket_of(number)]) is not None:
                seen += first.hash
        for number in numbers:
            cached = buckets[self._bucket_of(number)]
            if cached is not None and cached.hash != number & HASH_MASK:
                cached = cached.next
            if cached is not None:
                seen += len(cached.key) + isinstance(cached.value, bytes) + cached.is_used
        self._seen = seen

    def add(self, cached: CachedKey) -> None:
        """Store a key whose name is absent."""
        number: i64 = hash(cached.key)
        cached.hash = number & HASH_MASK
        self._link(cached)
        self._count += 1
        while len(self._buckets) < BUCKETS_PER_KEY_MIN * self._count:
            self._split()

    def remove(self, cached: CachedKey) -> None:
        """Remove a key that is present."""
        at = self._bucket_of(cached.hash)
        before = self._buckets[at]
        if before is cached:
            self._buckets[at] = cached.next
        else:
            while before is not None and before.next is not cached:
                before = before.next
            assert before is not None
            before.next = cached.next
        cached.next = None
        self._count -= 1
        # The margin keeps a small map from shrinking and growing with each key.
        while len(self._buckets) > BUCKETS_PER_KEY_MAX * (self._count + 2):
            self._merge()

    def _link(self, cached: CachedKey) -> None:
        at = self._bucket_of(cached.hash)
        cached.next = self._buckets[at]
        self._buckets[at] = cached

    def _relink(self, cached: CachedKey | None) -> None:
        while cached is not None:
            following = cached.next
            self._link(cached)
            cached = following

    def _split(self) -> None:
        """Add a bucket, which takes some of the keys of an earlier one."""
        buckets = self._buckets
        new: i64 = len(buckets)
        if new > self._mask:
            self._mask = 2 * self._mask + 1
        buckets.append(None)
        old = new & (self._mask >> 1)
        if (chain := buckets[old]) is not None:
            buckets[old] = None
            self._relink(chain)

    def _merge(self) -> None:
        """Undo the last `_split`."""
        chain = self._buckets.pop()
        if len(self._buckets) == (self._mask >> 1) + 1:
            self._mask >>= 1
        self._relink(chain)

    def __getitem__(self, key: bytes) -> CachedKey:
        cached = self.get(key)
        if cached is None:
            raise KeyError(key)
        return cached

    def __contains__(self, key: bytes) -> bool:
        return self.get(key) is not None

    def __len__(self) -> int:
        return self._count
