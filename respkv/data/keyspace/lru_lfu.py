"""Access tracking for LRU and LFU eviction, OBJECT IDLETIME and OBJECT FREQ.

The data is node-local and not replicated. Every replica sees the writes, and learns of the other
nodes' reads from `member/multiraft/read_reports.py`. Tracking is off, and costs nothing, until a policy
or a client needs it. Per key, a database stores a time (LRU), or a minute and a counter (LFU).
"""

from typing import Final

from respkv.data.storage.word_array import WORD_BITS, WORD_MASK, WordArray

NEW_COUNTER: Final = 5  # for a key that was just written, so that it is not evicted next
COUNTER_MAX: Final = 255
MINUTE_MS: Final = 60_000
REPORT_WINDOW_BITS: Final = 8  # under LRU, a key is reported at most once in 256 ms
REPORTED_KEY_BYTES: Final = 48  # counted besides its name, which bounds the number of keys
_BIAS: Final = 1 << 61  # RESTORE may set a time before 1970


class AccessHistory:
    """One number for each key position of a database, in two words."""

    def __init__(self) -> None:
        self.words = WordArray()

    def get(self, position: int, default: int) -> int:
        """Return the number of a position, or `default` if it has none."""
        stored = self.words.get(2 * position + 1) << WORD_BITS | self.words.get(2 * position)
        return int(stored) - _BIAS if stored else default

    def set(self, position: int, number: int) -> None:
        """Replace the number of a position."""
        stored = max(number + _BIAS, 1)
        self.words.set_unsaved(2 * position, stored & WORD_MASK)
        self.words.set_unsaved(2 * position + 1, stored >> WORD_BITS)

    def key_removed(self, position: int, last: int) -> None:
        """Follow the last key to the position of a removed one."""
        if self.words.end():
            for word in range(2):
                self.words.set_unsaved(2 * position + word, self.words.get(2 * last + word))
                self.words.set_unsaved(2 * last + word, 0)
            self.words.truncate(2 * last)

    def swap(self, first: int, second: int) -> None:
        """Follow two keys that exchange their positions."""
        if self.words.end():
            for word in range(2):
                moved = self.words.get(2 * first + word)
                self.words.set_unsaved(2 * first + word, self.words.get(2 * second + word))
                self.words.set_unsaved(2 * second + word, moved)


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
        self.report_bytes_left: int = 0  # for the reads until the next tick; 0 without peers
        self._rng_state: int = 1

    def touch(self, known: AccessHistory, position: int, now_ms: int) -> bool:
        """Record an access to a key; return whether it changes enough to be reported."""
        if not self.counts:
            before_ms = known.get(position, 0) if self.report_bytes_left else now_ms
            known.set(position, now_ms)
            return before_ms >> REPORT_WINDOW_BITS < now_ms >> REPORT_WINDOW_BITS
        counter, before = NEW_COUNTER, known.get(position, -1)
        if before >= 0:
            counter = self.frequency(known, position, now_ms)
            # Each step up is less likely than the last: by default 255 means about a million uses.
            self._rng_state = (self._rng_state * 1_103_515_245 + 12_345) & 0x7FFF_FFFF
            steps = max(counter - NEW_COUNTER, 0) * self.log_factor + 1
            if counter < COUNTER_MAX and (self._rng_state >> 8) % steps == 0:
                counter += 1
        entry = (now_ms // MINUTE_MS) << 8 | counter
        known.set(position, entry)
        return entry != before

    def reserve_report(self, key: bytes) -> bool:
        """Reserve room for a key in the next report; return False if there is none."""
        size = len(key) + REPORTED_KEY_BYTES
        if size > self.report_bytes_left:
            return False
        self.report_bytes_left -= size
        return True

    def merge(self, known: AccessHistory, position: int, counter: int, now_ms: int) -> None:
        """Record a read at another node, which has given the key this LFU counter."""
        if self.counts:
            counter = max(counter, self.frequency(known, position, now_ms))
            self.set_frequency(known, position, counter, now_ms)
        elif known.get(position, 0) < now_ms:
            known.set(position, now_ms)

    def set_idle(self, known: AccessHistory, position: int, idle_ms: int, now_ms: int) -> None:
        """Set the idle time of a key; ignored under LFU."""
        if not self.counts:
            known.set(position, now_ms - idle_ms)

    def set_frequency(self, known: AccessHistory, position: int, counter: int, now_ms: int) -> None:
        """Set the LFU counter of a key; ignored under LRU."""
        if self.counts:
            known.set(position, (now_ms // MINUTE_MS) << 8 | counter)

    def idle_ms(self, known: AccessHistory, position: int, now_ms: int) -> int:
        """Return the time since the last access to a key."""
        return max(0, now_ms - known.get(position, self.since_ms))

    def frequency(self, known: AccessHistory, position: int, now_ms: int) -> int:
        """Return the LFU counter of a key, decayed by one for each idle period."""
        minutes = now_ms // MINUTE_MS
        entry = known.get(position, -1)
        if entry < 0:
            entry = (self.since_ms // MINUTE_MS) << 8 | NEW_COUNTER
        counter = entry & 0xFF
        if self.decay_minutes == 0:
            return counter
        return max(0, counter - max(0, minutes - (entry >> 8)) // self.decay_minutes)
