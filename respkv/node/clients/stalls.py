"""Notices that the process has not run for a while, and marks the input that waited meanwhile."""

from typing import Final

from respkv.node.clients.session import Session
from respkv.node.runtime.node_runtime import NodeRuntime
from respkv.replica.delays import DELAYED_MS
from respkv.steps import Waits

ACCEPTING_TURNS: Final = 16  # enough to set up the connections of a full listen queue


class Stalls:
    """Maintains `Runtime.awake_ms`. A stall is a frozen process, or a very long turn."""

    def __init__(self, runtime: NodeRuntime, clients: dict[int, Session]) -> None:
        self.accept_wait_ms = 0  # how long a connection that is set up now may have waited
        self._runtime = runtime
        self._clients = clients
        self._recent_ms: list[int] = []

    def check(self, delays_input: bool) -> int:
        """Record that the process runs. Return the stall that has delayed input, if any."""
        runtime = self._runtime
        before_ms, runtime.awake_ms = runtime.awake_ms, runtime.monotonic_ms()
        stall_ms = runtime.awake_ms - before_ms
        if stall_ms < DELAYED_MS or not delays_input:
            return 0
        for client in self._clients.values():
            client.note_stall(stall_ms)
        runtime.run_waits(self._accepting(stall_ms))
        return stall_ms

    def _accepting(self, stall_ms: int) -> Waits:
        self._recent_ms.append(stall_ms)
        self.accept_wait_ms = max(self._recent_ms)
        for _ in range(ACCEPTING_TURNS):
            yield 0
        self._recent_ms.remove(stall_ms)
        self.accept_wait_ms = max(self._recent_ms, default=0)
