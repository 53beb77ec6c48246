"""Accepts connections in groups, which shrink during a costly influx and when clients give up.

In a retry storm the connected clients then stay few enough to be answered in time. The listen queue
holds only one group, so the kernel turns the other clients away before they have sent anything, and
those that get in are still waiting. `budget/DESIGN.md` has the reasons.
"""

import socket
from collections.abc import Callable
from typing import Final

from respkv.base.system import system
from respkv.data.keyspace.command_stats import CommandStats
from respkv.replication.replica.outages import STALL_MS
from respkv.replication.replica.replica import Replica
from respkv.server.network.acceptor import AcceptLimit, AcceptQuota
from respkv.server.node.admission.influx import SLOW_MS, Influx
from respkv.server.node.admission.queue import AdmissionQueue
from respkv.server.node.clients.session import Session
from respkv.server.node.clients.stalls import Stalls
from respkv.server.runtime.node_runtime import NodeRuntime

GROUP_MAX: Final = 128
GROWTH_DIVISOR: Final = 16  # faster growth overshoots, since clients give up several groups later
GIVE_UP_PLACES: Final = 0.5  # the clients of a group time out together, which must not empty it
PERIOD_MS_MAX: Final = 1_000  # so that an operator gets in while nothing advances

# During a costly influx, a group has a few places, and more for the writes since the last one.
INFLUX_PLACES_MIN: Final = 2
WRITES_PER_PLACE: Final = 6  # so new clients time out long before the connected ones
WRITES_PER_ACCEPT: Final = 3  # so clients that have given up get a quarter of the time


class ConnectionGroups(AcceptLimit):
    """Two groups are as far apart as a write takes to be answered."""

    def __init__(
        self,
        runtime: NodeRuntime,
        queue: AdmissionQueue,
        stalls: Stalls,
        replicas: Callable[[], list[Replica]],
        stats: CommandStats,
        clients: dict[int, Session],
    ) -> None:
        super().__init__()
        self._runtime = runtime
        self._queue = queue
        self._stalls = stalls
        self._replicas = replicas
        self._influx = Influx(runtime, stats, clients, self.listeners)
        self._group = AcceptQuota(GROUP_MAX)
        self._size = float(GROUP_MAX)  # of the current group, lowered by those who gave up since
        self._began_ms = self._admitted = 0  # at the start of that group
        self._asked_ms = 0
        self._taken = self._given_up = 0  # places and clients of the current group

    def current_group(self) -> AcceptQuota:
        """Begin the next group if it is due."""
        self._runtime.notice_stall()
        # After a stall, only an empty listen queue separates old connections from new ones.
        if self._stalls.queued_since_ms:
            return super().current_group()
        now_ms, wait_ms = self._runtime.monotonic_ms(), self._wait_ms()
        if now_ms - self._asked_ms > PERIOD_MS_MAX:  # nobody has tried to connect
            self._size = float(GROUP_MAX)
        self._influx.note_attempt(now_ms - self._asked_ms, wait_ms)
        self._asked_ms = now_ms
        is_paced = wait_ms >= SLOW_MS or self._influx.is_costly or self._next_size() < GROUP_MAX
        period_ms = min(max(wait_ms, SLOW_MS), PERIOD_MS_MAX) if is_paced else 0
        if now_ms - self._began_ms >= period_ms:
            self._size = self._next_size()
            self._began_ms, self._admitted = now_ms, self._queue.admitted
            self._influx.review(now_ms, wait_ms, self._size < GROUP_MAX)
            self._group, self._taken, self._given_up = self._next_group(), 0, 0
        return self._group

    def takes_place(self, connected: socket.socket) -> bool:
        """A client that gave up in the listen queue takes none, so those behind it are fresh."""
        if self._count_if_given_up(system.waited_before_close(connected)):
            return False
        self._taken += 1
        if self._taken == GROUP_MAX:
            self._influx.is_burst = True
        return True

    def queue_length(self) -> int | None:
        """Return the size of a group while groups are small."""
        return int(self._size) if self._next_size() < GROUP_MAX else None

    def note_left(self, client: Session) -> None:
        """Count a client that has closed. It has given up if it had waited for a reply in vain."""
        link = client.socket
        if client.blocked is not None or link.is_unix:
            return
        is_answered = client.is_answered and not client.inbox.has_requests
        if not is_answered or system.unsent_bytes(link.fd(), or_unacknowledged=True):
            # The last bytes of TLS may be those that close it.
            is_untimed = link.is_lost or link.is_tls
            if self._count_if_given_up(None if is_untimed else link.waited_before_close()):
                return
        self._influx.departures += 1

    def _count_if_given_up(self, has_waited: bool | None) -> bool:
        """If TCP cannot tell, a client is taken to have waited as long as a write now does."""
        if has_waited is None:
            has_waited = self._wait_ms() >= SLOW_MS
        if has_waited:
            self._given_up += 1
            is_storm = self._given_up >= self._group.size  # fewer may just be impatient
            if is_storm and self._influx.is_costly and not self._influx.spare:
                self._size = min(self._size, float(self._group.size))
            self._size = max(self._size - GIVE_UP_PLACES, 0.0)
        return has_waited

    def _next_group(self) -> AcceptQuota:
        if not self._influx.is_costly:
            return AcceptQuota(int(self._size))
        writes, free = self._influx.writes, INFLUX_PLACES_MIN + self._influx.spare
        places = min(free + writes // WRITES_PER_PLACE, int(self._size))
        return AcceptQuota(places, free + writes // WRITES_PER_ACCEPT)

    def _next_size(self) -> float:
        earned = (self._queue.admitted - self._admitted) // GROUP_MAX  # as by a bulk load
        return min(self._size + self._size / GROWTH_DIVISOR + 1 + earned, float(GROUP_MAX))

    def _wait_ms(self) -> float:
        """Return how long a write now waits: for admission, and then for its batch.

        A very old batch may mean an outage. A write must not spend that in the listen queue, undated.
        """
        oldest_ms = 0.0
        for replica in self._replicas():
            for batch in replica.proposals.sealed:
                if batch.since:  # otherwise it is a follower's
                    age_seconds = replica.keyspace.node.command_stats.clock() - batch.since
                    oldest_ms = max(oldest_ms, 1000 * age_seconds)
                    break
        return self._queue.longest_wait_ms() + (oldest_ms if oldest_ms < STALL_MS else 0)
