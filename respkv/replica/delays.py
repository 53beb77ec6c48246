"""The limits on how long a write may wait, and deadlines for the messages that carry writes.

A client that gives up on a write repeats it elsewhere, and goes on. If the first attempt ran later,
it would undo acknowledged writes. See "Late writes" in `DESIGN.md`.
"""

from typing import Final

from respkv.errors import NOTHING_CHANGED
from respkv.replica.client import Client

DELAYED_MS: Final = 250  # after this wait, a write is dropped if its client has closed
LATE_MS: Final = 5_000  # after this wait it is refused anyway, since the close may have been lost
BYTES_PER_MS: Final = 4 << 10  # large writes get time to be transferred at this rate
FULL_SOCKET_BYTES_MIN: Final = 16 << 10  # less input than this cannot have filled a socket
READINGS_MAX: Final = 3  # of one peer's clock

TOO_LATE: Final = b"TRYAGAIN this write has waited too long in the server; " + NOTHING_CHANGED


def must_drop(client: Client, waited_ms: int, limit_ms: int) -> bool:
    """Return whether a write that has waited so long must not run. A limit of 0 is none."""
    if waited_ms >= DELAYED_MS and not client.has_given_up and client.poll_closed():
        client.has_given_up = True
    return client.has_given_up or 0 < limit_ms <= waited_ms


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
        self._round_trips[node] = min(self._round_trips.get(node, LATE_MS), answered_ms - asked_ms)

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
