"""WAIT and WAITAOF: block a client until enough nodes have its writes, or until a timeout."""

import time
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.errors import CommandError, Unblocked
from respkv.data.commands.arguments import INT64_MAX
from respkv.data.commands.common.blocking import UNBLOCKED, parse_timeout_ms
from respkv.data.wire.reply import Reply
from respkv.replication.consensus.election_timer import TICK_MS
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait
from respkv.server.runtime.loop import Loop, Timer

Progress = Callable[[], tuple[Reply, bool]]  # returns the reply so far, and whether it is final

ASK_SECONDS_MIN: Final = 0.001
_MAY_BE_LOST: Final = (
    b"UNBLOCKED earlier writes of this connection may have been lost in a failover"
)


def parse_wait_ms(raw: bytes) -> int:
    """Parse the milliseconds of a wait or a pause, whose end must fit in 64 bits."""
    wait_ms = parse_timeout_ms(raw)
    if wait_ms > INT64_MAX - time.time_ns() // 1_000_000:
        raise CommandError(b"ERR timeout is out of range")
    return wait_ms


class _WaitCall:
    def __init__(self, progress: Progress) -> None:
        self.progress = progress
        self.timer: Timer | None = None


class ReplicationWaits:
    """The clients blocked in WAIT. They are polled whenever peers may have acknowledged entries."""

    def __init__(
        self,
        loop: Loop,
        clients: dict[int, Session],
        written_indexes: Callable[[Session], dict[int, int]],
        count_acks: Callable[[Session], tuple[int, bool]],
        ask_leader: Callable[[], bool],
        answer: Callable[[Session, Reply], None],
    ) -> None:
        """`count_acks` returns how many peers have a client's writes, and whether more may.

        `ask_leader` requests those counts anew, and returns False if this node sees them itself.
        """
        self._ask_leader = ask_leader
        self._ask_timer: Timer | None = None
        self._ask_seconds = 0.0  # of that timer
        self._loop = loop
        self._clients = clients
        self._written_indexes = written_indexes
        self.count_acks = count_acks
        self._answer_now = answer
        self._calls: dict[Session, _WaitCall] = {}
        # The clients whose writes may be lost, each with its indexes when it got the error.
        self._doubted: dict[Session, dict[int, int]] = {}

    def __len__(self) -> int:
        return len(self._calls)

    def doubt_writes(self, partition: int, index: int) -> None:
        """Never confirm the writes after `index` so far: other entries may take their indexes."""
        for client in self._clients.values():
            written = self._written_indexes(client)
            if written.get(partition, 0) > index and self._doubted.get(client) != written:
                self._doubted[client] = {}
        if self._calls:
            self._loop.call_soon(self.poll)

    def report_doubt(self, client: Session) -> bool:
        """Return whether to tell the client that its writes may be lost.

        That ends with its first write after the error. So neither a later write nor a repeated
        WAIT hides a loss, and a pooled connection becomes usable again.
        """
        reported = self._doubted.pop(client, None)
        if reported is None:
            return False
        written = self._written_indexes(client)
        if reported and reported != written:
            return False
        self._doubted[client] = written
        return True

    def _checked(self, client: Session, progress: Progress) -> tuple[Reply, bool]:
        if self.report_doubt(client):
            return Unblocked(_MAY_BE_LOST), True
        return progress()

    def timer_of(self, client: Session) -> Timer | None:
        """Return the timer of a client that is blocked with a timeout."""
        call = self._calls.get(client)
        return None if call is None else call.timer

    def end(self, client: Session, reason: bytes) -> bool:
        """Unblock a client for b"TIMEOUT" or b"ERROR". Return whether it was blocked in WAIT."""
        call = self._calls.get(client)
        if call is None:
            return False
        reply: Reply = call.progress()[0] if reason == b"TIMEOUT" else Unblocked(UNBLOCKED)
        self._answer(client, reply)
        return True

    def begin(self, client: Session, wanted: int, timeout_ms: int) -> Wait:
        """Reply once `wanted` peers have acknowledged, or after `timeout_ms` (0: no timeout)."""
        wait = self.block(client, partial(self._acknowledged, client, wanted), timeout_ms)
        if wait.is_pending and self._ask_seconds != ASK_SECONDS_MIN:  # else a request follows soon
            self._ask(ASK_SECONDS_MIN)
        return wait

    def _ask(self, seconds: float) -> None:
        """Ask the leader now, and then at growing intervals until the ticks take over."""
        if self._ask_timer is not None:
            self._ask_timer.cancel()
        self._ask_timer, self._ask_seconds = None, 0.0
        if self._calls and self._ask_leader() and seconds < TICK_MS / 2000:
            self._ask_seconds = seconds
            self._ask_timer = self._loop.call_later(seconds, partial(self._ask, 1.5 * seconds))

    def _acknowledged(self, client: Session, wanted: int) -> tuple[Reply, bool]:
        count, may_grow = self.count_acks(client)
        return count, count >= wanted or not may_grow

    def block(self, client: Session, progress: Progress, timeout_ms: int) -> Wait:
        """Reply to a client once its progress is final, or after the timeout."""
        wait = client.inbox.begin_wait(reasons.REPLICATION)
        call = self._calls[client] = _WaitCall(partial(self._checked, client, progress))
        if not self._answer_if_done(client, call) and timeout_ms:
            call.timer = self._loop.call_later(
                timeout_ms / 1000, lambda: self._answer(client, call.progress()[0])
            )
        return wait

    def poll(self) -> None:
        """Answer the clients whose writes have enough acknowledgements."""
        for client, call in list(self._calls.items()):
            self._answer_if_done(client, call)

    def poll_client(self, client: Session) -> None:
        """Do what `poll` does, for one client."""
        if client in self._calls:
            self._answer_if_done(client, self._calls[client])

    def forget(self, client: Session) -> None:
        """Remove a client that has closed."""
        self._doubted.pop(client, None)
        self._remove_call(client)

    def _remove_call(self, client: Session) -> None:
        call = self._calls.pop(client, None)
        if call is not None and call.timer is not None:
            call.timer.cancel()

    def _answer_if_done(self, client: Session, call: _WaitCall) -> bool:
        reply, is_over = call.progress()
        if is_over:
            self._answer(client, reply)
        return is_over

    def _answer(self, client: Session, reply: Reply) -> None:
        self._remove_call(client)
        self._answer_now(client, reply)
        client.inbox.end_wait(reasons.REPLICATION)
