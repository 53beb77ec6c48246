"""Samples the misses of a node's cache: what they cost, and how far apart those of one key are.

The sampling is spatial, as in SHARDS (Waldspurger et al., FAST 2015): a hash of a key's number
decides whether all its misses are recorded, or none. The *reuse distance* of a miss is the number
of distinct keys that were missed since that key's previous miss, including the key itself. A cache
with room for that many more keys would have had the key. Hits are never seen.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Final
from zlib import crc32

from mypy_extensions import i64

from respkv.data.keyspace.cache.value_records import decode, loads_flat, weight_of
from respkv.data.storage.records import Fetched
from respkv.data.storage.table import payload_in

KEYS_MAX: Final = 8_192  # about 1 MB; beyond this, the sampling rate is halved
DISTANCES_MAX: Final = 2_000
FIRST_ONE_IN: Final = 16
TIMED_ONE_IN: Final = 127  # a prime, so that it does not keep step with a pipeline
# Only the read is timed, and not the index, the insertion, or the eviction or write that follows.
COST_PER_READ: Final = 4
NOT_REUSED: Final = 1 << 40  # in place of a distance
_HASH_RANGE: Final = 1 << 32
_MULTIPLIER: Final = 0x9E3779B1  # Fibonacci hashing, because hot keys may have every n-th position


class MissSample:
    """Misses since `clear_costs`, and reuse distances since `clear_distances`.

    A key counts as reused from its third miss on. Two misses prove nothing: a full cache takes a
    string only at its second miss, and a scan may precede the first real use of a key.
    """

    def __init__(self, cpu_clock: Callable[[], float]) -> None:
        """`cpu_clock` returns the CPU time of this thread, in seconds."""
        self.one_in = FIRST_ONE_IN
        self.distances: deque[int] = deque(maxlen=DISTANCES_MAX)  # the latest, scaled by `one_in`
        self._cpu_clock = cpu_clock
        self._misses = 0
        self._misses_to_timed = TIMED_ONE_IN
        self._timed_misses = 0
        self._timed_seconds = 0.0
        self._mask: i64 = _HASH_RANGE - _HASH_RANGE // FIRST_ONE_IN
        self._serial = 0  # counts the sampled misses
        self._cleared_serial = 0
        self._sampled_bytes = 0
        self._last_serials: dict[int, int] = {}  # by key; negative after the key's first miss
        self._stack: list[int] = []  # the same serials, all positive, in ascending order

    def note_miss(self, number: int, key: bytes, record: Fetched) -> None:
        """Count a lookup that has read a whole record. For `number`, see `CacheBudget.takes`."""
        self._misses += 1
        self._misses_to_timed -= 1
        if not self._misses_to_timed:
            self._misses_to_timed = TIMED_ONE_IN
            with suppress(OSError):
                self._time_miss(record)
        if not i64(number) * _MULTIPLIER & self._mask:
            kind, payload = record.data[0], payload_in(record.data)
            size = len(payload) if loads_flat(kind, payload) else weight_of(kind, payload)
            self._sampled_bytes += len(key) + size
            # A number alone is no identity: tables share numbers, and a removal passes one on.
            self._record(number << 32 | crc32(key))

    def _time_miss(self, record: Fetched) -> None:
        """Repeat the work of a miss, which is spread over the probe and the lookup."""
        clock, body = self._cpu_clock, record.data
        before, began = clock(), clock()
        record.file.fetch(record.address, True)
        read_at = clock()
        decode(body[0], payload_in(body))  # for a collection, this is most of the cost
        clock_seconds = began - before  # the clock is a system call, whose cost must not count
        self._timed_seconds += clock() - read_at - clock_seconds
        self._timed_seconds += COST_PER_READ * (read_at - began - clock_seconds)
        self._timed_misses += 1

    def _record(self, identity: int) -> None:
        stack, distance = self._stack, NOT_REUSED
        last = self._last_serials.get(identity, 0)
        if last:
            at: int = bisect_left(stack, abs(last))
            if last > 0:
                distance = (len(stack) - at) * self.one_in
            del stack[at]
        self.distances.append(distance)
        self._serial += 1
        self._last_serials[identity] = self._serial if last else -self._serial
        stack.append(self._serial)
        if len(stack) > KEYS_MAX:
            self._halve_rate()

    def _halve_rate(self) -> None:
        self.one_in *= 2
        self._mask |= self._mask >> 1
        self._last_serials = {
            identity: serial
            for identity, serial in self._last_serials.items()
            if not i64(identity >> 32) * _MULTIPLIER & self._mask
        }
        self._stack = sorted([abs(serial) for serial in self._last_serials.values()])

    def miss_seconds(self) -> float:
        """Estimate the CPU time that all misses have taken."""
        return self._misses * self._timed_seconds / max(self._timed_misses, 1)

    def clear_costs(self) -> None:
        """Begin a new period for `miss_seconds`."""
        self._misses = self._timed_misses = 0
        self._timed_seconds = 0.0

    def mean_bytes(self) -> int:
        """Return the mean size of a missed key with its value, without the cache's overhead."""
        return self._sampled_bytes // max(self._serial - self._cleared_serial, 1)

    def distinct_keys(self) -> int:
        """Return how many sampled keys were missed."""
        return len(self._stack) - bisect_left(self._stack, self._cleared_serial + 1)

    def clear_distances(self) -> None:
        """Begin a new period for `distances`, `mean_bytes` and `distinct_keys`."""
        self.distances.clear()
        self._cleared_serial, self._sampled_bytes = self._serial, 0
