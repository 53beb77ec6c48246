"""CLIENT UNBLOCK: cancels another client's blocking command, and reports whether that worked."""

from collections.abc import Callable
from typing import Final

from respkv.commands.table import BLOCKING, lookup
from respkv.node.clients.session import Session
from respkv.node.frontend.connection import Connection
from respkv.replica.client import BlockedCallHandle

POLL_SECONDS: Final = 0.001


class UnblockRequest:
    """One CLIENT UNBLOCK in progress.

    The outcome is not known at once. The target's blocking command may still be on its way to the
    log, and so may the cancellation. In between, the target may still be served.
    """

    def __init__(self, caller: Connection, client: Session, reason: bytes) -> None:
        self._caller = caller
        self._client = client
        self._reason = reason
        self._ended: BlockedCallHandle | None = None
        # A new list per wait, so it identifies this wait.
        self._queued_requests = client.requests_waiting()

    def outcome(self) -> int | None:
        """Return 1 if this request unblocked the client, 0 if not, and None while unknown."""
        client, node = self._client, self._caller.node
        if client.closing:
            return 0
        if self._ended is None:
            if client.blocked is None or client.requests_waiting() is not self._queued_requests:
                if node.replication_waits.end(client, self._reason):
                    return 1
                return None if self._may_yet_block() else 0
            if client.blocked.is_over:
                return 0
            self._ended = client.blocked
            self._ended.end(self._reason)
        if not self._ended.is_over:
            return None
        return int(not self._ended.was_served)

    def answer_later(self) -> None:
        """Suspend the caller until the outcome is known, then reply."""
        self._caller.wait()
        self.poll(self._answer)

    def poll(self, done: Callable[[int], None]) -> None:
        """Poll until the outcome is known, and pass it to `done`."""
        outcome = self.outcome()
        if outcome is None:
            self._caller.node.call_later(POLL_SECONDS, lambda: self.poll(done))
        else:
            done(outcome)

    def _answer(self, outcome: int) -> None:
        if not self._caller.closing:
            self._caller.node.router.answer(self._caller, outcome)
            self._caller.resume()

    def _may_yet_block(self) -> bool:
        """Return whether the client's last command is in flight and may yet block."""
        client = self._client
        if self._queued_requests is None or client.requests_waiting() is not self._queued_requests:
            return False
        command = lookup(client.last_command.encode())
        may_wait = command is not None and (command.flags & BLOCKING or command.name == b"WAIT")
        return bool(may_wait) and not self._caller.node.pause.holds(client)
