"""Clients that wait until a leader has confirmed that the node's ACL is current."""

from collections.abc import Callable
from functools import partial

from respkv.node.clients.session import CURRENT, UNSURE, Session
from respkv.node.runtime.loop import Loop


class Confirmations:
    """Starts one confirmation for all clients of a turn, after their requests have arrived.

    While confirmations need no round trip, as in standalone mode, each client gets its own at once.
    """

    def __init__(self, loop: Loop, confirm: Callable[[Callable[[bool], None]], None]) -> None:
        """`confirm` passes its callback whether the ACL is current, at once or later."""
        self._loop = loop
        self._confirm = confirm
        self._arrived: list[Session] = []
        self._takes_time = False  # the last confirmation did not complete at once

    def must_wait(self, client: Session) -> bool:
        """Set the client's `acl_state`, or return True and resume the client once that is done."""
        if not self._takes_time:
            return self._begin([client])
        if not self._arrived:
            self._loop.call_soon(self._begin_for_arrived)
        self._arrived.append(client)
        return True

    def _begin_for_arrived(self) -> None:
        clients, self._arrived = self._arrived, []
        if not self._begin(clients):
            _resume(clients)

    def _begin(self, clients: list[Session]) -> bool:
        """Start a confirmation; return whether the clients are resumed when it completes."""
        has_returned = is_complete = False

        def confirmed(is_current: bool) -> None:
            nonlocal is_complete
            is_complete = True
            for client in clients:
                client.acl_state = CURRENT if is_current else UNSURE
            if has_returned:
                self._loop.call_soon(partial(_resume, clients))

        self._confirm(confirmed)
        has_returned = True
        self._takes_time = not is_complete
        return not is_complete


def _resume(clients: list[Session]) -> None:
    for client in clients:
        client.resume()
