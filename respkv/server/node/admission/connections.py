"""Accepts connections in groups, which shrink when clients give up.

In a retry storm the connected clients then stay few enough to be answered in time. The listen queue
holds only one group, so the kernel turns the other clients away before they have sent anything, and
those that get in are still waiting. `budget/DESIGN.md` has the reasons.
"""

import socket
from collections.abc import Callable
from typing import Final

from respkv.base.system import system
from respkv.replication.replica.outages import STALL_MS
from respkv.replication.replica.replica import Replica
from respkv.server.network.acceptor import AcceptLimit, AcceptQuota
from respkv.server.node.admission.queue import AdmissionQueue
from respkv.server.node.clients.session import Session
from respkv.server.node.clients.stalls import Stalls
from respkv.server.runtime.node_runtime import NodeRuntime

GROUP_MAX: Final = 128
GROWTH_DIVISOR: Final = 16  # faster growth overshoots, since clients give up several groups later
GIVE_UP_PLACES: Final = 0.5  # the clients of a group time out together, which must not empty it
PERIOD_MS_MIN: Final = 10  # a node that answers writes sooner is not slow
PERIOD_MS_MAX: Final = 1_000  # so that an operator gets in while nothing advances


class ConnectionGroups(AcceptLimit):
    """Two groups are as far apart as a write takes to be answered."""

    def __init__(
        self,
        runtime: NodeRuntime,
        queue: AdmissionQueue,
        stalls: Stalls,
        replicas: Callable[[], list[Replica]],
    ) -> None:
        self._runtime = runtime
        self._queue = queue
        self._stalls = stalls
        self._replicas = replicas
        self._group = AcceptQuota(GROUP_MAX)
        self._size = float(GROUP_MAX)  # of the current group, lowered by those who gave up since
        self._began_ms = self._admitted = 0  # at the start of that group
        self._asked_ms = 0

    def current_group(self) -> AcceptQuota:
        """Begin the next group if it is due."""
        self._runtime.notice_stall()
        # After a stall, only an empty listen queue separates old connections from new ones.
        if self._stalls.queued_since_ms:
            return super().current_group()
        now_ms, wait_ms = self._runtime.monotonic_ms(), self._wait_ms()
        if now_ms - self._asked_ms > PERIOD_MS_MAX:  # nobody has tried to connect
            self._size = float(GROUP_MAX)
        self._asked_ms = now_ms
        is_paced = wait_ms >= PERIOD_MS_MIN or self._next_size() < GROUP_MAX
        period_ms = min(max(wait_ms, PERIOD_MS_MIN), PERIOD_MS_MAX) if is_paced else 0
        if now_ms - self._began_ms >= period_ms:
            self._size = self._next_size()
            self._began_ms, self._admitted = now_ms, self._queue.admitted
            self._group = AcceptQuota(int(self._size))
        return self._group

    def takes_place(self, connected: socket.socket) -> bool:
        """A client that gave up in the listen queue takes none, so those behind it are fresh."""
        return not self._count_if_given_up(system.waited_before_close(connected))

    def queue_length(self) -> int | None:
        """Return the size of a group while groups are small."""
        return int(self._size) if self._next_size() < GROUP_MAX else None

    def note_left(self, client: Session) -> None:
        """Count a client that has closed, if it had waited for a reply in vain."""
        link = client.socket
        if client.blocked is not None or link.is_unix:
            return
        is_answered = client.is_answered and not client.inbox.has_requests
        if not is_answered or system.unsent_bytes(link.fd(), or_unacknowledged=True):
            # The last bytes of TLS may be those that close it.
            is_untimed = link.is_lost or link.is_tls
            self._count_if_given_up(None if is_untimed else link.waited_before_close())

    def _count_if_given_up(self, has_waited: bool | None) -> bool:
        """If TCP cannot tell, a client is taken to have waited as long as a write now does."""
        if has_waited is None:
            has_waited = self._wait_ms() >= PERIOD_MS_MIN
        self._size = max(self._size - has_waited * GIVE_UP_PLACES, 0.0)
        return has_waited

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
