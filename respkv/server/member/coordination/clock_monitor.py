"""Compares the wall clocks of a cluster's nodes: finds cluster time, and reports clock skew."""

from bisect import bisect_left, bisect_right
from dataclasses import dataclass
from functools import partial
from typing import Final

from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.cluster.view import ClusterView
from respkv.replication.replica.cluster_time import SKEW_MAX_MS
from respkv.replication.replica.core.log_clock import SLEW_MAX_MS
from respkv.server.member.multiraft.node_rpc import Answered, NodeRpc
from respkv.server.node.node import Node

# The reply has three Unix times: the wall clock, cluster time, and cluster time without its recent
# jump forward. The last two are 0 until the node knows an agreed time.
CLOCK: Final = b"CLOCK"
MONOTONIC: Final = b"MONOTONIC"  # with this argument, the monotonic clock follows them
ALARM: Final = "clock_skew"
POLL_INTERVAL_MS: Final = 1_000
RETRY_INTERVAL_MS: Final = 200  # while there is no reading from a connected node
READING_LIFETIME_MS: Final = 3_000
JUMP_LIFETIME_MS: Final = 5_000  # by then every leader has logged a jump of cluster time
PROMPT_READINGS_MAX: Final = 8  # more are compared once a tick, instead of after each reply
ALARM_DELAY_MS: Final = 2_000  # clocks that are set together are read up to an interval apart


@dataclass(frozen=True, slots=True)
class Reading:
    """One node's clocks, each as an origin: its value minus the monotonic clock here."""

    taken_ms: int
    error_ms: int  # half of the round trip
    wall_ms: int
    cluster_ms: int | None = None
    before_jump_ms: int | None = None

    def agrees_with(self, other: Reading) -> bool:
        """Return whether the two wall clocks may be within the tolerated skew."""
        return abs(self.wall_ms - other.wall_ms) <= SKEW_MAX_MS + self.error_ms + other.error_ms


class ClockMonitor:
    """Reads the clocks of the other nodes once a second, and updates `node.cluster_time`.

    A wall clock is *confirmed* if it agrees with those of a majority of the members, itself
    included. Cluster time is this node's wall clock if that is confirmed, and else a peer's that is.
    Without a confirmed clock, the last agreed time runs on: this node's, or else a peer's.
    """

    def __init__(self, node: Node, view: ClusterView, calls: NodeRpc) -> None:
        self._clock = node.runtime
        self._time = node.cluster_time
        self._alarms = node.alarms
        self._view = view
        self._calls = calls
        self._readings: dict[int, Reading] = {}  # by node number
        self._asked_ms: dict[int, int] = {}
        self._before_jump_ms = 0  # cluster time before its last jump forward, as an origin
        self._jump_ends_ms = 0
        self._skewed_since_ms: int | None = None
        self._restarted_ms: int | None = None
        self._calm: Reading | None = None  # this node's at the last comparison, if all was well
        calls.handlers[CLOCK] = self._handle_request
        self._time.await_agreement()

    def tick(self) -> None:
        """Poll the peers that are due, and check this node's wall clock again."""
        now_ms = self._clock.monotonic_ms()
        argv = [CLOCK, MONOTONIC]
        for number in self._view.reachable_peers():
            interval_ms = POLL_INTERVAL_MS if number in self._readings else RETRY_INTERVAL_MS
            if number not in self._asked_ms or now_ms - self._asked_ms[number] >= interval_ms:
                self._asked_ms[number] = now_ms
                self._calls.call([number], argv, partial(self._handle_replies, now_ms))
        if self._may_have_changed(now_ms):
            self._compare()

    def _may_have_changed(self, now_ms: int) -> bool:
        """Return False if all clocks agreed at the last replies, and this one has not jumped since."""
        last = self._calm
        if last is None or now_ms - last.taken_ms > POLL_INTERVAL_MS:
            return True
        return abs(self._clock.now_ms() - now_ms - last.wall_ms) > 1

    def restart(self, moved_ms: int) -> None:
        """Discard all readings, also those in flight, because all wall clocks have been moved."""
        self._readings.clear()
        self._before_jump_ms += moved_ms
        self._restarted_ms = self._clock.monotonic_ms()

    def _handle_request(self, _: int, argv: Argv, answered: Answered) -> None:
        cluster_ms = before_jump_ms = self._time.now_ms() if self._time.is_agreed else 0
        now_ms = self._clock.monotonic_ms()
        if now_ms < self._jump_ends_ms:
            before_jump_ms = now_ms + self._before_jump_ms
        times = [self._clock.now_ms(), cluster_ms, before_jump_ms]
        answered([*times, now_ms] if MONOTONIC in argv else times)

    def _handle_replies(self, asked_ms: int, replies: dict[int, Reply]) -> None:
        now_ms = self._clock.monotonic_ms()
        if now_ms - asked_ms > 2 * SKEW_MAX_MS:
            return  # too imprecise: it would agree with clocks that are skewed
        if self._restarted_ms is not None and asked_ms <= self._restarted_ms:
            return
        middle_ms = (asked_ms + now_ms) // 2
        for number, reply in replies.items():
            match reply:
                case [int(wall_ms), int(cluster_ms), int(before_jump_ms), *monotonic]:
                    if monotonic:
                        self._clock.peer_clocks.record(number, asked_ms, monotonic[0], now_ms)
                    self._readings[number] = Reading(
                        now_ms,
                        now_ms - middle_ms,
                        wall_ms - middle_ms,
                        cluster_ms - middle_ms if cluster_ms else None,
                        before_jump_ms - middle_ms if before_jump_ms else None,
                    )
        self._calm = None
        if len(self._readings) <= PROMPT_READINGS_MAX:
            self._compare()

    def _compare(self) -> None:
        view, time = self._view, self._time
        now_ms = self._clock.monotonic_ms()
        self._readings = {
            number: reading
            for number, reading in self._readings.items()
            if number in view.nodes and now_ms - reading.taken_ms <= READING_LIFETIME_MS
        }
        own = Reading(now_ms, 0, self._clock.now_ms() - now_ms)
        readings = {view.own_number: own, **self._readings}
        quorum = view.expected_nodes() // 2 + 1
        confirmed = _confirmed(list(readings.values()), quorum)
        best = min(confirmed, key=lambda reading: reading.error_ms, default=None)
        if best is not None:
            self._agree(best.wall_ms, best is own, now_ms)
        elif not time.is_agreed:
            known = [each.cluster_ms for each in readings.values() if each.cluster_ms is not None]
            if known:
                self._agree(min(known), False, now_ms)
        time.peer_origins_ms = [reading.wall_ms for reading in self._readings.values()]
        time.has_all_readings = len(readings) >= quorum and all(
            number in readings for number in view.reachable_peers()
        )
        time.recent_jump_ms = self._recent_jump_ms(now_ms)
        self._report(self._skew(readings, confirmed, best), now_ms)
        is_calm = len(confirmed) == len(view.nodes) and not time.recent_jump_ms
        self._calm = own if is_calm else None

    def _agree(self, origin_ms: int, is_own: bool, now_ms: int) -> None:
        old_ms = self._time.now_ms() - now_ms
        if self._time.is_agreed and origin_ms - old_ms > SLEW_MAX_MS:
            self._before_jump_ms, self._jump_ends_ms = old_ms, now_ms + JUMP_LIFETIME_MS
        self._time.agree(origin_ms, is_own)

    def _recent_jump_ms(self, now_ms: int) -> int:
        """Return how far cluster time has just jumped forward, here or as a peer knew it.

        A node that starts with a corrected clock may itself tip the majority. It must not mistake
        the correction for downtime before the leaders have logged it.
        """
        origins = [each.before_jump_ms for each in self._readings.values()]
        if now_ms < self._jump_ends_ms:
            origins.append(self._before_jump_ms)
        origin_ms = self._time.now_ms() - now_ms
        jump_ms = max([origin_ms - each for each in origins if each is not None], default=0)
        return jump_ms if jump_ms > SLEW_MAX_MS else 0

    def _skew(
        self, readings: dict[int, Reading], confirmed: list[Reading], best: Reading | None
    ) -> str:
        """Describe the clocks that disagree; empty if there are none."""
        own = readings[self._view.own_number]
        skewed = [
            f"the clock of {self._name(number)} is {_difference(reading, best or own)}"
            for number, reading in sorted(readings.items())
            if not reading.agrees_with(best or own) and reading not in confirmed
        ]
        if not skewed:
            return ""
        if best is None:
            return (
                f"no majority of the nodes agrees on the time: compared with this node, "
                f"{' and '.join(skewed)}; synchronize the clocks, for example with NTP"
            )
        return (
            f"{' and '.join(skewed)}, so deadlines follow the majority's time; "
            "synchronize the clocks, for example with NTP"
        )

    def _name(self, number: int) -> str:
        node = self._view.nodes[number]
        return "this node" if number == self._view.own_number else f"{node.host}:{node.port}"

    def _report(self, skew: str, now_ms: int) -> None:
        if not skew:
            self._skewed_since_ms = None
            self._alarms.clear(ALARM)
        elif self._skewed_since_ms is None:
            self._skewed_since_ms = now_ms
        elif now_ms - self._skewed_since_ms >= ALARM_DELAY_MS:
            self._alarms.set(ALARM, skew)


def _confirmed(readings: list[Reading], quorum: int) -> list[Reading]:
    """Return the readings that agree with `quorum` of them, without comparing all pairs."""
    earliest = sorted([each.wall_ms - each.error_ms - SKEW_MAX_MS for each in readings])
    latest = sorted([each.wall_ms + each.error_ms + SKEW_MAX_MS for each in readings])
    confirmed = []
    for each in readings:
        not_ahead = bisect_right(earliest, each.wall_ms + each.error_ms)
        behind = bisect_left(latest, each.wall_ms - each.error_ms)
        if not_ahead - behind >= quorum:
            confirmed.append(each)
    return confirmed


def _difference(reading: Reading, reference: Reading) -> str:
    """Describe a clock difference, such as "30.0 days ahead"."""
    seconds = (reading.wall_ms - reference.wall_ms) / 1000
    direction = "ahead" if seconds > 0 else "behind"
    for unit, size in ("days", 86_400), ("hours", 3_600), ("minutes", 60):
        if abs(seconds) >= 2 * size:
            return f"{abs(seconds) / size:.1f} {unit} {direction}"
    return f"{abs(seconds):.1f} s {direction}"
