"""Decides whether a node is lagging, with hysteresis so that its readiness does not flap."""

from typing import Final

from respkv.replication.cluster.health import DISK_STALLED, LAGGING
from respkv.server.node.node import Node

LIMIT_MS_MIN: Final = 3_000
ENTER_TICKS: Final = 10  # above the limit; a node that was suspended catches up sooner
LEAVE_TICKS: Final = 50  # below half the limit


class LagWatch:
    """Raises the alarm `lagging`. A disk that keeps stalling counts as lag between its stalls."""

    def __init__(self, node: Node) -> None:
        self.is_lagging = False
        self.kept_pace_ms = 0  # when the lag was last below half the limit
        self._node = node
        self._late_ticks = 0
        self._good_ticks = 0
        self._needed_ticks = 0  # of those, to leave
        self._was_stalled = False
        self._stalled_ms: int | None = None  # when the disk was last stalled

    @property
    def limit_ms(self) -> int:
        return max(LIMIT_MS_MIN, 2 * int(self._node.config["cluster-election-timeout-ms"]))

    @property
    def is_recovering(self) -> bool:
        """Whether the node keeps pace again, and only the hysteresis makes it lagging."""
        return self.is_lagging and self._good_ticks > 0

    def tick(self, lag_ms: int, is_catching_up: bool) -> None:
        """A lag that began with a start or an outage ends as soon as the node has caught up."""
        alarms, limit_ms = self._node.alarms, self.limit_ms
        now_ms = self._node.runtime.monotonic_ms()
        is_stalled = DISK_STALLED in alarms.active
        has_just_stalled = self._stalled_ms is not None and now_ms - self._stalled_ms < 2 * limit_ms
        self._late_ticks = self._late_ticks + 1 if lag_ms >= limit_ms and not is_stalled else 0
        self._good_ticks = 0 if is_stalled or 2 * lag_ms >= limit_ms else self._good_ticks + 1
        if 2 * lag_ms < limit_ms:
            self.kept_pace_ms = now_ms
        if is_stalled and has_just_stalled and not self._was_stalled:
            self.is_lagging, self._needed_ticks = True, LEAVE_TICKS * limit_ms // LIMIT_MS_MIN
        elif self.is_lagging:
            self.is_lagging = self._good_ticks < self._needed_ticks
        elif self._late_ticks >= ENTER_TICKS:
            self.is_lagging, self._needed_ticks = True, 1 if is_catching_up else LEAVE_TICKS
        self._was_stalled = is_stalled
        if is_stalled:
            self._stalled_ms = now_ms
        if self.is_lagging:
            alarms.set(
                LAGGING,
                f"the node has not kept pace with the writes, and is {lag_ms / 1000:.1f} s behind: "
                "check its disk, CPU and network, or reduce the load",
            )
        else:
            alarms.clear(LAGGING)
