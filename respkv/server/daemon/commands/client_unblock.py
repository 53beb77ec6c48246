"""CLIENT UNBLOCK: cancels another client's blocking command, and reports whether that worked."""

from collections.abc import Callable
from typing import Final

from respkv.replication.replica.client import BlockedCallHandle
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting import reasons

POLL_SECONDS: Final = 0.001


class UnblockRequest:
    """One CLIENT UNBLOCK in progress.

    The outcome is not known at once. The target's blocking command may still be on its way to the
    log, and so may the cancellation. In between, the target may still be served.
    """

    def __init__(self, caller: ClientSession, client: Session, reason: bytes) -> None:
        self._caller = caller
        self._client = client
        self._reason = reason
        self._ended: BlockedCallHandle | None = None
        self._wait = client.inbox.pending(reasons.BLOCKED)

    def outcome(self) -> int | None:
        """Return 1 if this request unblocked the client, 0 if not, and None while unknown."""
        client, node = self._client, self._caller.node
        if client.closing:
            return 0
        if self._ended is None:
            if self._wait is None:
                return int(node.replication_waits.end(client, self._reason))
            if not self._wait.is_pending:
                return 0
            if client.blocked is None:
                return None  # its command is in flight, and may yet block
            if client.blocked.is_over:
                return 0
            self._ended = client.blocked
            self._ended.end(self._reason)
        if not self._ended.is_over:
            return None
        return int(not self._ended.was_served)

    def poll(self, done: Callable[[int], None]) -> None:
        """Poll until the outcome is known, and pass it to `done`."""
        outcome = self.outcome()
        if outcome is None:
            self._caller.node.call_later(POLL_SECONDS, lambda: self.poll(done))
        else:
            done(outcome)
