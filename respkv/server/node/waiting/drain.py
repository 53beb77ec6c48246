"""The one test that earlier commands are done, for pauses, saves, stops, splits and ACL changes.

A command is in an inbox, where a pause still holds it, or in flight. So a drain has only to await
what is in flight at its start, in the order in which one stage feeds the next: the commands that
write in several steps, the reads in rounds, and the batches. Later commands do not prolong it.

A drain that has timed out never becomes DONE, and its user must handle that.
"""

from collections.abc import Callable
from typing import Final

from respkv.base.steps import Waits
from respkv.replication.replica.replica import Replica
from respkv.server.node.waiting.inbox import Wait
from respkv.server.runtime.node_runtime import NodeRuntime

PENDING: Final = 0
DONE: Final = 1
TIMED_OUT: Final = 2

POLL_SECONDS: Final = 0.001


class Drain:
    """Awaits what some replicas have in flight, and these waits of long writes."""

    def __init__(
        self, runtime: NodeRuntime, replicas: list[Replica], writes: list[Wait], timeout_ms: int
    ) -> None:
        self.state = PENDING
        self._runtime = runtime
        self._deadline_ms = runtime.monotonic_ms() + timeout_ms
        self._replicas = replicas
        self._writes = writes
        self._reads = [read for each in replicas for read in each.read_queue.items()]
        self._serials: list[int] | None = None  # of the last batches, once the reads have left

    def poll(self) -> int:
        """Update and return the state. No entry may be being applied."""
        if self.state == PENDING:
            if self._is_done():
                self.state = DONE
            elif self._runtime.monotonic_ms() >= self._deadline_ms:
                self.state = TIMED_OUT
        return self.state

    def waits(self) -> Waits:
        """Wait until the drain is no longer PENDING."""
        while self.poll() == PENDING:
            yield POLL_SECONDS

    def then(self, call: Callable[[bool], None]) -> None:
        """Pass `call` whether the drain is DONE, as soon as it is no longer PENDING."""
        self._runtime.run_waits(self._calling(call))

    def _calling(self, call: Callable[[bool], None]) -> Waits:
        yield from self.waits()
        call(self.state == DONE)

    def _is_done(self) -> bool:
        self._writes = [wait for wait in self._writes if wait.is_pending]
        while self._reads and not self._reads[-1].awaits_round:
            self._reads.pop()
        if self._writes or self._reads:
            return False
        if self._serials is None:
            self._serials = [each.close_batches() for each in self._replicas]
        return all(map(_has_answered, self._replicas, self._serials))


def _has_answered(replica: Replica, serial: int) -> bool:
    proposals = replica.proposals
    is_done = proposals.done_serial >= max(serial, proposals.postponed_serial)
    return is_done or not serial or replica.is_settled or replica.is_dropped
