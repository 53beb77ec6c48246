"""Log time: the clock by which a leader timestamps its entries and decides expiry.

Log time measures elapsed time. It never goes back, and it does not follow a jump of a wall clock:
an expired key stays expired, and other keys keep their remaining TTL. The replicated *clock offset*
converts log time to Unix time. When cluster time jumps, the leader logs a new offset.
"""

import logging
from typing import Final

from respkv.base.clock import Clock
from respkv.base.groups import group_name
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.log.apply_marks import LOG_TIME_ORIGIN, no_marks
from respkv.data.wire.run import encode_command
from respkv.replication.consensus.raft import LEADER, Raft
from respkv.replication.replica.cluster_time import SKEW_MAX_MS, ClusterTime

logger = logging.getLogger("respkv")

# A smaller difference from cluster time is slewed away, and a larger one becomes a new offset. Two
# leaders whose clocks both agree with a third node's may differ by this much.
SLEW_MAX_MS: Final = 2 * SKEW_MAX_MS
AGREEMENT_WAIT_MS: Final = 2_000  # how long a new leader holds writes for peers' clock readings


class LogClock:
    """One replica's clock for log time.

    The clock is *set* once per process, from the wall clocks, which accounts for downtime. From
    then on it advances by the monotonic clock, on followers too, so that a new leader needs no wall
    clock. It runs at 9/10 or 11/10 speed to slew away a small difference from cluster time.
    """

    def __init__(self, clock: Clock, partition: int, raft: Raft) -> None:
        self.cluster_time = ClusterTime(clock)
        self.marks = no_marks()
        self.is_set = False
        self._clock = clock
        self._partition = partition
        self._raft = raft
        self._monotonic_ms = 0
        self._tenths_ms = 0
        self._latest_ms = 0  # that `now_ms` has returned
        self._cluster_ms = 0  # cluster time without the offset, as `now_ms` last read it
        self._offset_ms = 0
        self._offset_index = 0  # of the last offset that this leader has proposed
        self._inherited_index = 0  # of the last entry before this leader's term
        self._leads_since_ms = 0

    def is_usable(self) -> bool:
        """Return whether a reply may depend on `now_ms`: an estimate can be wrong by days."""
        return self.is_set

    def now_ms(self) -> int:
        """Return log time in milliseconds; before the clock `is_set`, an estimate."""
        if not self.is_set:
            return max(self._estimate_ms(), self._raft.log_time_ms)
        monotonic_ms = self._clock.fast_monotonic_ms()
        cluster_ms = self._cluster_ms = self.cluster_time.now_ms() - self._offset_ms
        elapsed_ms = monotonic_ms - self._monotonic_ms
        if elapsed_ms > 0:
            self._monotonic_ms = monotonic_ms
            tenths_ms = self._tenths_ms + 10 * elapsed_ms
            behind_ms = cluster_ms - tenths_ms // 10
            behind_tenths = 10 * behind_ms - tenths_ms % 10
            if abs(behind_tenths) <= 10 * SLEW_MAX_MS:
                tenths_ms += max(-elapsed_ms, min(elapsed_ms, behind_tenths))
            if tenths_ms // 10 != self._tenths_ms // 10 + elapsed_ms:
                self._persist_origin(tenths_ms // 10)
            self._tenths_ms = tenths_ms
        now_ms = self._tenths_ms // 10
        # The milliseconds of the two clocks begin at different instants. Clients compare TIME with
        # stream IDs and deadlines, so those of the wall clock count.
        if -1 <= cluster_ms - now_ms <= 1:
            now_ms = cluster_ms
        self._latest_ms = max(self._latest_ms, now_ms)
        return self._latest_ms

    def live_ms(self) -> int:
        """Like `now_ms`, but 0 before the clock `is_set`."""
        return self.now_ms() if self.is_set else 0

    def now_us(self) -> int:
        """Like `live_ms`, in microseconds."""
        if not self.is_set:
            return 0
        return self.cluster_time.to_us(self.now_ms() + self._offset_ms) - 1000 * self._offset_ms

    def follow(self, keyspace: Keyspace, is_current: bool) -> None:
        """Advance a follower's clock, once a tick. `is_current`: the leader's log is applied."""
        self._offset_ms = keyspace.clock_offset_ms
        if self.is_set:
            self._set(self.now_ms())
        elif is_current and self.cluster_time.is_agreed:
            estimate_ms = self._estimate_ms()
            if estimate_ms >= self._raft.log_time_ms - SLEW_MAX_MS:  # else an offset is due
                self._set(estimate_ms)

    def continue_from(self, parent: LogClock) -> None:
        """Set the clock of a split's child by its parent's."""
        if not self._raft.term:  # otherwise it has had a time of its own
            self._offset_ms = parent._offset_ms
            self._set(parent.now_ms())

    def advance(self, elapsed_ms: int) -> None:
        """Skip the time that `ClusterTime.advance` has just skipped."""
        self._tenths_ms += 10 * elapsed_ms

    def begin_term(self) -> None:
        """Prepare the clock for a term in which this replica leads."""
        self._offset_index = 0
        self._inherited_index = self._raft.last_index - 1
        self._leads_since_ms = self._clock.monotonic_ms()
        if self.is_set:
            self._set(self.now_ms())

    def lead(self, keyspace: Keyspace, applied_index: int) -> bool:
        """Return whether this leader may timestamp entries; call before each, and once a tick.

        Proposes a new offset if cluster time has jumped, so that the next entry already uses it.
        """
        raft = self._raft
        if applied_index >= self._offset_index:
            self._offset_ms = keyspace.clock_offset_ms
        if not self.is_set:
            # An entry that is not applied yet may change the offset.
            if applied_index < self._inherited_index or self._awaits_clocks():
                return False
            self._set(self._estimate_ms())
        now_ms = self.now_ms()
        jump_ms = self._cluster_ms - now_ms
        if (
            abs(jump_ms) > SLEW_MAX_MS
            and self.cluster_time.is_agreed
            and raft.role == LEADER
            and not raft.is_transferring
        ):
            self._offset_ms += jump_ms
            command = encode_command([b"RESPKV.CLOCK", b"%d" % self._offset_ms])
            self._offset_index = raft.propose(now_ms, command).index
            logger.warning(
                "%s: the time has changed by %+.1f s; keys keep their remaining time, "
                "and new deadlines follow the new time",
                group_name(self._partition),
                jump_ms / 1000,
            )
        return True

    def _awaits_clocks(self) -> bool:
        time = self.cluster_time
        if time.is_agreed or time.has_all_readings:
            return False
        if not time.peer_origins_ms and len(self._raft.voters) > 1:
            return True  # nothing could commit, and this node's clock alone must not decide
        return self._clock.monotonic_ms() - self._leads_since_ms < AGREEMENT_WAIT_MS

    def _estimate_ms(self) -> int:
        """Estimate log time from the wall clocks, unless they jumped since the previous process.

        Only the monotonic clock distinguishes such a jump from downtime, and only until a reboot.
        """
        last_ms = self._raft.log_time_ms
        by_wall_ms = self.cluster_time.estimate_ms(last_ms + self._offset_ms) - self._offset_ms
        origin_ms: int = self.marks[LOG_TIME_ORIGIN]
        by_monotonic_ms = origin_ms + self._clock.monotonic_ms() + self.cluster_time.skipped_ms
        if not origin_ms or by_monotonic_ms < last_ms - SLEW_MAX_MS:
            return by_wall_ms
        if by_wall_ms < last_ms or by_wall_ms > by_monotonic_ms + SLEW_MAX_MS:
            return by_monotonic_ms
        return by_wall_ms

    def _set(self, now_ms: int) -> None:
        """Set the clock to `now_ms`, or to the last entry's time if that is later."""
        now_ms = max(now_ms, self._raft.log_time_ms)
        if not self.is_set or now_ms != self._tenths_ms // 10:
            self._tenths_ms = 10 * now_ms
            self._monotonic_ms = self._clock.monotonic_ms()
        self.is_set, self._latest_ms = True, now_ms
        self._persist_origin(now_ms)

    def _persist_origin(self, now_ms: int) -> None:
        """Store the clock's origin in the apply marks, for the next process to measure downtime."""
        origin_ms = now_ms - self._monotonic_ms - self.cluster_time.skipped_ms
        self.marks[LOG_TIME_ORIGIN] = max(0, origin_ms)
