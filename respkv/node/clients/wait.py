"""WAIT: a client's next commands wait until other nodes hold what it wrote, or for a time."""

from collections.abc import Callable

from respkv.commands.common.blocking import UNBLOCKED
from respkv.errors import Unblocked
from respkv.node.clients.session import Session
from respkv.node.runtime.loop import Loop, Timer
from respkv.wire.reply import Reply


class _Waiter:
    def __init__(self, wanted: int) -> None:
        self.wanted = wanted
        self.timer: Timer | None = None


class Waiting:
    """The clients in WAIT; they are looked at whenever peers may have reported more copies."""

    def __init__(
        self,
        loop: Loop,
        copies: Callable[[Session], tuple[int, bool]],
        answer: Callable[[Session, Reply], None],
    ) -> None:
        """`copies` tells how many other nodes hold what a client wrote, and if more may follow."""
        self._loop = loop
        self.copies = copies
        self._answer_now = answer
        self._waiters: dict[Session, _Waiter] = {}

    def __len__(self) -> int:
        return len(self._waiters)

    def end(self, client: Session, reason: bytes) -> bool:
        """CLIENT UNBLOCK, b"TIMEOUT" or b"ERROR"; return whether the client was in WAIT."""
        if client not in self._waiters:
            return False
        reply: Reply = self.copies(client)[0] if reason == b"TIMEOUT" else Unblocked(UNBLOCKED)
        self._answer(client, reply)
        return True

    def begin(self, client: Session, wanted: int, timeout_ms: int) -> None:
        """Answer once `wanted` copies are there or `timeout_ms` is over; 0: wait for ever.

        The time counts from when all before has been answered: in Redis WAIT runs only then, too.
        """
        client.park_when_answered(lambda: self._look_first(client, wanted, timeout_ms))

    def _look_first(self, client: Session, wanted: int, timeout_ms: int) -> None:
        if client.closing:
            return
        waiter = self._waiters[client] = _Waiter(wanted)
        if not self._look(client, waiter) and timeout_ms:
            waiter.timer = self._loop.call_later(
                timeout_ms / 1000, lambda: self._answer(client, self.copies(client)[0])
            )

    def look(self) -> None:
        """Answer the clients that have enough copies."""
        for client, waiter in list(self._waiters.items()):
            self._look(client, waiter)

    def forget(self, client: Session) -> None:
        """The client is gone."""
        waiter = self._waiters.pop(client, None)
        if waiter is not None and waiter.timer is not None:
            waiter.timer.cancel()

    def _look(self, client: Session, waiter: _Waiter) -> bool:
        count, may_grow = self.copies(client)
        is_over = count >= waiter.wanted or not may_grow
        if is_over:
            self._answer(client, count)
        return is_over

    def _answer(self, client: Session, reply: Reply) -> None:
        self.forget(client)
        self._answer_now(client, reply)
        self._loop.call_soon(client.go_on)
