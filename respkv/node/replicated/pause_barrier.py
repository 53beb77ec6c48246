"""The write barrier of CLIENT PAUSE in replicated mode: waits until earlier writes are applied."""

from collections.abc import Callable
from typing import Final

from respkv.errors import CommandError
from respkv.node.clients.internal_client import InternalClient
from respkv.node.node import Node
from respkv.wire.reply import Reply

POLL_SECONDS: Final = 0.001
TIMEOUT_MS: Final = 2000  # after this, a long-running script may still write


class PauseBarrier:
    """Waits until all that local clients sent before a pause is applied.

    `done` gets True then, or False on a timeout.
    """

    def __init__(self, node: Node, done: Callable[[bool], None]) -> None:
        self._node = node
        self._done = done
        self._began_ms = node.runtime.monotonic_ms()
        self._held = 0  # clients with commands queued behind an unanswered read
        for client in node.clients.values():
            if client.held:
                self._held += 1
                client.hold(self._submitted)
        self._poll()

    def _submitted(self) -> None:
        self._held -= 1

    def _poll(self) -> None:
        if not self._held and self._node.replica.is_settled:
            self._done(True)
        elif self._node.runtime.monotonic_ms() - self._began_ms > TIMEOUT_MS:
            self._done(False)
        else:
            self._node.call_later(POLL_SECONDS, self._poll)


def confirm_as_leader(node: Node, done: Callable[[bool], None]) -> None:
    """Wait for all accepted writes to apply; `done` gets whether this node led throughout."""
    replica = node.replica
    term = replica.raft.term

    def leads() -> bool:
        return replica.leads and replica.raft.term == term

    def answered(reply: Reply) -> None:
        done(leads() and not isinstance(reply, CommandError))

    def confirm_leadership(are_applied: bool) -> None:
        """Confirm leadership with a linearizable read: another node may already lead."""
        if are_applied:
            replica.submit_empty_read(InternalClient(0, answered, lambda: done(False)))
        else:
            done(False)

    if leads():
        PauseBarrier(node, confirm_leadership)
    else:
        done(False)
