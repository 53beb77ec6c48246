"""The times in which writes at other nodes could overtake those that waited at this one.

A client that gives up on a write repeats it elsewhere, and goes on. If the first attempt ran later,
it would undo acknowledged writes. So a write carries its time of arrival, and its *delay* is the
longest part of one outage that it has waited through. Waiting behind work is no outage.
"""

from typing import Final

from respkv.base.errors import NOTHING_CHANGED

DELAYED_MS: Final = 1_000  # the default of `late-write-ms`
LATE_MS: Final = 5_000  # after this delay a write is refused, since a close may have been lost
STALL_MS: Final = 250  # the process checks its clock so often that a shorter gap means nothing
BYTES_PER_MS: Final = 4 << 10  # large writes get time to be transferred at this rate

TOO_LATE: Final = b"TRYAGAIN this write has waited too long in the server; " + NOTHING_CHANGED
WITH_REFUSED: Final = b"TRYAGAIN another command of this pipeline was refused; " + NOTHING_CHANGED


class Intervals:
    """Past intervals of monotonic time. One is forgotten once a later one is at least as long."""

    def __init__(self) -> None:
        self.last_ms = 0  # when the latest ended
        self.items: list[tuple[int, int]] = []  # disjoint, and in order

    def add(self, began_ms: int, ended_ms: int) -> None:
        """Add an interval, and merge it with those that it overlaps."""
        for began, ended in self.items:
            if began < ended_ms and began_ms < ended:
                began_ms, ended_ms = min(began, began_ms), max(ended, ended_ms)
        length_ms = ended_ms - began_ms
        kept = [each for each in self.items if each[1] > ended_ms or each[1] - each[0] > length_ms]
        self.items = sorted([*kept, (began_ms, ended_ms)])
        self.last_ms = self.items[-1][1]

    def longest_since(self, since_ms: int) -> int:
        """Return the longest part of one interval that lies after this time."""
        longest_ms = 0
        for began_ms, ended_ms in self.items:
            longest_ms = max(longest_ms, ended_ms - max(began_ms, since_ms))
        return longest_ms


class Outages(Intervals):
    """When one replica was frozen, had no leader, or could not reach it."""

    def __init__(self, now_ms: int) -> None:
        super().__init__()
        # A leader's stalls are outages only if its term ends: what commits in that term precedes
        # all writes of later ones.
        self.leader_stalls = Intervals()
        self._contact_ms = now_ms  # when it was last known to have a leader
        self._has_leader = False

    def note_leader(self, has_leader: bool, heard_ms: int, now_ms: int) -> None:
        """Record whether writes can reach a leader now, and if so, when that was last heard."""
        if not (has_leader and self._has_leader):
            self.add(self._contact_ms, now_ms)
        self._has_leader = has_leader
        if has_leader:
            self._contact_ms = heard_ms

    def end_term(self, now_ms: int) -> None:
        """Record that this replica no longer leads."""
        for began_ms, ended_ms in self.leader_stalls.items:
            self.add(began_ms, ended_ms)
        self.leader_stalls = Intervals()
        self.note_leader(False, 0, now_ms)
