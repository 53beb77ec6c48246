"""Access tracking for LRU and LFU eviction, OBJECT IDLETIME and OBJECT FREQ.

The data is node-local and not replicated. A follower sees only writes, so a new leader starts with
little history. Tracking is off, and costs nothing, until a policy or a client needs it. Per key, a
database stores a time (LRU), or a minute and a counter (LFU).
"""

from typing import Final

NEW_COUNTER: Final = 5  # for a key that was just written, so that it is not evicted next
COUNTER_MAX: Final = 255
MINUTE_MS: Final = 60_000


class AccessTracker:
    """The LRU/LFU settings and algorithm, shared by all keyspaces of a node.

    `counts` selects LFU's logarithmic counter (see `lfu-log-factor`) instead of LRU's time. A key
    without a recorded access counts as accessed at `since_ms`.
    """

    def __init__(self, counts: bool, log_factor: int, decay_minutes: int, since_ms: int) -> None:
        self.counts = counts
        self.log_factor = log_factor
        self.decay_minutes = decay_minutes
        self.since_ms = since_ms
        self._rng_state: int = 1

    def touch(self, known: dict[bytes, int], key: bytes, now_ms: int) -> None:
        """Record an access to `key`."""
        if not self.counts:
            known[key] = now_ms
            return
        counter = NEW_COUNTER
        if key in known:
            counter = self.frequency(known, key, now_ms)
            # Each step up is less likely than the last: by default 255 means about a million uses.
            self._rng_state = (self._rng_state * 1_103_515_245 + 12_345) & 0x7FFF_FFFF
            steps = max(counter - NEW_COUNTER, 0) * self.log_factor + 1
            if counter < COUNTER_MAX and (self._rng_state >> 8) % steps == 0:
                counter += 1
        known[key] = (now_ms // MINUTE_MS) << 8 | counter

    def set_idle(self, known: dict[bytes, int], key: bytes, idle_ms: int, now_ms: int) -> None:
        """Set the idle time of `key`; ignored under LFU."""
        if not self.counts:
            known[key] = now_ms - idle_ms

    def set_frequency(self, known: dict[bytes, int], key: bytes, counter: int, now_ms: int) -> None:
        """Set the LFU counter of `key`; ignored under LRU."""
        if self.counts:
            known[key] = (now_ms // MINUTE_MS) << 8 | counter

    def idle_ms(self, known: dict[bytes, int], key: bytes, now_ms: int) -> int:
        """Return the time since the last access to `key`."""
        return max(0, now_ms - known.get(key, self.since_ms))

    def frequency(self, known: dict[bytes, int], key: bytes, now_ms: int) -> int:
        """Return the LFU counter of `key`, decayed by one for each idle period."""
        minutes = now_ms // MINUTE_MS
        entry = known.get(key, -1)
        if entry < 0:
            entry = (self.since_ms // MINUTE_MS) << 8 | NEW_COUNTER
        counter = entry & 0xFF
        if self.decay_minutes == 0:
            return counter
        return max(0, counter - max(0, minutes - (entry >> 8)) // self.decay_minutes)
