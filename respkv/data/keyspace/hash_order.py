"""Names in the order of their hashes, for the scans whose positions keep becoming void.

A scan owes its client only what exists throughout, and all of that is in any copy of the names that
was made since the scan began. So a copy follows no write, and outlasts the value that it was made
from. It is node-local: a scan that finds none makes another, and goes on where it was.
"""

from collections.abc import Callable, Hashable
from typing import Final
from zlib import crc32

HASH_BITS: Final = 32
BITS_MIN: Final = 14  # of a bucket's number; with these, a cursor fits in 31 bits
BUCKET_NAMES: Final = 16  # at most, on average
BUCKET_BYTES: Final = 160  # measured: an empty one, with its entry in the dict
SIZE_BYTES: Final = 4  # before each name
PASSES_MAX: Final = 16  # a new copy has at least this part of all names, whatever the budget
IDLE_MS: Final = 60_000


class HashOrder:
    """A copy of the names in the buckets `start <= bucket < end`, which a scan takes downwards."""

    def __init__(self, names: int, end_hash: int, log_index: int) -> None:
        """Prepare for those of about this many `names` whose hashes are below `end_hash`."""
        self.bits = max((names // BUCKET_NAMES).bit_length(), BITS_MIN)
        self.start = 0
        self.end = self.end_bucket(end_hash)
        self.log_index = log_index  # at which the names are read
        self.size_bytes = 0
        self.last_cursor = 0  # that was returned from it
        self._buckets: dict[int, bytearray] = {}

    def end_bucket(self, end_hash: int) -> int:
        """Return the first bucket that has no hash below `end_hash`."""
        return -(-end_hash >> HASH_BITS - self.bits)

    def add(self, names: list[bytes], bytes_max: int) -> None:
        """Add the names that belong to its buckets, which become fewer above `bytes_max`."""
        buckets, shift, start, end = self._buckets, HASH_BITS - self.bits, self.start, self.end
        for name in names:
            number = crc32(name) >> shift
            if start <= number < end:
                if number not in buckets:
                    buckets[number] = bytearray()
                    self.size_bytes += BUCKET_BYTES
                buckets[number] += len(name).to_bytes(SIZE_BYTES) + name
                self.size_bytes += SIZE_BYTES + len(name)
        if self.size_bytes > bytes_max and (end - start) * PASSES_MAX >= 2 << self.bits:
            self.halve()

    def halve(self) -> None:
        """Drop the half of the buckets that a scan would reach last."""
        self.start = (self.start + self.end) // 2
        self._buckets = {at: each for at, each in self._buckets.items() if at >= self.start}
        self.size_bytes = sum(map(len, self._buckets.values())) + BUCKET_BYTES * len(self._buckets)

    def take(self, end: int, count: int) -> tuple[int, list[bytes]]:
        """Go down from the bucket below `end`, for about `count` names; return the last, and them."""
        names: list[bytes] = []
        while end > self.start and len(names) < count:
            end -= 1
            packed, at = bytes(self._buckets.get(end, b"")), 0
            while at < len(packed):
                first = at + SIZE_BYTES
                at = first + int.from_bytes(packed[at:first])
                names.append(packed[first:at])
        return end, names


class HashOrders:
    """The copies of one node's scans. They share a budget, and end with their scans."""

    def __init__(self) -> None:
        self.count_bytes: Callable[[int], None] = lambda _: None  # gets each change of their size
        self._orders: dict[Hashable, HashOrder] = {}
        self.size_bytes = 0
        self._idle: set[Hashable] = set()  # the scans without a page in the current round
        self._round_end_ms = 0

    def get(self, scan: Hashable) -> HashOrder | None:
        """Return the copy of a scan, if it has one here."""
        self._idle.discard(scan)
        return self._orders.get(scan)

    def put(self, scan: Hashable, order: HashOrder, bytes_max: int) -> None:
        """Keep a copy. The largest ones are halved until all fit, so that no scan displaces another."""
        self._idle.discard(scan)
        self._orders[scan] = order
        bytes_max, orders = max(bytes_max, order.size_bytes), self._orders.values()
        while sum([each.size_bytes for each in orders]) > bytes_max:
            largest = max(orders, key=lambda each: each.size_bytes)
            if largest.end - largest.start <= 1:
                break
            largest.halve()
        self._recount()

    def drop(self, scan: Hashable) -> None:
        """Free the copy of a scan that has ended."""
        self._orders.pop(scan, None)
        self._recount()

    def drop_idle(self, now_ms: int) -> None:
        """Free the copies of abandoned scans; `now_ms` is monotonic time."""
        if now_ms >= self._round_end_ms:
            self._orders = {scan: it for scan, it in self._orders.items() if scan not in self._idle}
            self._idle, self._round_end_ms = set(self._orders), now_ms + IDLE_MS
            self._recount()

    def _recount(self) -> None:
        before, self.size_bytes = (
            self.size_bytes,
            sum([o.size_bytes for o in self._orders.values()]),
        )
        self.count_bytes(self.size_bytes - before)
