"""Limits how fast the number of connections grows.

In a retry storm the connected clients then stay few enough to be answered in time. The others wait
in the kernel's listen queue, where they cost nothing.
"""

from typing import Final

from respkv.network.acceptor import AcceptLimit
from respkv.node.admission.queue import AdmissionQueue
from respkv.node.clients.stalls import Stalls
from respkv.runtime.node_runtime import NodeRuntime
from respkv.system import system

# For each turn. While the node is behind, the acceptor also pauses after so many.
GROWTH: Final = 4
GROWTH_WHILE_WRITERS_WAIT: Final = 2
VACANCIES_MAX: Final = 128


class ConnectionGrowth(AcceptLimit):
    """A client that leaves with all its replies makes room for another, beyond the growth."""

    def __init__(self, runtime: NodeRuntime, queue: AdmissionQueue, stalls: Stalls) -> None:
        self._runtime = runtime
        self._queue = queue
        self._stalls = stalls
        self._vacancies = 0

    def note_left(self, fd: int) -> None:
        """Count a client that has closed with all its requests answered, if the replies had arrived."""
        if not system.unsent_bytes(fd, or_unacknowledged=True):
            self._vacancies = min(self._vacancies + 1, VACANCIES_MAX)

    def allowed(self) -> int:
        self._runtime.notice_stall()
        if self._stalls.queued_since_ms:  # only an empty queue separates old connections from new
            return super().allowed()
        return (GROWTH_WHILE_WRITERS_WAIT if len(self._queue) else GROWTH) + self._vacancies

    def count(self, accepted: int) -> bool:
        self._vacancies = max(self._vacancies - accepted, 0)
        return self._queue.is_active and not self._stalls.queued_since_ms
