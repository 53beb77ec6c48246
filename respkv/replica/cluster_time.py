"""Cluster time: the Unix time that a majority of the nodes' wall clocks agree on."""

from typing import Final

from respkv.clock import Clock

SKEW_MAX_MS: Final = 1_000  # clocks that differ by no more than this agree


class ClusterTime:
    """One node's knowledge of cluster time; `respkv.node.cluster.clock_monitor` keeps it current.

    On a standalone server it is the wall clock. In a cluster it is the wall clock while a majority
    confirms that clock, and otherwise runs on from the last agreed time by the monotonic clock.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._is_checked = False  # other nodes have a say
        self._follows_wall = True
        self._origin_ms = 0  # cluster time minus the monotonic clock
        self.is_agreed = True  # a majority has agreed on the time since this process started
        # Until then: the other nodes' wall clocks minus the monotonic clock here, and whether these
        # are the clocks of all nodes that are connected, and of a quorum.
        self.peer_origins_ms: list[int] = []
        self.has_all_readings = False
        # How far cluster time has just jumped forward. A partition's log may not record that yet.
        self.recent_jump_ms = 0

    def await_agreement(self) -> None:
        """Stop trusting the wall clock by itself: this node is one of several."""
        self.is_agreed = False

    def agree(self, origin_ms: int, follows_wall: bool) -> None:
        """Make cluster time the monotonic clock plus `origin_ms`."""
        self.is_agreed = self._is_checked = True
        self._origin_ms = origin_ms
        self._follows_wall = follows_wall

    def now_ms(self) -> int:
        """Return cluster time in Unix milliseconds; the wall clock until it `is_agreed`."""
        wall_ms = self._clock.now_ms()
        if not self._is_checked:
            return wall_ms
        agreed_ms = self._clock.monotonic_ms() + self._origin_ms
        # The wall clock may have jumped since the nodes last compared their clocks.
        if self._follows_wall and abs(wall_ms - agreed_ms) <= SKEW_MAX_MS:
            return wall_ms
        return agreed_ms

    def estimate_ms(self, known_past_ms: int) -> int:
        """Return the Unix time from which to infer how long a partition's log has been idle.

        A time that is too late expires keys for good, so each doubt is resolved towards the past.
        Without an agreement this is the earliest clock that is not behind `known_past_ms`.
        """
        if self.is_agreed:
            return self.now_ms() - self.recent_jump_ms
        monotonic_ms = self._clock.monotonic_ms()
        times_ms = [monotonic_ms + origin_ms for origin_ms in self.peer_origins_ms]
        times_ms.append(self._clock.now_ms())
        plausible_ms = [each for each in times_ms if each >= known_past_ms - SKEW_MAX_MS]
        return min(plausible_ms) if plausible_ms else max(times_ms)
