"""WAIT: blocks a client until enough replicas have acknowledged its writes, or until a timeout."""

from collections.abc import Callable

from respkv.commands.common.blocking import UNBLOCKED
from respkv.errors import Unblocked
from respkv.node.clients.session import Session
from respkv.node.runtime.loop import Loop, Timer
from respkv.wire.reply import Reply


class _WaitCall:
    def __init__(self, wanted: int) -> None:
        self.wanted = wanted
        self.timer: Timer | None = None


class ReplicationWaits:
    """The clients blocked in WAIT. They are polled whenever peers may have acknowledged entries."""

    def __init__(
        self,
        loop: Loop,
        count_acks: Callable[[Session], tuple[int, bool]],
        answer: Callable[[Session, Reply], None],
    ) -> None:
        """`count_acks` returns how many peers have a client's writes, and whether more may."""
        self._loop = loop
        self.count_acks = count_acks
        self._answer_now = answer
        self._calls: dict[Session, _WaitCall] = {}

    def __len__(self) -> int:
        return len(self._calls)

    def end(self, client: Session, reason: bytes) -> bool:
        """Unblock a client for b"TIMEOUT" or b"ERROR". Return whether it was blocked in WAIT."""
        if client not in self._calls:
            return False
        reply: Reply = self.count_acks(client)[0] if reason == b"TIMEOUT" else Unblocked(UNBLOCKED)
        self._answer(client, reply)
        return True

    def begin(self, client: Session, wanted: int, timeout_ms: int) -> None:
        """Reply once `wanted` peers have acknowledged, or after `timeout_ms` (0: no timeout).

        The timeout starts once all earlier commands are answered, which is when Redis runs WAIT.
        """
        client.block_when_answered(lambda: self._block(client, wanted, timeout_ms))

    def _block(self, client: Session, wanted: int, timeout_ms: int) -> None:
        if client.closing:
            return
        call = self._calls[client] = _WaitCall(wanted)
        if not self._answer_if_done(client, call) and timeout_ms:
            call.timer = self._loop.call_later(
                timeout_ms / 1000, lambda: self._answer(client, self.count_acks(client)[0])
            )

    def poll(self) -> None:
        """Answer the clients whose writes have enough acknowledgements."""
        for client, call in list(self._calls.items()):
            self._answer_if_done(client, call)

    def forget(self, client: Session) -> None:
        """Remove a client from WAIT, and cancel its timer."""
        call = self._calls.pop(client, None)
        if call is not None and call.timer is not None:
            call.timer.cancel()

    def _answer_if_done(self, client: Session, call: _WaitCall) -> bool:
        count, may_grow = self.count_acks(client)
        is_over = count >= call.wanted or not may_grow
        if is_over:
            self._answer(client, count)
        return is_over

    def _answer(self, client: Session, reply: Reply) -> None:
        self.forget(client)
        self._answer_now(client, reply)
        self._loop.call_soon(client.resume)
