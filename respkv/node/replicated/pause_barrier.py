"""The last writes before CLIENT PAUSE, where several nodes look like one server."""

from collections.abc import Callable
from typing import Final

from respkv.errors import CommandError
from respkv.node.clients.internal_client import Asker
from respkv.node.node import Node
from respkv.wire.reply import Reply

LOOK_SECONDS: Final = 0.001  # until it looks again
PATIENCE_MS: Final = 2000  # then a script that runs for long may still write


class LastWrites:
    """Tells whether all is applied in time that clients of this node have sent before a pause."""

    def __init__(self, node: Node, done: Callable[[bool], None]) -> None:
        self._node = node
        self._done = done
        self._began_ms = node.runtime.monotonic_ms()
        self._held = 0  # clients with commands behind a read that is not answered yet
        for client in node.clients.values():
            if client.held:
                self._held += 1
                client.hold(self._submitted)
        self._look()

    def _submitted(self) -> None:
        self._held -= 1

    def _look(self) -> None:
        if not self._held and self._node.replica.is_settled:
            self._done(True)
        elif self._node.runtime.monotonic_ms() - self._began_ms > PATIENCE_MS:
            self._done(False)
        else:
            self._node.call_later(LOOK_SECONDS, self._look)


def confirm_as_leader(node: Node, done: Callable[[bool], None]) -> None:
    """Apply all that this node has taken, and tell if it was the leader all the time."""
    replica = node.replica
    term = replica.raft.term

    def leads() -> bool:
        return replica.leads and replica.raft.term == term

    def answered(reply: Reply) -> None:
        done(leads() and not isinstance(reply, CommandError))

    def ask_others(are_applied: bool) -> None:
        """Another node may lead already: a read finds out."""
        if are_applied:
            replica.submit_watch(Asker(0, answered, lambda: done(False)), [], [b""])
        else:
            done(False)

    if leads():
        LastWrites(node, ask_others)
    else:
        done(False)
