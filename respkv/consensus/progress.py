"""What a leader knows of one follower, and how much it may send ahead of acknowledgements."""

from typing import Final

IN_FLIGHT_MESSAGES_MAX: Final = 64
IN_FLIGHT_BYTES_MAX: Final = 4 << 20
STALLED_AFTER_TICKS: Final = 3


class Progress:
    """`match` is the last index known to be durable there; `next` is the next one to send.

    While probing, one append is sent and its answer awaited; afterwards appends are pipelined.
    """

    def __init__(self, next_index: int) -> None:
        self.match = 0
        self.next = next_index
        self.commit_sent = 0  # the last commit index that the follower was told
        self.awaits = 0  # an entry whose commit the follower's clients wait for
        self.probing = True
        self.probe_sent = False
        self.needs_snapshot = False
        self.heard_lately = True  # since the last check-quorum
        self.silent_ticks = 0  # since the follower was last heard
        self.unacknowledged_ticks = 0  # for which it has owed an acknowledgement of entries
        self.round_acknowledged = 0
        self.stands_before = 0  # an entry that the follower refuses to apply; 0: none
        self._in_flight: list[tuple[int, int]] = []  # (last index, bytes) of each append
        self._in_flight_bytes = 0
        self._ticks_without_ack = 0

    def heard(self) -> None:
        """Note a sign of life from the follower."""
        self.heard_lately = True
        self.silent_ticks = 0

    def may_send(self) -> bool:
        """Return whether another append may be sent now."""
        if self.needs_snapshot:
            return False
        if self.probing:
            return not self.probe_sent
        return (
            len(self._in_flight) < IN_FLIGHT_MESSAGES_MAX
            and self._in_flight_bytes < IN_FLIGHT_BYTES_MAX
        )

    def sent(self, last_index: int, size: int) -> None:
        """Account for an append that ends at `last_index`."""
        if self.probing:
            self.probe_sent = True
        else:
            self._in_flight.append((last_index, size))
            self._in_flight_bytes += size
            self.next = last_index + 1

    def matched(self, index: int) -> bool:
        """Take an acknowledgement; return whether it brought anything new."""
        was_probing = self.probing
        while self._in_flight and self._in_flight[0][0] <= index:
            self._in_flight_bytes -= self._in_flight.pop(0)[1]
        self._ticks_without_ack = self.unacknowledged_ticks = 0
        self.probing = False
        self.probe_sent = False
        # A late acknowledgement may end a probe that is further ahead, and was never delivered.
        self.next = max(self.match + 1 if was_probing else self.next, index + 1)
        if index <= self.match:
            return was_probing
        self.match = index
        return True

    def probe(self, next_index: int) -> None:
        """Stop pipelining and find out where the follower's log is."""
        self.probing = True
        self.probe_sent = False
        self.next = max(next_index, self.match + 1)
        self._in_flight.clear()
        self._in_flight_bytes = 0
        self._ticks_without_ack = 0

    def tick(self) -> bool:
        """Count a tick; return whether unanswered appends now count as lost and are sent again."""
        self.silent_ticks += 1
        if not self._in_flight and not self.probe_sent:
            return False
        self.unacknowledged_ticks += 1
        self._ticks_without_ack += 1
        if self._ticks_without_ack < STALLED_AFTER_TICKS:
            return False
        self.probe(self.next if self.probing else self.match + 1)
        return True
