"""Limits how fast the number of connections grows.

In a retry storm the connected clients then stay few enough to be answered in time. The others wait
in the kernel's listen queue, where they cost nothing. Most of those have given up before they are
accepted, but their writes still run. So while writers wait, the growth follows the work that is
done.
"""

from collections.abc import Callable
from typing import Final

from respkv.network.acceptor import AcceptLimit
from respkv.node.admission.queue import AdmissionQueue
from respkv.node.clients.session import Session
from respkv.node.clients.stalls import Stalls
from respkv.replica.outages import STALL_MS
from respkv.replica.replica import Replica
from respkv.runtime.node_runtime import NodeRuntime
from respkv.system import system

GROWTH: Final = 4  # in each turn
TURN_MS: Final = 10  # a longer turn counts as several, unless writes took the time
COMMANDS_PER_CONNECTION: Final = 20  # that are admitted while writers wait
MS_PER_CONNECTION: Final = 100  # besides, so that an operator gets in while nothing advances
PACED_CONNECTIONS: Final = 16  # after the last client that gave up
SAVED_MAX: Final = 128  # of the vacancies, and of the earned connections


class ConnectionGrowth(AcceptLimit):
    """A client that leaves makes room for another, beyond the growth, unless it gave up a write."""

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
        self._other_ms = 0  # the time not spent on writes, up to the last `allowed`

    def note_left(self, client: Session, had_left: bool) -> None:
        """Count a client that has closed; `had_left` if it did so before it was accepted.

        A client that never wrote always makes room. Otherwise the readers that time out during a
        stall would fill the listen queue, and keep all later ones there until those time out too.
        """
        has_written = client.activity.has_sought_admission or client.batch_serial != 0
        if not has_written or (not had_left and _is_served(client)):
            self._vacancies = min(self._vacancies + 1, SAVED_MAX)
        elif not had_left:
            self._paced = PACED_CONNECTIONS

    def allowed(self) -> int:
        self._runtime.notice_stall()
        now_ms = self._runtime.monotonic_ms()
        other_ms = now_ms - self._runtime.clients_work_ms
        earned = self._queue.admitted // COMMANDS_PER_CONNECTION + now_ms // MS_PER_CONNECTION
        if self._stalls.queued_since_ms:  # only an empty queue separates old connections from new
            self._is_slow, growth = False, super().allowed()
        elif len(self._queue):
            self._spent = min(max(self._spent, earned - SAVED_MAX), earned)
            self._is_slow, growth = True, max(earned - self._spent, 0 if self._paced else GROWTH)
        else:
            self._spent = earned  # savings would all be accepted at once when writers begin to wait
            self._is_slow = self._has_slow_batch(now_ms)
            growth = 1 if self._is_slow else GROWTH
            if not (self._is_slow or self._queue.is_active):  # reads may make the turns long
                turns = (other_ms - self._other_ms) // TURN_MS
                growth = min(GROWTH * max(turns, 1), SAVED_MAX)
        self._other_ms = other_ms
        return growth + self._vacancies

    def count(self, accepted: int) -> bool:
        growth = max(accepted - self._vacancies, 0)
        self._spent += growth
        self._paced = max(self._paced - growth, 0)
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


def _is_served(client: Session) -> bool:
    """Return whether all replies have reached a client, or it is an idle worker, as in BRPOP."""
    if client.blocked is not None:
        return True
    return (
        client.is_answered
        and not client.inbox.has_requests
        and not system.unsent_bytes(client.socket.fd(), or_unacknowledged=True)
    )
