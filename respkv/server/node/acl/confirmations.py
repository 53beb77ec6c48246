"""Clients that wait until a leader has confirmed that the node's ACL is current."""

from collections.abc import Callable
from functools import partial

from respkv.server.node.clients.login import CURRENT, UNSURE
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait
from respkv.server.runtime.loop import Loop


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

    def confirm(self, client: Session) -> Wait | None:
        """Set the client's `acl_state`, or begin a wait that ends once that is done."""
        if self._takes_time:
            if not self._arrived:
                self._loop.call_soon(self._begin_for_arrived)
            self._arrived.append(client)
        else:
            self._begin([client])
        return client.inbox.begin_wait(reasons.ACL) if self._takes_time else None

    def _begin_for_arrived(self) -> None:
        clients, self._arrived = self._arrived, []
        self._begin(clients)

    def _begin(self, clients: list[Session]) -> None:
        self._confirm(partial(_confirmed, clients))
        self._takes_time = len(clients) > 0


def _confirmed(clients: list[Session], is_current: bool) -> None:
    for client in clients:
        client.login.acl_state = CURRENT if is_current else UNSURE
        client.inbox.end_wait(reasons.ACL)
    clients.clear()
