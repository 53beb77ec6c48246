"""`advance_time` inside an embedded node: moves its clocks, and tracks what has become due.

The monotonic clock never moves, so elections, leases and the measurement of lag notice nothing.
"""

import asyncio
import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final, cast

from respkv.data.commands.streams.idle_claims import claimable_keys
from respkv.embedded.time_shift import TimeShift
from respkv.replication.replica.core.base import internal_command
from respkv.replication.replica.core.blocked_call import BlockedClientCall
from respkv.replication.replica.replica import Replica
from respkv.server.daemon.life_cycle import LifeCycle
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.runtime.loop import Timer

CACHED_SECONDS: Final = 0.002  # the runtime reuses a reading of the wall clock for 1 ms
IN_FLIGHT_SECONDS: Final = 1.0  # without a quorum, commands in flight never finish
POLL_SECONDS: Final = 0.001

_real_time_ns = time.time_ns


class WallClock:
    """The wall clock of this process, which is the real one until it is first moved."""

    def __init__(self) -> None:
        self._offset_ns = 0

    def move(self, by_ns: int) -> None:
        """Move the clock forward or back."""
        if by_ns:
            self._offset_ns += by_ns
            time.time_ns = lambda: _real_time_ns() + self._offset_ns
            time.time = lambda: time.time_ns() / 1e9
            time.sleep(CACHED_SECONDS)


class NodeTime:
    """The time shift of one node. All methods run on its event loop."""

    def __init__(self, node: Node, wall: WallClock, shift: TimeShift) -> None:
        """`wall` has been moved by `shift` already, and the node has not begun to load."""
        self.wanted = self._shift = shift
        self._node = node
        self._wall = wall
        self._timeouts = _Timeouts(node)
        self._entries: dict[Replica, tuple[int, int]] = {}  # see `_has_settled`
        node.cluster_time.advance(*shift)

    async def finish_in_flight(self) -> None:
        """Wait for the commands that have arrived, so that their TTLs and timeouts have begun."""
        await asyncio.sleep(POLL_SECONDS)
        # After a timeout, as without a quorum, those commands see the new time.
        for seconds in self._node.drain(int(1000 * IN_FLIGHT_SECONDS)).waits():
            await asyncio.sleep(seconds)

    def apply(self) -> None:
        """Move all clocks to the `wanted` shift in one step, so that none seems to have jumped."""
        node, before, self._shift = self._node, self._shift, self.wanted
        if self._shift == before:
            return
        elapsed_ms = self._shift.elapsed_ms - before.elapsed_ms
        wall_ms = self._shift.wall_ms - before.wall_ms
        self._track_idle_times()
        self._wall.move(1_000_000 * wall_ms)
        node.cluster_time.advance(elapsed_ms, wall_ms)
        node.turn_time = node.runtime.now_ms() / 1000
        replicas = node.replicas()
        if (coordinator := cast(LifeCycle, node.process).coordinator) is not None:
            coordinator.clocks.restart(wall_ms)
            replicas = list(coordinator.partitions.groups.values())
        for replica in replicas:
            replica.log_clock.advance(elapsed_ms)
        self._entries.clear()
        self._timeouts.shorten(elapsed_ms)

    def _track_idle_times(self) -> None:
        """Start what the first OBJECT IDLETIME would start too late to see the advance."""
        self._node.track_idle_times()
        for replica in self._node.replicas():
            if replica.log_clock.is_set:
                replica.keyspace.begin_idle_times(replica.log_clock.now_ms())

    def settle(self) -> dict[str, Any]:
        """Work on what the last step has made due, and return the progress."""
        replicas = self._node.replicas()
        leaders = [each for each in replicas if each.serving]
        settled = [each.partition for each in leaders if self._has_settled(each)]
        stats = [each.keyspace.local.stats for each in leaders if each.partition not in settled]
        return {
            "settled": settled,
            "expired": sum(each.expired + each.expired_fields for each in stats),
            "applied": [(each.partition, each.applied_index) for each in replicas],
            "has_overdue_calls": self._timeouts.has_overdue(),
            "is_busy": any(each.refusals.busy for each in replicas),
        }

    def _has_settled(self, leader: Replica) -> bool:
        """Return whether an entry with the new time is applied, and all that was due is done.

        That entry keeps expired keys from returning in a process that has the real time.
        """
        if leader.refusals.all_writes:
            return True
        if leader.is_script_running() or not leader.log_clock.is_set:
            return False
        if leader not in self._entries:
            self._log_time(leader)
        time_ms, serial = self._entries[leader]
        if leader.proposals.done_serial < serial:
            return False
        if leader.keyspace.now_ms < time_ms:  # an election has dropped the entry
            self._log_time(leader)
            return False
        leader.sweep()
        leader.raft.broadcast_commit()
        leader.log_writer.touch(leader)
        return not _has_due(leader, time_ms)

    def _log_time(self, leader: Replica) -> None:
        leader.sweep()
        leader.log_internal(internal_command(b"RESPKV.SWEEP"), b"0")
        self._entries[leader] = leader.log_clock.now_ms(), leader.proposals.current.serial


def _has_due(leader: Replica, time_ms: int) -> bool:
    """Return whether the leader has yet to remove or to deliver something by this log time."""
    keyspace = leader.keyspace
    if keyspace.node.is_paused or keyspace.imports.is_open():
        return False
    if keyspace.blocked.claiming and any(claimable_keys(keyspace, time_ms)):
        return True
    if not leader.sweeps:
        return False
    window_ms = keyspace.next_deadline_ms()
    return (window_ms is not None and window_ms < time_ms) or any(
        each.expiring_hashes().earliest_ms < time_ms or each.deadlines.just_expired(time_ms, 1)
        for each in keyspace.databases.values()
        if each.size()
    )


class _Timeouts:
    """Gives each blocked call a second, earlier timer. The end of the call cancels its own one."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._loop = asyncio.get_running_loop()
        self._timers: list[Timer] = []
        self._overdue: list[tuple[Session, BlockedClientCall]] = []
        self._wait_ends: dict[Timer, float] = {}  # of WAIT and WAITAOF, by their own timers

    def shorten(self, by_ms: int) -> None:
        """Bring the timeouts of all blocked calls forward."""
        while self._timers:
            self._timers.pop().cancel()
        self._overdue.clear()
        self._shorten_calls(by_ms)
        self._shorten_waits(by_ms)

    def has_overdue(self) -> bool:
        """Return whether a call that has timed out still waits for its reply."""
        return any(not (call.is_over or client.closing) for client, call in self._overdue)

    def _shorten_calls(self, by_ms: int) -> None:
        now_ms = self._node.runtime.monotonic_ms()
        for client in list(self._node.clients.values()):
            call = client.blocked
            if isinstance(call, BlockedClientCall) and call.timeout_ms:
                call.deadline_ms = max(1, call.deadline_ms - by_ms)  # 0 would mean none
                if call.deadline_ms <= now_ms:
                    self._overdue.append((client, call))
                self._run_after((call.deadline_ms - now_ms) / 1000, call.time_out)

    def _shorten_waits(self, by_ms: int) -> None:
        ends, self._wait_ends = self._wait_ends, {}
        for client in list(self._node.clients.values()):
            if (timer := self._node.replication_waits.timer_of(client)) is not None:
                end = ends.get(timer, cast(asyncio.TimerHandle, timer).when()) - by_ms / 1000
                self._wait_ends[timer] = end
                self._run_after(end - self._loop.time(), partial(self._end_wait, client, timer))

    def _end_wait(self, client: Session, timer: Timer) -> None:
        if self._node.replication_waits.timer_of(client) is timer:
            self._node.replication_waits.end(client, b"TIMEOUT")

    def _run_after(self, seconds: float, call: Callable[[], None]) -> None:
        if seconds > 0:
            self._timers.append(self._loop.call_later(seconds, call))
        else:
            call()
