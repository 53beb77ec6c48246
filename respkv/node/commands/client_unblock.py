"""CLIENT UNBLOCK: ends another client's wait, and answers once it is known whether it did."""

from collections.abc import Callable
from typing import Final

from respkv.commands.table import BLOCKING, lookup
from respkv.node.clients.session import Session
from respkv.node.frontend.connection import Connection
from respkv.replica.client import Wait

LOOK_SECONDS: Final = 0.001  # until it looks again


class Unblocking:
    """One call. The other client's last command may still be on its way to the log, and so may the
    end of its wait. In between, the client may still get what it waits for.
    """

    def __init__(self, asker: Connection, client: Session, reason: bytes) -> None:
        self._asker = asker
        self._client = client
        self._reason = reason
        self._ended: Wait | None = None
        self._behind = client.requests_waiting()  # its requests that wait: a new list for each wait

    def outcome(self) -> int | None:
        """Return 1 if the client was unblocked by this, 0 if not, and None while that is open."""
        client, node = self._client, self._asker.node
        if client.closing:
            return 0
        if self._ended is None:
            if client.blocked is None or client.requests_waiting() is not self._behind:
                if node.waiting.end(client, self._reason):
                    return 1
                return None if self._is_about_to_wait() else 0
            self._ended = client.blocked
            self._ended.end(self._reason)
        if not self._ended.is_over:
            return None
        return int(not self._ended.was_served)

    def answer_later(self) -> None:
        """Have the asker's next commands wait for the outcome."""
        self._asker.wait()
        self.see_to_it(self._answer)

    def see_to_it(self, told: Callable[[int], None]) -> None:
        """Ask again until the outcome is known."""
        outcome = self.outcome()
        if outcome is None:
            self._asker.node.call_later(LOOK_SECONDS, lambda: self.see_to_it(told))
        else:
            told(outcome)

    def _answer(self, outcome: int) -> None:
        if not self._asker.closing:
            self._asker.node.router.answer(self._asker, outcome)
            self._asker.go_on()

    def _is_about_to_wait(self) -> bool:
        """Return whether it is not known yet if the client's last command will wait."""
        client = self._client
        if self._behind is None or client.requests_waiting() is not self._behind:
            return False
        command = lookup(client.last_command.encode())
        may_wait = command is not None and (command.flags & BLOCKING or command.name == b"WAIT")
        return bool(may_wait) and not self._asker.node.pause.holds(client)
