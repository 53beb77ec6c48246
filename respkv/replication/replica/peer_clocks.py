"""Predicts the peers' clocks, for the deadlines of messages that carry writes."""

from typing import Final

READINGS_MAX: Final = 3  # of one peer's clock


class PeerClocks:
    """Predicts what a peer's monotonic clock shows when a message that is sent now arrives."""

    def __init__(self) -> None:
        # By node: its clock when a request arrived, minus the local clock when that was sent.
        self._readings: dict[int, list[int]] = {}
        self._offsets: dict[int, int] = {}  # the least of those, which was not delayed
        self._round_trips: dict[int, int] = {}  # the shortest ever
        self._steady_offsets: dict[int, int] = {}  # changed only by a reading that disproves them

    def record(self, node: int, asked_ms: int, peer_ms: int, answered_ms: int) -> None:
        """Add a reading, and discard those that it disproves, as after the peer's reboot."""
        readings = [each for each in self._readings.get(node, []) if each >= peer_ms - answered_ms]
        readings = self._readings[node] = [*readings, peer_ms - asked_ms][-READINGS_MAX:]
        self._offsets[node] = min(readings)
        steady = min(self._steady_offsets.get(node, readings[-1]), readings[-1])
        self._steady_offsets[node] = max(steady, peer_ms - answered_ms)
        trip_ms = answered_ms - asked_ms
        self._round_trips[node] = min(self._round_trips.get(node, trip_ms), trip_ms)

    def round_trip_ms(self) -> int:
        """Return the time of a round trip to the nearest peer, without the effects of load."""
        return min(self._round_trips.values(), default=0)

    def time_at(self, node: int, local_ms: int) -> int:
        """Return a peer's clock at this local time, or 0. A lasting delay does not change it."""
        offset = self._steady_offsets.get(node)
        return 0 if offset is None else max(local_ms + offset, 1)

    def deadline(self, node: int, sent_by_ms: int) -> int:
        """Return when a message that leaves at this local time arrives; 0 if that is unknown."""
        offset = self._offsets.get(node)
        return 0 if offset is None else max(sent_by_ms + offset, 1)
