"""Cluster time: the Unix time that a majority of the nodes' wall clocks agree on."""

from typing import Final

from respkv.base.clock import Clock

SKEW_MAX_MS: Final = 1_000  # clocks within this skew are considered to agree


class ClusterTime:
    """One node's view of cluster time; `respkv.server.member.coordination.clock_monitor` updates it.

    In standalone mode it is the wall clock. With several nodes it is the wall clock while a
    majority confirms that clock; otherwise it advances from the last agreed time by the monotonic
    clock.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._is_checked = False  # the clock has been compared with those of other nodes
        self._follows_wall = True
        self._origin_ms = 0  # cluster time minus the monotonic clock
        self.is_agreed = True  # a majority has agreed on the time since this process started
        # Used until then: each peer's wall clock minus the local monotonic clock, and whether these
        # readings cover all connected nodes and a quorum.
        self.peer_origins_ms: list[int] = []
        self.has_all_readings = False
        # The size of a recent forward jump of cluster time, which a partition may not have logged
        # yet.
        self.recent_jump_ms = 0
        self.skipped_ms = 0  # counts as elapsed, although the monotonic clock has not seen it

    def advance(self, elapsed_ms: int, wall_ms: int) -> None:
        """Skip some time, while the wall clocks of all nodes move by `wall_ms`; for tests."""
        self.skipped_ms += elapsed_ms
        self._origin_ms += wall_ms
        self.peer_origins_ms = [each + wall_ms for each in self.peer_origins_ms]

    def await_agreement(self) -> None:
        """Require a majority to confirm the wall clock, because this node has peers."""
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
        agreed_ms = self._clock.fast_monotonic_ms() + self._origin_ms
        # The wall clock may have jumped since the nodes last compared their clocks.
        if self._follows_wall and abs(wall_ms - agreed_ms) <= SKEW_MAX_MS:
            return wall_ms
        return agreed_ms

    def to_us(self, now_ms: int) -> int:
        """Add the wall clock's microseconds to a Unix time that has just been read."""
        return max(1000 * now_ms, min(self._clock.now_us(), 1000 * now_ms + 999))

    def now_us(self) -> int:
        """Like `now_ms`, in microseconds."""
        return self.to_us(self.now_ms())

    def estimate_ms(self, known_past_ms: int) -> int:
        """Return the Unix time to use for estimating how long a partition's log has been idle.

        An overestimate would expire keys irreversibly, so any doubt is resolved toward the past.
        Before the nodes agree, this is the earliest clock that is not behind `known_past_ms`.
        """
        if self.is_agreed:
            return self.now_ms() - self.recent_jump_ms
        monotonic_ms = self._clock.monotonic_ms()
        times_ms = [monotonic_ms + origin_ms for origin_ms in self.peer_origins_ms]
        times_ms.append(self._clock.now_ms())
        plausible_ms = [each for each in times_ms if each >= known_past_ms - SKEW_MAX_MS]
        return min(plausible_ms) if plausible_ms else max(times_ms)
