"""Limits how fast the number of connections grows.

In a retry storm the connected clients then stay few enough to be answered in time. The others wait
in the kernel's listen queue, where they cost nothing. Most of those have given up before they are
accepted, but their writes still run. So while writers wait and clients give up, the growth follows
the work that is done.
"""

from collections.abc import Callable
from typing import Final

from respkv.network.acceptor import AcceptLimit
from respkv.node.admission.queue import AdmissionQueue
from respkv.node.clients.stalls import Stalls
from respkv.replica.outages import STALL_MS
from respkv.replica.replica import Replica
from respkv.runtime.node_runtime import NodeRuntime
from respkv.system import system

GROWTH: Final = 4  # in each turn
COMMANDS_PER_CONNECTION: Final = 20  # that are admitted while writers wait
MS_PER_CONNECTION: Final = 100  # besides, so that an operator gets in while nothing advances
PACED_CONNECTIONS: Final = 16  # after the last client that gave up
VACANCIES_MAX: Final = 128


class ConnectionGrowth(AcceptLimit):
    """A client that leaves with all its replies makes room for another, beyond the growth."""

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
        self._vacancies = 0
        self._spent = 0  # of the connections that commands and time have earned
        self._paced = 0  # further connections that must be earned
        self._is_slow = False

    def note_left(self, fd: int, is_answered: bool) -> None:
        """Count a client that has closed. It has given up unless all its replies had arrived."""
        if is_answered and not system.unsent_bytes(fd, or_unacknowledged=True):
            self._vacancies = min(self._vacancies + 1, VACANCIES_MAX)
        else:
            self._paced = PACED_CONNECTIONS

    def allowed(self) -> int:
        self._runtime.notice_stall()
        now_ms = self._runtime.monotonic_ms()
        if self._stalls.queued_since_ms:  # only an empty queue separates old connections from new
            self._is_slow, growth = False, super().allowed()
        elif len(self._queue):
            earned = self._queue.admitted // COMMANDS_PER_CONNECTION + now_ms // MS_PER_CONNECTION
            self._spent = min(max(self._spent, earned - GROWTH), earned)
            self._is_slow, growth = True, earned - self._spent
        else:
            self._is_slow = self._has_slow_batch(now_ms)
            growth = 1 if self._is_slow else GROWTH
        return growth + self._vacancies

    def count(self, accepted: int) -> bool:
        paced = min(max(accepted - self._vacancies, 0), self._paced)
        self._spent += paced
        self._paced -= paced
        self._vacancies = max(self._vacancies - accepted, 0)
        return self._is_slow

    def _has_slow_batch(self, now_ms: int) -> bool:
        """Return whether writes wait for a busy leader, which does not lengthen a follower's turns.

        A longer wait may be an outage. A write must not spend that in the listen queue, undated.
        """
        for replica in self._replicas():
            sealed = replica.proposals.sealed
            if sealed and self._runtime.behind_ms < now_ms - sealed[0].began_ms < STALL_MS:
                return True
        return False
